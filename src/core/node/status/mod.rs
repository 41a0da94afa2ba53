//! The state of a node for health checks, metrics and people.
//!
//! The timestamps in a status are measured with the monotonic clock, and converted to wall-clock
//! time when the status is taken ([`Status::at`]). The wall clock can jump, so compare them only
//! with each other and with `at`, never with another status or with the current time.

pub(super) mod counters;
mod report;
pub(super) mod vitals;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::counters::Counters;
use crate::disk::StoredSnapshot;
use crate::image::replayer::SkippedRecords;
use crate::raft::{
    DescribeQuorumResponse, DownloadProgress, Loss, ProvenLoss, ReplicaState, RoleName,
};
use crate::types::conflict::HistoryConflict;
use crate::types::protection::ProtectionStatus;
use crate::types::report::Refusal;
use crate::types::{BrokerNote, Epoch, NodeId, Offset, ReplicaKey, Timestamp, Uuid};

/// The state of a node at one time.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// When this status was taken. An old status means that the core thread is blocked.
    pub at: Timestamp,
    /// The wall-clock time at the start of the process, only for display.
    pub started_at: Timestamp,
    pub uptime_ms: u64,
    pub node_id: NodeId,
    pub directory_id: Uuid,
    pub cluster_id: String,
    /// Whether this is `kraftd observe`, and not a controller.
    pub is_observer: bool,
    pub role: RoleName,
    /// Whether this node is the active controller.
    pub is_active: bool,
    pub is_stopping: bool,
    /// Whether the metadata has caught up with the leader since the start; see
    /// [`super::PublishedState::is_current`].
    pub is_current: bool,
    pub epoch: Epoch,
    pub vote: Option<ReplicaKey>,
    /// The leader, if it is this node or has recently responded to this node.
    pub leader: Option<NodeId>,
    /// Since when this node has had its current leader, or has been without one.
    pub leader_since: Timestamp,
    pub last_election: Option<Election>,
    /// The epoch and the time at which this node last saw evidence that the quorum commits.
    pub last_progress: Option<(Epoch, Timestamp)>,
    /// How long ago the published metadata last contained all records that this node knew to be
    /// committed.
    pub metadata_age_ms: u64,
    /// Whether this process has received a Vote or BeginQuorumEpoch request.
    pub has_election_request: bool,
    pub reachability: Reachability,
    pub kraft_version: u16,
    /// Whether `controller.quorum.voters` is set but ignored, because the log has the voters.
    pub ignores_static_voters: bool,
    pub has_uncommitted_voter_change: bool,
    pub voters: Vec<Replica>,
    /// The observers that the leader knows.
    pub observers: Vec<Replica>,
    /// When the leader reported the progress of the replicas, if the leader is another node.
    pub reported_at: Option<Timestamp>,
    /// The connections to the bootstrap servers that this node has contacted, by `host:port`.
    pub bootstrap_servers: Vec<(String, Connection)>,
    pub log_start: Offset,
    /// The log end offset, exclusive.
    pub log_end: Offset,
    pub log_end_epoch: Epoch,
    pub log_bytes: u64,
    /// The high watermark as the leader reported it last, so it may exceed `log_end`.
    pub high_watermark: Option<Offset>,
    /// The snapshots on disk, oldest first, without the bootstrap snapshot.
    pub snapshots: Vec<StoredSnapshot>,
    /// The time and size of the last snapshot that this process wrote.
    pub last_written_snapshot: Option<(Timestamp, u64)>,
    pub download: Option<DownloadProgress>,
    /// For how long this node's disk has completed none of its pending writes, if that is at least
    /// a fetch timeout; see [`crate::raft::Raft::disk_overdue_ms`].
    pub disk_overdue_ms: Option<u64>,
    /// The leader's `disk_overdue_ms`, as the leader reported it last.
    pub leader_disk_overdue_ms: Option<u64>,
    /// Milliseconds since the last heartbeat of each broker with a session. Only the active
    /// controller knows them.
    pub heartbeat_ages_ms: BTreeMap<NodeId, u64>,
    /// The notes of the active controller's protections about individual brokers. Empty unless the
    /// active controller runs kraftd.
    pub broker_notes: Vec<BrokerNote>,
    /// What this node would respond to DescribeQuorum.
    pub local_quorum_description: Option<DescribeQuorumResponse>,
    /// The leader's last response to DescribeQuorum, if it is recent and the leader is another
    /// node.
    pub leader_quorum_description: Option<DescribeQuorumResponse>,
    /// The state of each of kraftd's protections, by controller: for this node, and for the other
    /// kraftd voters that have responded.
    pub protections: BTreeMap<NodeId, Arc<[ProtectionStatus]>>,
    /// The clients that this node has refused, and those that a kraftd leader has refused.
    pub refusals: Vec<Refusal>,
    /// The listeners whose certificate is overdue for renewal, each with the time at which it
    /// expires.
    pub expiring_certificates: Vec<(String, Timestamp)>,
    /// For each controller that has responded, whether it is kraftd.
    pub is_kraftd_by_node: BTreeMap<NodeId, bool>,
    /// The configured `broker.session.timeout.ms`.
    pub session_timeout_ms: u64,
    /// The records that an observer has skipped.
    pub skipped_records: Option<SkippedRecords>,
    /// Whether the node writes no snapshots, because they would drop unknown tagged fields.
    pub keeps_unknown_fields: bool,
    /// The loss of votes or records from which this node is recovering.
    pub loss: Option<Loss>,
    /// The proofs of the replicas that this leader holds.
    pub proven_losses: Vec<ProvenLoss>,
    /// The nodes in `proven_losses` that seem to be gone for good, sorted.
    pub dormant_nodes: Vec<NodeId>,
    /// The conflict of metadata logs, while this node waits for the operator to choose one of them.
    pub conflict: Option<HistoryConflict>,
    /// The number of topics in this node's log, while it knows of conflicting metadata logs.
    pub conflict_topic_count: Option<usize>,
    pub counters: Counters,
    /// The state of the followed files, on an observer that reads the files of another node. Of the
    /// quorum, such an observer knows only `leader`, `epoch` and `kraft_version`.
    pub followed_files: Option<FollowedFilesState>,
    /// The state of the metadata, on an observer that can reach only the brokers. Such an
    /// observer's log is a local journal, not the quorum's log.
    pub broker_access_state: Option<BrokerAccessState>,
    /// The totals of an observer that rehearses the controller: it computes what kraftd would
    /// decide, without writing anything to the quorum.
    pub rehearsal_counts: Option<crate::controller::rehearsal::RehearsalCounts>,
}

