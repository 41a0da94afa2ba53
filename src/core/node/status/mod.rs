//! The state of a node for health checks, metrics and people.
//!
//! Times are those of the monotonic clock, shown as the wall clock was at [`Status::at`]. Compare
//! them only with each other and with `at`, never with another status or with the wall clock.

pub(super) mod counters;
mod report;
pub(super) mod vitals;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::counters::Counters;
use crate::disk::StoredSnapshot;
use crate::image::replayer::Incomplete;
use crate::raft::{
    DescribeQuorumResponse, DownloadProgress, Loss, ProvenLoss, ReplicaState, RoleName,
};
use crate::types::conflict::HistoryConflict;
use crate::types::protection::Standing;
use crate::types::report::Refusal;
use crate::types::{BrokerNote, Epoch, NodeId, Offset, ReplicaKey, Timestamp, Uuid};

/// The state of a node at one time.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// When it was taken. An old status means that the core thread is blocked.
    pub at: Timestamp,
    /// What the wall clock showed at the start; only for display.
    pub started: Timestamp,
    pub uptime_ms: u64,
    pub node_id: NodeId,
    pub directory_id: Uuid,
    pub cluster_id: String,
    /// Whether this is `kraftd observe`, and not a controller.
    pub only_observes: bool,
    pub role: RoleName,
    /// Whether this node is the active controller.
    pub is_active: bool,
    pub is_stopping: bool,
    /// See [`super::Published::is_current`].
    pub is_current: bool,
    pub epoch: Epoch,
    pub vote: Option<ReplicaKey>,
    /// This node, or a leader that responds to it.
    pub leader: Option<NodeId>,
    /// Since when this node has had this leader, or none.
    pub leader_since: Timestamp,
    pub last_election: Option<Election>,
    /// The epoch and the time in which this node last saw a leader that commits.
    pub last_progress: Option<(Epoch, Timestamp)>,
    /// How long ago the metadata last had all records that were known to be committed.
    pub metadata_age_ms: u64,
    /// Whether a vote request or a leader's announcement has reached this process.
    pub was_called: bool,
    pub reachability: Reachability,
    pub kraft_version: u16,
    /// `controller.quorum.voters` is set, but the log has the voters.
    pub ignores_static_voters: bool,
    pub has_uncommitted_voter_change: bool,
    pub voters: Vec<Replica>,
    /// As the leader knows them.
    pub observers: Vec<Replica>,
    /// When another node, the leader, has reported on the replicas.
    pub reported_at: Option<Timestamp>,
    /// The bootstrap servers that this node has called, by `host:port`.
    pub bootstrap_servers: Vec<(String, Connection)>,
    pub log_start: Offset,
    /// Exclusive.
    pub log_end: Offset,
    pub log_end_epoch: Epoch,
    pub log_bytes: u64,
    /// As the leader reported it last, so it may exceed `log_end`.
    pub high_watermark: Option<Offset>,
    /// The snapshots on disk, oldest first, without the bootstrap snapshot.
    pub snapshots: Vec<StoredSnapshot>,
    /// Time and size of the last snapshot that this process wrote.
    pub snapshot_written: Option<(Timestamp, u64)>,
    pub download: Option<DownloadProgress>,
    /// See [`crate::raft::Raft::disk_overdue_ms`].
    pub disk_overdue_ms: Option<u64>,
    /// The same of the leader, as it reported last.
    pub leader_disk_overdue_ms: Option<u64>,
    /// Milliseconds since the last heartbeat of each broker with a session. Only the active
    /// controller knows them.
    pub heartbeat_ages_ms: BTreeMap<NodeId, u64>,
    /// Those of the leader, if it is kraftd.
    pub notes: Vec<BrokerNote>,
    /// What this node would respond to DescribeQuorum.
    pub own_answer: Option<DescribeQuorumResponse>,
    /// The last response of another node, the leader, to DescribeQuorum, while it is recent.
    pub leader_answer: Option<DescribeQuorumResponse>,
    /// Those of this controller, and of the kraftd voters that have answered.
    pub protections: BTreeMap<NodeId, Arc<[Standing]>>,
    /// Those of this node, and those of a kraftd leader.
    pub refusals: Vec<Refusal>,
    /// The listeners whose certificate is overdue for a renewal, each with its end.
    pub expiring: Vec<(String, Timestamp)>,
    /// Whether a controller is kraftd, as far as it has responded.
    pub is_kraftd: BTreeMap<NodeId, bool>,
    /// `broker.session.timeout.ms`
    pub session_timeout_ms: u64,
    pub incomplete: Option<Incomplete>,
    /// What this node is recovering from.
    pub loss: Option<Loss>,
    pub proven_loss: Option<ProvenLoss>,
    /// Set while this node waits for the choice of a history.
    pub conflict: Option<HistoryConflict>,
    /// The number of topics in its own history then.
    pub topics: Option<usize>,
    pub counters: Counters,
    /// Of an observer that reads the files of another node. It knows nothing else of the quorum
    /// than `leader`, `epoch` and `kraft_version`.
    pub source: Option<SourceState>,
    /// Of an observer that has only what the brokers tell. Its log is a journal of its own.
    pub brokers: Option<BrokersState>,
    /// Of an observer that rehearses.
    pub rehearsed: Option<crate::controller::rehearsal::Counts>,
}

