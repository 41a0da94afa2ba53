//! The state of a broker: its disks, its process, and the roles that it takes from the metadata.

use std::collections::BTreeMap;

use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::types::ids::is_reserved;
use kraftd_core::types::{NodeId, PartitionId, SplitMix, Uuid};
use kraftd_harness::random_requests::SPARED;

use super::ailment::Health;
use super::metadata::Metadata;
use super::replica::{Key, Replica, Role, min_isr};
use crate::chance::any;
use crate::invariants::messages_never_lost;

/// The connections to the controller. Each has one request at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Channel {
    Metadata,
    Lifecycle,
    Partitions,
    Directories,
    ProducerIds,
}

impl Channel {
    pub(crate) const ALL: [Self; 5] = [
        Self::Metadata,
        Self::Lifecycle,
        Self::Partitions,
        Self::Directories,
        Self::ProducerIds,
    ];
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Connection {
    /// The number of the request that waits for its reply.
    pub open: Option<u64>,
    /// The time of the next request, or of the timeout.
    pub free_at: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Starting,
    /// It has the metadata up to its registration.
    Running,
    ShuttingDown,
}

/// A process.
pub(crate) struct Session {
    pub stage: Stage,
    /// -1 before the registration.
    pub epoch: i64,
    pub connections: [Connection; 5],
    /// The unused producer ids.
    pub producer_ids: std::ops::Range<i64>,
    /// Replicas whose directory the controller must learn.
    pub unassigned: Vec<Key>,
    /// Leader epoch and partition epoch of each partition in the open AlterPartition request.
    pub proposed: BTreeMap<Key, (i32, i32)>,
    /// Its metadata.version has directories, and its registration has none yet.
    pub registers_again: bool,
    /// The controller does not know this incarnation, so the operator must restart it.
    pub is_stale: bool,
    /// Its metadata has shown its first unfencing.
    pub has_open_ports: bool,
}

pub(crate) struct Broker {
    pub id: i32,
    pub life: u64,
    pub session: Option<Session>,
    pub metadata: Metadata,
    pub replicas: BTreeMap<Key, Replica>,
    pub directories: Vec<Uuid>,
    /// The directory that failed in this life. A new one replaces it at the next start.
    pub failed: Option<Uuid>,
    /// The epoch in the file of a clean shutdown; -1 without the file.
    pub clean_epoch: i64,
    /// Until these times it reaches no controller, and no other broker.
    pub cut_until: u64,
    pub apart_until: u64,
    /// Until then, a firewall refuses connections to its port.
    pub rejected_until: u64,
    /// Its host has died, so that its port neither accepts nor refuses until the next start.
    pub is_host_dead: bool,
    /// The newest request of each channel that has reached a controller.
    pub delivered: [u64; 5],
    pub troubles: Troubles,
    pub health: Health,
    /// When it last got new metadata.
    pub fetched_at: u64,
    /// Its distance from the controllers: each response takes this much longer.
    pub round_trip_ms: u64,
    /// Whether it uses all producer ids of a block before it requests the next one.
    pub uses_whole_id_blocks: bool,
}

/// What lasts until an operator acts.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    pub stays_down: bool,
    pub is_retired: bool,
    /// It crashes at this time, and soon after each further start.
    pub crashes_at: Option<u64>,
    /// It stays fenced after a start, until this time; 0 once that has come.
    pub recovers_until: u64,
    /// Until that time it sends no heartbeat, as Kafka 4.4 often does. It still fetches.
    pub recovers_silently: bool,
    /// No follower reaches it.
    pub is_unreachable: bool,
    /// It reaches no leader.
    pub is_slow: bool,
    /// The files of its failed directory, if a repair brings them back.
    pub saved: Option<BTreeMap<Key, Replica>>,
    /// The replicas whose files are lost, until its next start.
    pub wiped: Vec<Key>,
}

impl Broker {
    pub(crate) fn new(id: i32, rng: &mut SplitMix) -> Self {
        Self {
            id,
            life: 0,
            session: None,
            metadata: Metadata::default(),
            replicas: BTreeMap::new(),
            directories: (0..=rng.below(2)).map(|_| rng.uuid()).collect(),
            failed: None,
            clean_epoch: -1,
            cut_until: 0,
            apart_until: 0,
            rejected_until: 0,
            is_host_dead: false,
            delivered: [0; 5],
            uses_whole_id_blocks: false,
            troubles: Troubles::default(),
            health: Health::default(),
            fetched_at: 0,
            round_trip_ms: 0,
        }
    }

    pub(crate) fn start(&mut self, rng: &mut SplitMix) {
        self.life += 1;
        self.is_host_dead = false;
        self.troubles.wiped.clear();
        if let Some(saved) = self.troubles.saved.take() {
            self.replicas.extend(saved);
            self.failed = None;
        }
        if let Some(failed) = self.failed.take() {
            self.directories.retain(|it| *it != failed);
            self.directories.push(rng.uuid());
            self.replicas.retain(|_, it| it.directory != failed);
            self.clean_epoch = -1;
        }
        (self.metadata.epoch, self.metadata.leader) = Default::default();
        self.session = Some(Session {
            stage: Stage::Starting,
            epoch: -1,
            connections: Default::default(),
            producer_ids: 0..0,
            unassigned: Vec::new(),
            proposed: BTreeMap::new(),
            registers_again: false,
            is_stale: false,
            has_open_ports: false,
        });
    }

