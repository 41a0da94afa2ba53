//! Brokers and partitions as the invariants see them. They read only stored values from an image.

use kraftd_core::image::{Broker, ConfigResource, FoundPartition, Image, Partition, TopicRef};
use kraftd_core::records::PartitionChangeRecord;
use kraftd_core::types::features::{ELR_VERSION, METADATA_VERSION};
use kraftd_core::types::ids::{DIR_LOST, DIR_MIGRATING, DIR_UNASSIGNED};
use kraftd_core::types::{NodeId, PartitionId, Uuid};

use crate::invariants::only_sick_listed::listed;

pub(super) const NO_LEADER: i32 = -1;
pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// The levels of `metadata.version` from which a smaller ISR keeps the leader epoch, replicas have
/// directories, and directories can be cordoned.
pub(super) const QUIET_SHRINK_LEVEL: i16 = 12;
pub(super) const DIRECTORY_LEVEL: i16 = 17;
pub(super) const KAFKA_4_LEVEL: i16 = 22;
pub(super) const CORDON_LEVEL: i16 = 30;

pub(super) fn level(image: &Image) -> i16 {
    image.features().level(METADATA_VERSION)
}

pub(super) fn has_elr(image: &Image) -> bool {
    image.features().level(ELR_VERSION) > 0
}

pub(super) fn broker(image: &Image, id: i32) -> Option<&Broker> {
    image.broker(NodeId(id))
}

pub(super) fn is_active(image: &Image, id: i32) -> bool {
    broker(image, id).is_some_and(|it| !it.fenced && !it.in_controlled_shutdown)
}

/// A replica without a known directory is online, and so is a broker that names none.
pub(super) fn is_online(broker: &Broker, directory: Uuid) -> bool {
    [DIR_UNASSIGNED, DIR_MIGRATING].contains(&directory)
        || (directory != DIR_LOST && broker.directories.is_empty())
        || broker.directories.contains(&directory)
}

/// Whether the broker may get new replicas: one of its directories is not cordoned.
pub(super) fn takes_replicas(broker: &Broker) -> bool {
    let cordoned = broker.cordoned_directories.as_deref().unwrap_or_default();
    broker.directories.is_empty() || broker.directories.iter().any(|it| !cordoned.contains(it))
}

/// The directory of a new replica.
pub(super) fn first_directory(image: &Image, id: i32) -> Uuid {
    match broker(image, id).map(|it| &it.directories[..]) {
        _ if level(image) < DIRECTORY_LEVEL => DIR_MIGRATING,
        Some([]) => DIR_MIGRATING,
        Some([only]) => *only,
        _ => DIR_UNASSIGNED,
    }
}

/// Whether a client may assign a partition to these brokers.
pub(super) fn is_assignable(image: &Image, ids: &[i32]) -> bool {
    let is_usable = |id: &i32| broker(image, *id).is_some_and(takes_replicas);
    !ids.is_empty() && !has_duplicate(ids) && ids.iter().all(is_usable)
}

pub(super) fn has_duplicate<T: PartialEq>(items: &[T]) -> bool {
    (1..items.len()).any(|at| items[..at].contains(&items[at]))
}

pub(super) fn without(ids: &[i32], gone: &[i32]) -> Vec<i32> {
    ids.iter()
        .copied()
        .filter(|id| !gone.contains(id))
        .collect()
}

pub(super) fn contains_all(ids: &[i32], wanted: &[i32]) -> bool {
    wanted.iter().all(|id| ids.contains(id))
}

pub(super) fn sorted(mut ids: Vec<i32>) -> Vec<i32> {
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// A partition without its partition epoch, which every record raises.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct State {
    pub(super) replicas: Vec<i32>,
    pub(super) directories: Vec<Uuid>,
    pub(super) adding: Vec<i32>,
    pub(super) removing: Vec<i32>,
    pub(super) isr: Vec<i32>,
    /// Sorted.
    pub(super) elr: Vec<i32>,
    pub(super) last_known: Vec<i32>,
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    pub(super) is_recovering: bool,
}

impl State {
    pub(super) fn of(it: Partition<'_>) -> Self {
        Self {
            replicas: it.replicas().to_vec(),
            directories: it.directories().to_vec(),
            adding: it.adding().to_vec(),
            removing: it.removing().to_vec(),
            isr: it.isr().to_vec(),
            elr: sorted(it.elr().to_vec()),
            last_known: it.last_known_elr().to_vec(),
            leader: it.leader(),
            leader_epoch: it.leader_epoch(),
            is_recovering: it.recovering(),
        }
    }

