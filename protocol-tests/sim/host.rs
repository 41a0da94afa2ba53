//! A machine with its disk, and the settings of the controller on it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kraftd_core::raft::{
    ControlRecord, Loss, Peer, PeerName, Raft, RaftConfig, RecoveryOptions, VoterNode,
};
use kraftd_core::types::{NodeId, Offset, ReplicaKey, Uuid};
use kraftd_harness::memory_fs::{self, Memory};
use kraftd_storage::directory::DirectoryOptions;
use kraftd_storage::{MetaProperties, RepairOptions};

use crate::cluster::CLUSTER;
use crate::config::{Config, Setup};
use crate::disk::{Disk, ROOT};
use crate::process::Process;

pub(crate) const LISTENER: &str = "CONTROLLER";
pub(crate) const PORT: u16 = 9_093;

pub(crate) fn key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory: Uuid::from_u128(1_000 + u128::from(id.unsigned_abs())),
    }
}

pub(crate) struct Host<Event> {
    pub key: ReplicaKey,
    pub setup: Setup,
    pub disk: Disk,
    /// Copies of its directory, oldest first.
    pub backups: Vec<Disk>,
    /// For the next start.
    pub options: RecoveryOptions,
    /// The newest voter set in its log.
    pub voters: Vec<ReplicaKey>,
    pub process: Option<Box<Process>>,
    pub lives: u64,
    /// Without power, connections are not refused, but time out.
    pub powered: bool,
    /// The process is not started again for now.
    pub stays_down: bool,
    /// Events during a pause of the process; `None` while it runs.
    pub paused: Option<Vec<Event>>,
    /// Connections that the process keeps open.
    pub keep: Vec<Peer>,
    /// Backoff of connections, in milliseconds.
    pub backoff: BTreeMap<PeerName, u64>,
    pub address: Address,
    /// Otherwise it is its only bootstrap server.
    lists_others: bool,
}

impl<Event> Host<Event> {
    pub(crate) fn new(at: usize, config: &Config) -> Self {
        let key = key(at as i32 + 1);
        let options = DirectoryOptions {
            node_id: key.id,
            log_dirs: vec![PathBuf::from(ROOT)],
            metadata_log_dir: PathBuf::from(ROOT),
            config_file: None,
            segment_bytes: config.segment_bytes,
            segment_ms: i64::MAX,
            snapshot_delete_delay_ms: 500,
            repair: RepairOptions {
                has_peers: config.listed > 1 || at > 0,
                definitely_has_peers: config.listed > 1,
                accept_lost_log: false,
                keep_history: None,
            },
        };
        Self {
            key,
            setup: config.setups[at],
            disk: Disk::new(formatted(key, config), options),
            backups: Vec::new(),
            options: RecoveryOptions::default(),
            voters: Vec::new(),
            process: None,
            lives: 0,
            powered: true,
            stays_down: false,
            paused: None,
            keep: Vec::new(),
            backoff: BTreeMap::new(),
            address: Address::Original,
            lists_others: true,
        }
    }

    pub(crate) fn set_lists_others(&mut self, lists_others: bool) {
        self.lists_others = lists_others;
        let repair = &mut self.disk.options.repair;
        (repair.has_peers, repair.definitely_has_peers) = (lists_others, lists_others);
    }

    pub(crate) fn raft_config(&self, config: &Config, seed: u64) -> RaftConfig {
        let timers = self.setup.timers;
        RaftConfig {
            node: self.key,
            cluster_id: CLUSTER.to_owned(),
            endpoints: match self.address {
                Address::Original => endpoints(self.key.id),
                Address::Renamed | Address::Moved => {
                    vec![(LISTENER.to_owned(), format!("other{}", self.key.id), PORT)]
                }
                Address::Unreachable => vec![(LISTENER.to_owned(), "nowhere".to_owned(), PORT)],
            },
            election_timeout_ms: timers.election_ms,
            fetch_timeout_ms: timers.fetch_ms,
            election_backoff_ms_max: timers.backoff_ms_max,
            static_voters: match config.kraft_version {
                0 => voters(config),
                _ => Vec::new(),
            },
            bootstrap: match self.lists_others {
                true => bootstrap(config),
                false => vec![(format!("node{}", self.key.id), PORT)],
            },
            request_timeout_ms: timers.request_ms,
            retry_backoff_ms: config.retry_backoff_ms,
            fetch_bytes_max: config.fetch_bytes,
            snapshot_bytes_max: config.piece_bytes,
            auto_join: self.setup.auto_join,
            kraft_versions: (0, 1),
            seed,
        }
    }