/// The state of the metadata of an observer that can reach only the brokers, not the controllers.
#[derive(Clone, Debug)]
pub struct BrokerAccessState {
    /// Why the metadata may be outdated, as text for the user.
    pub staleness_reason: Option<String>,
}

/// The state of another node's log files, on an observer that follows those files.
#[derive(Clone, Debug)]
pub struct FollowedFilesState {
    /// For how long the files have not grown. `None` if they never grew while the observer watched.
    pub idle_ms: Option<u64>,
    /// The timestamp of the newest record in the files.
    pub newest_timestamp: Timestamp,
    /// Why the last attempt to copy the files failed.
    pub error: Option<String>,
}

impl Status {
    /// Whether an observer has skipped records other than unknown feature levels.
    pub fn lacks_content(&self) -> bool {
        self.skipped_records
            .as_ref()
            .is_some_and(SkippedRecords::lacks_content)
    }

    pub fn is_voter(&self) -> bool {
        let is_this_node = |voter: &Replica| {
            voter.id == self.node_id
                && (voter.directory_id.is_nil() || voter.directory_id == self.directory_id)
        };
        self.voters.iter().any(is_this_node)
    }

    /// When the progress of the replicas was reported, by this node's clock.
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

/// Whether other voters can connect and authenticate to this node. A follower can fetch without
/// that, but it can then neither vote nor lead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Reachability {
    #[default]
    Unknown,
    Confirmed,
    /// Other voters cannot reach this node. The text is the reason, worded to be embedded in a
    /// longer message.
    Failed(String),
}

/// A change of the leader, as this node saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Election {
    pub epoch: Epoch,
    pub leader: NodeId,
    pub ended_at: Timestamp,
    /// The time from the last response of the previous leader to the first response of this leader.
    pub duration_ms: u64,
}

/// A voter or an observer. Without a leader, a node knows only its own progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replica {
    pub id: NodeId,
    /// The id of the replica's metadata directory. It is nil in a static quorum.
    pub directory_id: Uuid,
    /// The `host:port` of a voter. Observers have no address.
    pub address: Option<String>,
    pub log_end: Option<Offset>,
    pub last_fetch: Option<Timestamp>,
    pub last_caught_up: Option<Timestamp>,
    /// The connection from this node to the replica. `None` if this node has never contacted the
    /// replica.
    pub connection: Option<Connection>,
}

impl Replica {
    /// Converts the progress that the leader reports, in which a negative value means unknown.
    pub fn of(state: &ReplicaState) -> Self {
        let if_known = |value: i64| (value >= 0).then_some(value);
        Self {
            id: state.key.id,
            directory_id: state.key.directory,
            log_end: if_known(state.log_end).map(Offset),
            last_fetch: if_known(state.last_fetch).map(Timestamp),
            last_caught_up: if_known(state.last_caught_up).map(Timestamp),
            ..Self::default()
        }
    }
}

/// A connection from this node to another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    pub is_open: bool,
    /// Why the last attempt failed or the last connection ended.
    pub error: Option<String>,
    /// Since when the connection has had only errors.
    pub failing_since: Option<Timestamp>,
    pub last_response: Option<Timestamp>,
}