    pub(super) fn directory(&self, id: i32) -> Option<Uuid> {
        let at = self.replicas.iter().position(|it| *it == id)?;
        self.directories.get(at).copied()
    }

    pub(super) fn set_directory(&mut self, id: i32, directory: Uuid) {
        if let Some(at) = self.replicas.iter().position(|it| *it == id) {
            self.directories[at] = directory;
        }
    }

    pub(super) fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The state after a record.
    pub(super) fn with(&self, record: &PartitionChangeRecord) -> Self {
        let list = |new: &Option<Vec<i32>>, old: &Vec<i32>| new.as_ref().unwrap_or(old).clone();
        let replicas = list(&record.replicas, &self.replicas);
        let mut directories = record
            .directories
            .as_ref()
            .unwrap_or(&self.directories)
            .clone();
        if directories.iter().all(|it| *it == DIR_MIGRATING) {
            directories.resize(replicas.len(), DIR_MIGRATING);
        }
        let has_leader = record.leader >= NO_LEADER;
        Self {
            replicas,
            directories,
            adding: list(&record.adding_replicas, &self.adding),
            removing: list(&record.removing_replicas, &self.removing),
            isr: list(&record.isr, &self.isr),
            elr: sorted(list(&record.eligible_leader_replicas, &self.elr)),
            last_known: list(&record.last_known_elr, &self.last_known),
            leader: if has_leader {
                record.leader
            } else {
                self.leader
            },
            leader_epoch: self.leader_epoch + i32::from(has_leader),
            is_recovering: match record.leader_recovery_state {
                -1 => self.is_recovering,
                state => state == 1,
            },
        }
    }
}

/// Topic id and index.
pub(super) type Key = (Uuid, i32);

/// A partition in an image.
pub(super) struct Found<'a> {
    pub(super) image: &'a Image,
    pub(super) topic: TopicRef<'a>,
    pub(super) key: Key,
    pub(super) old: State,
    pub(super) partition_epoch: i32,
}

impl<'a> Found<'a> {
    pub(super) fn new(image: &'a Image, topic: Option<TopicRef<'a>>, index: i32) -> Option<Self> {
        let partition = topic?.partition(PartitionId(index))?;
        Some(Self {
            image,
            topic: topic?,
            key: (topic?.id(), index),
            old: State::of(partition),
            partition_epoch: partition.partition_epoch(),
        })
    }

    pub(super) fn all(image: &'a Image, is_wanted: impl Fn(Partition<'_>) -> bool) -> Vec<Self> {
        let wanted = image.partitions().filter(|it| is_wanted(it.state));
        let found = wanted.filter_map(|FoundPartition { topic, index, .. }| {
            Self::new(image, Some(topic), index.0)
        });
        found.collect()
    }

    /// The value of the topic, else that of the cluster. No controller has one in its file.
    fn config(&self, key: &str) -> Option<&'a str> {
        let own = self.image.topic_config(self.topic.name());
        let cluster = || self.image.config(&ConfigResource::all_brokers())?.get(key);
        own.and_then(|it| it.get(key)).or_else(cluster)
    }

    pub(super) fn is_listed(&self, key: &str, id: i32) -> bool {
        let list = self
            .image
            .config(&ConfigResource::all_brokers())
            .and_then(|it| it.get(key));
        list.is_some_and(|it| it.split(',').any(|it| it == id.to_string()))
    }

    pub(super) fn is_online(&self, id: i32) -> bool {
        let place = broker(self.image, id).zip(self.old.directory(id));
        place.is_some_and(|(broker, directory)| is_online(broker, directory))
    }

    /// The replica has got a new directory since the last leader.
    pub(super) fn is_blank(&self, id: i32) -> bool {
        let found = self.image.partition(self.key.0, PartitionId(self.key.1));
        found.is_some_and(|it| self.image.is_blank(it, id))
    }

    pub(super) fn is_demoted(&self, id: i32) -> bool {
        self.is_listed("kraftd.demoted.brokers", id)
    }

    pub(super) fn is_sick(&self, id: i32) -> bool {
        listed(self.image).contains(&id)
    }

    /// As the leader computes it.
    pub(super) fn min_isr(&self) -> usize {
        let configured = self.config(MIN_ISR).and_then(|it| it.parse().ok());
        configured.unwrap_or(1).min(self.old.replicas.len())
    }

    pub(super) fn allows_unclean(&self) -> bool {
        self.config("unclean.leader.election.enable") == Some("true")
    }
}