    /// As start scripts do that write `meta.properties` each time.
    pub(crate) fn set_directory_id(&mut self, id: Uuid) {
        self.key.directory = id;
        let _mounted = self.disk.memory.mount();
        let identity = MetaProperties::new(CLUSTER.to_owned(), self.key.id, id);
        let written = identity.write(&Path::new(ROOT).join("meta.properties"));
        written.expect("a working disk");
    }

    pub(crate) fn raft(&self) -> Option<&Raft> {
        self.process.as_ref().map(|process| process.node.raft())
    }

    /// A process stores its mark a moment after it has set it. Replaced files count as a copy.
    pub(crate) fn loss(&self) -> Option<Loss> {
        let replaced = self.disk.replaced.as_ref().map(|_| Loss::Copied);
        let own = self.raft().and_then(Raft::loss);
        own.or(self.disk.loss).or(replaced)
    }

    pub(crate) fn has_records(&self) -> bool {
        let log = if self.is_up() {
            &self.disk.durable
        } else {
            &self.disk.view
        };
        log.end() > Offset::ZERO
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.voters.iter().any(|voter| voter.names(self.key))
    }

    pub(crate) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Whether it is the active controller, in its own view.
    pub(crate) fn is_active(&self) -> bool {
        self.process.iter().any(|it| it.node.published().is_active)
    }
}

/// A disk as `kraftd format` leaves it.
pub(crate) fn formatted(key: ReplicaKey, config: &Config) -> Memory {
    let disk = Memory::new();
    format(&disk, key, config);
    disk
}

pub(crate) fn format(disk: &Memory, key: ReplicaKey, config: &Config) {
    let control = match config.kraft_version > 0 && key.id.0 as usize <= config.voters {
        true => vec![
            ControlRecord::KraftVersion(1),
            ControlRecord::Voters(voters(config)),
        ],
        false => Vec::new(),
    };
    let bootstrap = config.cluster.bootstrap();
    memory_fs::format(disk, Path::new(ROOT), CLUSTER, key, &control, &bootstrap);
}

/// The initial voters.
pub(crate) fn voters(config: &Config) -> Vec<VoterNode> {
    let voter = |at: usize| {
        let key = key(at as i32 + 1);
        VoterNode {
            key: match config.kraft_version {
                0 => ReplicaKey {
                    directory: Uuid::nil(),
                    ..key
                },
                _ => key,
            },
            endpoints: endpoints(key.id),
            kraft_versions: (0, 1),
        }
    };
    (0..config.voters).map(voter).collect()
}

/// What a node advertises, and where it can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    Original,
    /// A second name. Both work.
    Renamed,
    /// The second name, and only that one works.
    Moved,
    /// A name that does not resolve. The original one works.
    Unreachable,
}

pub(crate) fn endpoints(id: NodeId) -> Vec<(String, String, u16)> {
    vec![(LISTENER.to_owned(), format!("node{id}"), PORT)]
}

/// The node of a host name. A node may have had another name before.
pub(crate) fn resolve(host: &str) -> Option<usize> {
    let id = host
        .strip_prefix("node")
        .or_else(|| host.strip_prefix("other"))?;
    id.parse::<usize>().ok()?.checked_sub(1)
}

pub(crate) fn bootstrap(config: &Config) -> Vec<(String, u16)> {
    let lost = config.unknown_name.then(|| ("nowhere".to_owned(), PORT));
    let listed = (1..=config.listed).map(|id| (format!("node{id}"), PORT));
    match config.kraft_version == 0 && config.listed == config.voters {
        true => Vec::new(),
        false => lost.into_iter().chain(listed).collect(),
    }
}