#[derive(Clone, Debug)]
pub struct BrokersState {
    /// Why the metadata may be outdated, as a sentence.
    pub why_old: Option<String>,
}

/// The files that an observer follows.
#[derive(Clone, Debug)]
pub struct SourceState {
    /// For how long they have not grown; `None` if they never did while the observer watched.
    pub idle_ms: Option<u64>,
    /// The timestamp of their newest record.
    pub newest: Timestamp,
    /// Why the last attempt to copy them failed.
    pub error: Option<String>,
}

impl Status {
    /// Whether an observer has skipped more than feature levels.
    pub fn lacks_content(&self) -> bool {
        self.incomplete
            .as_ref()
            .is_some_and(Incomplete::lacks_content)
    }

    pub fn is_voter(&self) -> bool {
        let is_own = |it: &Replica| {
            it.id == self.node_id
                && (it.directory_id.is_nil() || it.directory_id == self.directory_id)
        };
        self.voters.iter().any(is_own)
    }

    /// The time of the replicas' progress, by this node's clock.
    pub fn report_time(&self) -> Timestamp {
        self.reported_at.unwrap_or(self.at)
    }

    /// Adds what the leader knows of the replicas.
    pub fn add_progress(&mut self, voters: &[ReplicaState], observers: &[ReplicaState]) {
        for voter in &mut self.voters {
            if let Some(state) = voters.iter().find(|state| state.key.id == voter.id) {
                *voter = Replica {
                    address: voter.address.take(),
                    ..Replica::of(state)
                };
            }
        }
        self.observers = observers.iter().map(Replica::of).collect();
    }
}

/// Whether other voters can connect and log in to this node. A follower fetches without that, but
/// it can then neither vote nor lead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Reachability {
    #[default]
    Unknown,
    Confirmed,
    /// The reason, as a clause.
    Failed(String),
}

/// A change of the leader, as this node saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Election {
    pub epoch: Epoch,
    pub leader: NodeId,
    pub ended: Timestamp,
    /// From the last response of the previous leader to the first one of this leader.
    pub duration_ms: u64,
}

/// A voter or an observer. Without a leader, a node knows only its own progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replica {
    pub id: NodeId,
    /// Nil in a static quorum.
    pub directory_id: Uuid,
    /// `host:port`; observers have none.
    pub address: Option<String>,
    pub log_end: Option<Offset>,
    pub last_fetch: Option<Timestamp>,
    pub last_caught_up: Option<Timestamp>,
    /// The connection from this node; `None` if it was never called.
    pub connection: Option<Connection>,
}

impl Replica {
    pub fn of(state: &ReplicaState) -> Self {
        let known = |value: i64| (value >= 0).then_some(value);
        Self {
            id: state.key.id,
            directory_id: state.key.directory,
            log_end: known(state.log_end).map(Offset),
            last_fetch: known(state.last_fetch).map(Timestamp),
            last_caught_up: known(state.last_caught_up).map(Timestamp),
            ..Self::default()
        }
    }

    /// `host:port`, with brackets around an IPv6 address.
    pub fn address(host: &str, port: u16) -> String {
        match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        }
    }
}

/// A connection from this node to another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    pub is_open: bool,
    /// Why the last attempt failed or the last connection ended.
    pub error: Option<String>,
    /// Since when there have been only errors.
    pub failing_since: Option<Timestamp>,
    pub last_response: Option<Timestamp>,
}