    /// Ends the process. `clean_epoch`: its epoch after a controlled shutdown, else -1.
    pub(crate) fn stop(
        &mut self,
        clean_epoch: i64,
        invariant: &mut messages_never_lost::Invariant,
    ) {
        (self.session, self.clean_epoch) = (None, clean_epoch);
        if clean_epoch < 0 {
            invariant.stopped_uncleanly(self.id);
        }
        for replica in self.replicas.values_mut() {
            replica.role = Role::Offline;
            if clean_epoch >= 0 {
                replica.flushed = replica.log.len();
            }
        }
    }

    /// The machine has crashed. Returns whether messages are lost.
    pub(crate) fn lose_tail(
        &mut self,
        rng: &mut SplitMix,
        invariant: &mut messages_never_lost::Invariant,
    ) -> bool {
        let mut has_lost = false;
        for (key, replica) in &mut self.replicas {
            let unflushed = (replica.log.len() - replica.flushed) as u64;
            if unflushed > 0 {
                replica.truncate(replica.flushed + rng.below(unflushed) as usize);
                invariant.tail_lost(*key, self.id, self.life, &replica.log);
                has_lost = true;
            }
        }
        has_lost
    }

    /// One of several registered directories fails. Returns whether it has such a directory.
    pub(crate) fn lose_directory(
        &mut self,
        invariant: &mut messages_never_lost::Invariant,
    ) -> bool {
        let registered = self.metadata.image.broker(NodeId(self.id));
        let has_two = registered.is_some_and(|it| it.directories.len() > 1);
        if !has_two || !self.is_running() || self.failed.is_some() {
            return false;
        }
        let failed = *self.failed.insert(self.directories[0]);
        invariant.stopped_uncleanly(self.id);
        for (key, replica) in &mut self.replicas {
            if replica.directory == failed {
                replica.truncate(0);
                replica.role = Role::Offline;
                invariant.replica_lost(*key, self.id, self.life);
            }
        }
        true
    }

    /// The broker is down, and gets empty disks.
    pub(crate) fn lose_disks(
        &mut self,
        rng: &mut SplitMix,
        invariant: &mut messages_never_lost::Invariant,
    ) {
        self.troubles.wiped = std::mem::take(&mut self.replicas).into_keys().collect();
        (self.troubles.wiped.iter())
            .for_each(|key| invariant.replica_lost(*key, self.id, self.life));
        self.directories.iter_mut().for_each(|it| *it = rng.uuid());
        (self.metadata, self.clean_epoch) = (Metadata::default(), -1);
    }

    /// The broker is down, and gets new disks with copies of its replicas.
    pub(crate) fn copy_disks(&mut self, rng: &mut SplitMix) {
        for directory in &mut self.directories {
            let old = std::mem::replace(directory, rng.uuid());
            let within = self.replicas.values_mut().filter(|it| it.directory == old);
            within.for_each(|it| it.directory = *directory);
        }
    }

    /// A broker that it wants to add to an ISR.
    pub(crate) fn joining(&self) -> Option<i32> {
        self.replicas
            .values()
            .find_map(|replica| match &replica.role {
                Role::Leader(leader) => {
                    let (id, _) = leader.proposal.as_ref()?.isr.last()?;
                    (!leader.isr.contains(id)).then_some(*id)
                }
                _ => None,
            })
    }

    pub(crate) fn is_running(&self) -> bool {
        self.session.iter().any(|it| it.stage != Stage::Starting)
    }

    /// Whether a partition that it follows has changed since the `old` image.
    pub(crate) fn needs_fetcher(&self, old: &Image) -> bool {
        self.replicas.iter().any(|(key, replica)| {
            let epoch = |it: &Image| {
                Some(
                    it.partition(key.0, PartitionId(key.1))?
                        .state
                        .partition_epoch(),
                )
            };
            matches!(replica.role, Role::Follower { .. })
                && epoch(old) != epoch(&self.metadata.image)
        })
    }

    /// Creates and deletes replicas and gives them their roles, as the image says.
    pub(crate) fn apply_image(&mut self, rng: &mut SplitMix, now: u64) {
        let image = &self.metadata.image;
        let Some(session) = self
            .session
            .as_mut()
            .filter(|it| it.stage != Stage::Starting)
        else {
            return;
        };
        let level = image.features().metadata_version();
        let has_directories = level.is_some_and(|it| it.directory_assignment());
        let own = image.broker(NodeId(self.id));
        session.has_open_ports |= own.is_some_and(|it| it.epoch.0 == session.epoch && !it.fenced);
        session.registers_again =
            has_directories && own.is_some_and(|it| it.directories.is_empty());
        session.unassigned.clear();
        let mut old = std::mem::take(&mut self.replicas);
        for FoundPartition {
            topic,
            index,
            state,
        } in image.partitions()
        {
            if !topic.name().starts_with(SPARED) || !state.replicas().contains(&self.id) {
                continue;
            }
            let key = (topic.id(), index.0);
            let assigned = state.directory_of(self.id).unwrap_or_default();
            let mut replica = old.remove(&key).unwrap_or_else(|| {
                let online = self.directories.iter().copied();
                let online = online.filter(|it| Some(*it) != self.failed);
                let is_known = !is_reserved(assigned) && self.directories.contains(&assigned);
                let directory = if is_known {
                    Some(assigned)
                } else {
                    any(rng, online)
                };
                Replica {
                    directory: directory.expect("one directory is online"),
                    ..Replica::default()
                }
            });
            if has_directories && !session.registers_again && replica.directory != assigned {
                session.unassigned.push(key);
            }
            if Some(replica.directory) != self.failed {
                replica.follow(self.id, state, min_isr(image, topic.name(), state), now);
            }
            self.replicas.insert(key, replica);
        }
    }
}
