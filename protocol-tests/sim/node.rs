//! A node: the machine with its disk, and one process, which runs the core like `kraftd::node`.

use std::collections::{BTreeMap, VecDeque};

use kraftd::raft::{Loss, Output, Peer, PeerName, Raft, RaftConfig, RecoveryOptions, VoterNode};
use kraftd::types::{Epoch, Instant, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Token, Uuid};

use crate::codec;
use crate::config::{Config, Setup};
use crate::disk::Disk;
use crate::laws::surveys_valid;
use crate::machine::Machine;

pub(crate) const CLUSTER: &str = "simulated";
pub(crate) const LISTENER: &str = "CONTROLLER";
pub(crate) const PORT: u16 = 9_093;

pub(crate) fn key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory: Uuid::from_u128(1_000 + u128::from(id.unsigned_abs())),
    }
}

/// Proposed values of a client.
pub(crate) struct Pending {
    pub epoch: Epoch,
    pub first: Offset,
    pub values: Vec<u64>,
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
    pub node: Option<Node>,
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
    /// The host name differs from the one in the first voter set.
    pub renamed: bool,
}

impl<Event> Host<Event> {
    pub(crate) fn new(at: usize, config: &Config) -> Self {
        let mut disk = Disk::default();
        if config.kraft_version > 0 && at < config.voters {
            disk.bootstrap = Some(voters(config));
        }
        // Nodes without the pre-vote stand for Java's, which vote at once. A hostile peer could
        // make a new cluster wait for a leader that does not exist.
        if config.setups[at].pre_vote && config.hostile_peers == 0 {
            disk.mark(Loss::Empty);
        }
        Self {
            key: key(at as i32 + 1),
            setup: config.setups[at],
            disk,
            backups: Vec::new(),
            options: RecoveryOptions::default(),
            voters: Vec::new(),
            node: None,
            lives: 0,
            powered: true,
            stays_down: false,
            paused: None,
            keep: Vec::new(),
            backoff: BTreeMap::new(),
            renamed: false,
        }
    }

    /// A process stores its mark a moment after it has set it.
    pub(crate) fn loss(&self) -> Option<Loss> {
        let own = self.node.as_ref().and_then(|node| node.raft.loss());
        own.or_else(|| self.disk.loss())
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.voters.iter().any(|voter| voter.names(self.key))
    }

    pub(crate) fn is_up(&self) -> bool {
        self.node.is_some()
    }
}

/// One process.
pub(crate) struct Node {
    pub life: u64,
    pub raft: Raft,
    /// Outputs that wait for a write.
    pub carried: BTreeMap<Token, Vec<Output>>,
    /// The epoch in which it may propose.
    pub leading: Option<Epoch>,
    pub pending: VecDeque<Pending>,
    /// The committed state.
    pub machine: Machine,
    /// The next timer: the requested time, and when it fires.
    pub wake: Option<(Instant, u64)>,
    /// Time of the last timer, and the number of timers at that time.
    pub idle_wakes: (u64, u64),
    pub snapshotting: bool,
    pub stopping: bool,
    pub surveys: surveys_valid::Law,
    /// Its clock: the value at time 0, and its drift in parts per 1,000.
    clock: (u64, i64),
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

impl Node {
    pub(crate) fn start<E>(host: &Host<E>, now: u64, seed: u64, config: &Config) -> Self {
        let timers = host.setup.timers;
        let clock = (1 + seed % 5_000, host.setup.drift);
        let raft_config = RaftConfig {
            node: host.key,
            cluster_id: CLUSTER.to_owned(),
            endpoints: match host.renamed {
                false => endpoints(host.key.id),
                true => vec![(LISTENER.to_owned(), format!("other{}", host.key.id), PORT)],
            },
            election_timeout_ms: timers.election_ms,
            fetch_timeout_ms: timers.fetch_ms,
            election_backoff_ms_max: timers.backoff_ms_max,
            static_voters: match config.kraft_version {
                0 => voters(config),
                _ => Vec::new(),
            },
            bootstrap: bootstrap(config),
            request_timeout_ms: timers.request_ms,
            retry_backoff_ms: 20,
            fetch_bytes_max: config.fetch_bytes,
            snapshot_bytes_max: config.piece_bytes,
            auto_join: host.setup.auto_join,
            kraft_versions: (0, 1),
            seed,
        };
        let machine = match host.disk.newest() {
            Some((id, snapshot)) => {
                load(config, id, &snapshot.bytes)
                    .expect("durable snapshots are valid")
                    .0
            }
            None => Machine::new(config.machine, host.disk.bootstrap.as_ref()),
        };
        let at = local(clock, now);
        let mut boot = host.disk.boot();
        boot.recovery = (!config.ignores_losses).then_some(host.options);
        Self {
            life: host.lives,
            raft: Raft::new(raft_config, boot, Instant(at)),
            carried: BTreeMap::new(),
            leading: None,
            pending: VecDeque::new(),
            machine,
            wake: None,
            idle_wakes: (0, 0),
            snapshotting: false,
            stopping: false,
            surveys: surveys_valid::Law::new(host.options),
            clock,
        }
    }

    /// Converts the global time into the time of its clock.
    pub(crate) fn local(&self, now: u64) -> u64 {
        local(self.clock, now)
    }

    /// The global time when its clock has reached `at`.
    pub(crate) fn global(&self, at: u64) -> u64 {
        let (base, drift) = self.clock;
        let rate = (1_000 + drift) as u64;
        (at.saturating_sub(base) * 1_000).div_ceil(rate)
    }

    pub(crate) fn leads(&self) -> bool {
        self.raft.role_name() == "leader"
    }
}

fn local((base, drift): (u64, i64), now: u64) -> u64 {
    base + now * (1_000 + drift) as u64 / 1_000
}

/// Reads a snapshot file; `None` if it is damaged.
pub(crate) fn load(
    config: &Config,
    id: OffsetAndEpoch,
    bytes: &[u8],
) -> Option<(Machine, Vec<kraftd::raft::ControlRecord>)> {
    let (control, state) = codec::open_snapshot(bytes)?;
    let machine = Machine::load(config.machine, id.offset, &control, &state)?;
    Some((machine, control))
}
