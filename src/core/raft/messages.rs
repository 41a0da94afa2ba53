//! Requests and responses between controllers, and the control records in the metadata log.

use std::sync::Arc;

use bytes::Bytes;

use super::loss::{LossSeverity, ProvenLoss};
use super::role_name::RoleName;
use crate::types::BrokerNote;
use crate::types::conflict::{HistoryConflict, Member};
use crate::types::report::NodeReport;
use crate::types::{
    Epoch, ErrorCode, HostPort, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Timestamp, Uuid,
};

/// An address of a node: the name of a listener, with its host and port.
pub(super) type Endpoint = (String, String, u16);

/// The host and port of an endpoint.
#[must_use]
pub fn endpoint_address((_, host, port): &Endpoint) -> HostPort {
    HostPort::new(host, *port)
}

/// The epoch of a log's last record, and the log's end offset. Votes compare logs in this order.
pub(super) type LogPosition = (Epoch, Offset);

/// The directory id that means "not known".
pub(super) const UNKNOWN_DIRECTORY: Uuid = Uuid::nil();

/// A request to this node. The runtime has checked that it names the metadata partition.
#[derive(Clone, Debug)]
pub enum Request {
    Vote(VoteRequest),
    /// A pre-vote with a kraftd-specific tag. A kraftd node responds with its own [`LocalStatus`]
    /// instead of a pre-vote.
    StatusQuery(VoteRequest),
    BeginQuorumEpoch(BeginQuorumEpochRequest),
    EndQuorumEpoch(EndQuorumEpochRequest),
    Fetch(FetchRequest),
    FetchSnapshot(FetchSnapshotRequest),
    DescribeQuorum(DescribeQuorumRequest),
    /// A DescribeQuorum with a kraftd-specific tag, which asks the receiver to add its own
    /// [`LocalStatus`].
    DescribeLocalStatus,
    AddVoter(AddVoterRequest),
    RemoveVoter(RemoveVoterRequest),
    UpdateVoter(UpdateVoterRequest),
}

/// A request from this node to another.
#[derive(Clone, Debug)]
pub enum PeerRequest {
    Raft(Request),
    /// An ApiVersions request.
    Versions,
}

/// A request for a vote (KIP-595) or a pre-vote (KIP-996).
#[derive(Clone, Debug)]
pub struct VoteRequest {
    /// Requests without a cluster id are accepted; those of another cluster are rejected.
    pub cluster_id: Option<String>,
    /// The voter that the request is addressed to; `None` in version 0.
    pub voter: Option<ReplicaKey>,
    /// The node that wants the vote. Its directory id is nil in version 0.
    pub candidate: ReplicaKey,
    /// The candidate's epoch: the next one for a vote, the current one for a pre-vote.
    pub epoch: Epoch,
    /// The epoch of the candidate's last record.
    pub last_epoch: Epoch,
    /// The candidate's log end, exclusive.
    pub last_offset: Offset,
    pub pre_vote: bool,
}

impl VoteRequest {
    /// The candidate in a request that wants no vote. It is no voter, so that no receiver takes the
    /// invented log for that of the sender.
    pub(super) const NO_CANDIDATE: ReplicaKey = ReplicaKey {
        id: NodeId(i32::MAX),
        directory: UNKNOWN_DIRECTORY,
    };

    /// The end of the candidate's log, as votes compare it.
    pub(super) const fn log_position(&self) -> LogPosition {
        (self.last_epoch, self.last_offset)
    }

    /// Whether the request only prepares the takeover of a voter that prefers to lead. Such a poll
    /// has no candidate and an empty log.
    pub fn is_takeover_poll(&self) -> bool {
        let has_empty_log = self.log_position() == (Epoch(0), Offset::ZERO);
        !self.pre_vote && self.candidate == Self::NO_CANDIDATE && has_empty_log
    }
}

impl Request {
    /// The sender of a Fetch or FetchSnapshot; `None` for other requests.
    pub const fn fetcher(&self) -> Option<ReplicaKey> {
        match self {
            Self::Fetch(fetch) => Some(fetch.replica),
            Self::FetchSnapshot(fetch) => Some(fetch.replica),
            _ => None,
        }
    }

    /// A status query that changes nothing even on a Java controller, because its epoch is
    /// outdated. That controller responds with its epoch and leader.
    pub const fn status_query_in_epoch_0(
        cluster_id: Option<String>,
        receiver: Option<ReplicaKey>,
    ) -> Self {
        Self::StatusQuery(VoteRequest {
            cluster_id,
            voter: receiver,
            candidate: VoteRequest::NO_CANDIDATE,
            epoch: Epoch(0),
            last_epoch: Epoch(0),
            last_offset: Offset::ZERO,
            pre_vote: true,
        })
    }

    /// The query for a Java controller, which reports no status, and in Kafka 3.9 does not even
    /// accept the status query. No node leads epoch 0, so each controller rejects this fetch. The
    /// rejection has its epoch, its leader and its log start offset.
    pub fn fetch_in_epoch_0(cluster_id: Option<String>) -> Self {
        Self::Fetch(FetchRequest {
            // As in the probe for the leader's log end, this offset claims no log of the sender.
            fetch_offset: i64::MAX,
            ..FetchRequest::without_replica(cluster_id, Epoch(0))
        })
    }
}

impl From<Request> for PeerRequest {
    fn from(request: Request) -> Self {
        Self::Raft(request)
    }
}

/// Another node's statement, in a request or a response, that `leader` leads `epoch`.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderClaim {
    pub(super) epoch: Epoch,
    pub(super) leader: NodeId,
    /// Whether that leader itself says that it still leads, with BeginQuorumEpoch.
    pub(super) is_from_running_leader: bool,
}

/// The request with which a leader announces its epoch to a voter (KIP-595).
#[derive(Clone, Debug)]
pub struct BeginQuorumEpochRequest {
    pub cluster_id: Option<String>,
    /// The voter that the request is addressed to; `None` in version 0.
    pub voter: Option<ReplicaKey>,
    pub leader_id: NodeId,
    pub epoch: Epoch,
    /// The leader's endpoints; empty in version 0.
    pub endpoints: Vec<Endpoint>,
}

/// The request with which a leader tells the voters that it has resigned (KIP-595).
#[derive(Clone, Debug)]
pub struct EndQuorumEpochRequest {
    pub cluster_id: Option<String>,
    pub leader_id: NodeId,
    pub epoch: Epoch,
    /// The preferred successors, most caught up first. Their directory ids are nil in version 0.
    pub preferred: Vec<ReplicaKey>,
}

/// Fetch of the metadata partition (KIP-595, KIP-630). It acknowledges everything below its offset.
#[derive(Clone, Debug)]
pub struct FetchRequest {
    pub cluster_id: Option<String>,
    /// The sender. Id -1 is a reader that is no replica. The directory id is nil below version 17.
    pub replica: ReplicaKey,
    /// The sender's current epoch, as received and not yet validated.
    pub current_leader_epoch: i32,
    /// The sender's log end, as received and not yet validated.
    pub fetch_offset: i64,
    /// The epoch of the sender's last record, as received and not yet validated.
    pub last_fetched_epoch: i32,
    /// The high watermark that the replica knows; `i64::MAX` below v18 (KIP-1166).
    pub high_watermark: i64,
    /// How long the leader may wait for new records, as received and not yet validated.
    pub max_wait_ms: i32,
    /// The size limit of the records. It may be negative. One batch is sent even if it is larger.
    pub max_bytes: i32,
    /// Whether the sender wants no handover of the leadership, because it avoids leading or
    /// recovers. Only kraftd sends this tagged field.
    pub declines_leadership: bool,
}

impl FetchRequest {
    /// A fetch that names no replica and does not wait, so it changes nothing on its receiver.
    pub const fn without_replica(cluster_id: Option<String>, epoch: Epoch) -> Self {
        Self {
            cluster_id,
            replica: ReplicaKey {
                id: NodeId::NONE,
                directory: UNKNOWN_DIRECTORY,
            },
            current_leader_epoch: epoch.0,
            fetch_offset: 0,
            last_fetched_epoch: 0,
            high_watermark: -1,
            max_wait_ms: 0,
            max_bytes: 1,
            declines_leadership: false,
        }
    }

    /// The high watermark that the replica knows; `None` if its version of Fetch lacks the field.
    pub(super) fn reported_high_watermark(&self) -> Option<i64> {
        (self.high_watermark != i64::MAX).then_some(self.high_watermark)
    }

    /// Whether this is the fetch with which a recovering voter asks for the leader's log end.
    pub(super) fn is_log_end_probe(&self) -> bool {
        self.fetch_offset == i64::MAX
    }
}

/// A replica's request for a part of the leader's snapshot (KIP-630).
#[derive(Clone, Debug)]
pub struct FetchSnapshotRequest {
    pub cluster_id: Option<String>,
    pub replica: ReplicaKey,
    /// The sender's current epoch, as received and not yet validated.
    pub current_leader_epoch: i32,
    /// The snapshot's end offset and epoch.
    pub id: OffsetAndEpoch,
    /// The position of the first byte to send, as received and not yet validated.
    pub position: i64,
    /// How many bytes to send at most, as received and not yet validated.
    pub max_bytes: i32,
}

/// An AddRaftVoter request (KIP-853).
#[derive(Clone, Debug)]
pub struct AddVoterRequest {
    pub cluster_id: Option<String>,
    /// How long the client waits for the response, as received and not yet validated.
    pub timeout_ms: i32,
    /// The node to add, as received: its id may be negative, and its directory id nil.
    pub voter: ReplicaKey,
    pub endpoints: Vec<Endpoint>,
    /// Whether the leader responds after the commit, not after the append; always true in version
    /// 0.
    pub ack_when_committed: bool,
}

/// A RemoveRaftVoter request (KIP-853).
#[derive(Clone, Debug)]
pub struct RemoveVoterRequest {
    pub cluster_id: Option<String>,
    /// The voter to remove, as received and not yet validated.
    pub voter: ReplicaKey,
}

/// The request with which a voter updates its own entry in the voter set (KIP-853).
#[derive(Clone, Debug)]
pub struct UpdateVoterRequest {
    pub cluster_id: Option<String>,
    /// The sender's current epoch, as received and not yet validated.
    pub current_leader_epoch: i32,
    pub voter: ReplicaKey,
    pub endpoints: Vec<Endpoint>,
    /// The lowest and the highest kraft.version that the voter supports, as received and not yet
    /// validated.
    pub kraft_versions: (i16, i16),
}

/// DescribeQuorum of the metadata partition (KIP-595, KIP-836).
#[derive(Clone, Copy, Debug)]
pub struct DescribeQuorumRequest;

/// A response to a [`Request`], including its records or snapshot bytes.
#[derive(Clone, Debug)]
pub enum Response {
    Vote(VoteResponse),
    BeginQuorumEpoch(SimpleResponse),
    EndQuorumEpoch(SimpleResponse),
    Fetch(FetchResponse),
    FetchSnapshot(FetchSnapshotResponse),
    DescribeQuorum(DescribeQuorumResponse),
    AddVoter(ChangeVoterResponse),
    RemoveVoter(ChangeVoterResponse),
    UpdateVoter(UpdateVoterResponse),
}

/// A response that this node has received from another node.
#[derive(Clone, Debug)]
pub enum PeerResponse {
    Response(Response),
    /// A fetch response whose records the driver has validated. `batches` replaces those records.
    Fetch {
        response: FetchResponse,
        /// The whole and intact batches; offsets ascend without overlap.
        batches: Vec<FetchedBatch>,
    },
    /// The response to ApiVersions.
    Versions {
        /// The lowest and the highest kraft.version that the node supports.
        kraft_versions: Option<(u16, u16)>,
    },
    /// A response to ApiVersions that lacks the APIs of a voter, as a broker sends it.
    NoController,
}

/// Why a request to another node has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallFault {
    /// The connection was refused or closed.
    Closed,
    /// The request timed out, or the host name could not be resolved.
    Silent,
    /// The node does not support a sufficient version of the request.
    Unsupported,
    /// The response is invalid, or the node rejected this node's credentials.
    Garbage,
}

/// A record batch from the leader's log.
#[derive(Clone, Debug)]
pub struct FetchedBatch {
    /// The offset of the first record.
    pub first: Offset,
    /// The offset after the last record.
    pub end: Offset,
    pub epoch: Epoch,
    pub time: Timestamp,
    /// The batch's LeaderChange, KRaftVersion and Voters records, each with its offset.
    pub control: Vec<(Offset, ControlRecord)>,
    pub bytes: Bytes,
}

/// Control records of the metadata log (KIP-595, KIP-853).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlRecord {
    /// The first record of an epoch.
    LeaderChange {
        leader: NodeId,
        voters: Vec<NodeId>,
        /// The voters that elected the leader.
        granting: Vec<NodeId>,
    },
    KraftVersion(u16),
    Voters(Vec<VoterNode>),
}

/// A member of the voter set (KIP-853).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterNode {
    pub key: ReplicaKey,
    pub endpoints: Vec<Endpoint>,
    /// The lowest and the highest kraft.version that the voter supports.
    pub kraft_versions: (u16, u16),
}

impl VoterNode {
    /// Builds a voter from its node id alone, without a directory id or endpoints.
    pub const fn without_address(id: NodeId) -> Self {
        Self {
            key: ReplicaKey {
                id,
                directory: UNKNOWN_DIRECTORY,
            },
            endpoints: Vec::new(),
            kraft_versions: (0, 1),
        }
    }
}

/// The current epoch and leader, which every Raft response reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderHint {
    pub leader: Option<NodeId>,
    /// The epoch of the responding node.
    pub epoch: Epoch,
    /// Host and port of the leader on the listener that received the request.
    pub endpoint: Option<(String, u16)>,
}

/// The error code of a Raft response, and whether it is top-level or belongs to the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftError {
    None,
    /// A top-level error. Such a response has no partition, and so names no epoch or leader.
    Top(ErrorCode),
    Partition(ErrorCode),
}

impl RaftError {
    pub(super) const NOT_LEADER: Self = Self::Partition(ErrorCode::NotLeaderOrFollower);

    pub(super) fn from_result(result: Result<(), Self>) -> Self {
        result.err().unwrap_or(Self::None)
    }

    /// The top-level or partition error code.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::None => ErrorCode::None,
            Self::Top(code) | Self::Partition(code) => code,
        }
    }
}

/// The response to a request for a vote or a pre-vote.
#[derive(Clone, Debug)]
pub struct VoteResponse {
    pub error: RaftError,
    pub hint: LeaderHint,
    pub granted: bool,
    /// The status of a kraftd node. It is attached for a status query or a takeover poll, to an
    /// unproven vote, and while the node knows of a conflict or checks a restore.
    pub local_status: Option<Box<LocalStatus>>,
}

/// The response to BeginQuorumEpoch or EndQuorumEpoch.
#[derive(Clone, Debug)]
pub struct SimpleResponse {
    pub error: RaftError,
    pub hint: LeaderHint,
    /// Whether the follower still receives or writes the response to its last fetch. Only kraftd
    /// sends this tagged field.
    pub is_replicating: bool,
    /// The status of a kraftd node that knows of a conflict, or checks a restore.
    pub local_status: Option<Box<LocalStatus>>,
}

/// The response to a fetch of the metadata partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchResponse {
    pub error: RaftError,
    pub hint: LeaderHint,
    /// The responding node's high watermark; -1 while it is unknown.
    pub high_watermark: i64,
    pub log_start: Offset,
    /// Set if the replica's log diverges: the leader's largest epoch that is not above the
    /// replica's last one, with its end offset.
    pub diverging: Option<OffsetAndEpoch>,
    /// The replica has to fetch this snapshot first.
    pub snapshot: Option<OffsetAndEpoch>,
    /// Whole record batches, as they are on disk. The driver reads them.
    pub records: Bytes,
    /// The tagged field that a kraftd leader adds for voters.
    pub leader: LeaderNote,
}

/// What a kraftd leader adds to its responses to the fetches of voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderNote {
    /// Whether a voter that prefers to lead must leave this leader in place.
    pub wants_to_stay: bool,
    /// When the epoch of the replica's last record began, if the leader's log shows that.
    pub epoch_start_time: Option<Timestamp>,
    /// The proofs of all held replicas. The response to a held replica, even to a broker, has only
    /// the proof of that replica.
    pub proven_losses: Arc<[ProvenLoss]>,
    /// The nodes whose proofs are dormant.
    pub dormant_nodes: Vec<NodeId>,
}

/// The response to FetchSnapshot.
#[derive(Clone, Debug)]
pub struct FetchSnapshotResponse {
    pub error: RaftError,
    pub hint: LeaderHint,
    pub id: OffsetAndEpoch,
    /// The requested bytes, which the driver reads; `None` with an error.
    pub slice: Option<SnapshotSlice>,
}

/// A part of a snapshot file. In a received response, its numbers are not yet validated.
#[derive(Clone, Debug, Default)]
pub struct SnapshotSlice {
    /// Size of the whole file.
    pub size: i64,
    /// Position of `bytes` in the file.
    pub position: i64,
    /// The bytes of this part. They may end inside a batch.
    pub bytes: Bytes,
}

/// The response to DescribeQuorum.
#[derive(Clone, Debug)]
pub struct DescribeQuorumResponse {
    pub error: RaftError,
    pub message: Option<String>,
    pub hint: LeaderHint,
    /// The responding node's high watermark; -1 while it is unknown.
    pub high_watermark: i64,
    pub voters: Vec<ReplicaState>,
    pub observers: Vec<ReplicaState>,
    pub nodes: Vec<VoterNode>,
    /// The status of a kraftd node, in the response to [`Request::DescribeLocalStatus`].
    pub local_status: Option<Box<LocalStatus>>,
}

/// What a kraftd node reports about itself and its view of the quorum, whether it leads or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalStatus {
    pub cluster_id: String,
    pub key: ReplicaKey,
    pub role: RoleName,
    /// Whether the node has lost data, and its recovery has not ended.
    pub is_recovering: bool,
    pub loss_severity: LossSeverity,
    /// Whether the node votes without proof that the candidate has all committed records.
    pub is_unproven: bool,
    /// A number that is random for each process, and changes whenever the node deletes records.
    pub log_incarnation: i64,
    /// The node's wall clock.
    pub wall: Timestamp,
    pub hint: LeaderHint,
    /// The responding node's high watermark; -1 while it is unknown.
    pub high_watermark: i64,
    /// The node's log start offset; `None` if it is 0.
    pub log_start: Option<Offset>,
    pub log_end: i64,
    /// The epoch of the node's last record.
    pub last_epoch: Epoch,
    pub voters: Vec<VoterView>,
    /// The facts about brokers that only the active controller has. `node` fills them in.
    pub notes: Vec<BrokerNote>,
    /// For how long the node's disk has completed no write, if that is at least a fetch timeout.
    pub disk_overdue_ms: Option<u64>,
    /// The conflict of metadata logs that the node knows of.
    pub conflict: Option<HistoryConflict>,
    /// During a conflict, when the node's last epoch began, if its log still has that record.
    pub epoch_start_time: Option<Timestamp>,
    /// During a conflict, the number of topics in the node's log. `node` fills it in.
    pub topics: Option<usize>,
    /// The registered brokers, in the active controller's response to a status query. `node` fills
    /// them in.
    pub members: Option<Vec<Member>>,
    /// What the process reports about itself for the diagnosis. The runtime fills it in.
    pub report: NodeReport,
    /// What the runtime has measured at the brokers, encoded; empty if it does not measure.
    pub readings: Bytes,
}

/// A voter as the reporting node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterView {
    pub key: ReplicaKey,
    /// Host and port on the listener that received the request.
    pub endpoint: Option<(String, u16)>,
    /// For how long the reporting node has been waiting for a response or a connection of this
    /// voter.
    pub silent_ms: Option<i64>,
}

/// A replica's entry in the DescribeQuorum response. An unknown value is -1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    pub key: ReplicaKey,
    pub log_end: i64,
    /// When the replica last fetched, in milliseconds of the wall clock.
    pub last_fetch: i64,
    /// When the replica last had all records, in milliseconds of the wall clock.
    pub last_caught_up: i64,
}

/// The response to AddRaftVoter or RemoveRaftVoter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeVoterResponse {
    pub error: ErrorCode,
    pub message: Option<String>,
}

/// The response to UpdateRaftVoter.
#[derive(Clone, Debug)]
pub struct UpdateVoterResponse {
    pub error: ErrorCode,
    pub hint: LeaderHint,
}

impl Response {
    /// Whether the error is NOT_LEADER_OR_FOLLOWER, in response to a request that brokers forward
    /// for admin clients (KIP-595, KIP-853).
    pub fn is_of_no_leader(&self) -> bool {
        let error = match self {
            Self::DescribeQuorum(response) => response.error.code(),
            Self::AddVoter(response) | Self::RemoveVoter(response) => response.error,
            _ => return false,
        };
        error == ErrorCode::NotLeaderOrFollower
    }

    /// The response to `request` with the error BROKER_NOT_AVAILABLE, after which its sender
    /// retries.
    pub(super) fn busy(request: &Request) -> Self {
        let code = ErrorCode::BrokerNotAvailable;
        let error = RaftError::Top(code);
        let hint = LeaderHint::default();
        let change = ChangeVoterResponse {
            error: code,
            message: None,
        };

        match request {
            Request::Vote(_) | Request::StatusQuery(_) => Self::Vote(VoteResponse {
                error,
                hint,
                granted: false,
                local_status: None,
            }),
            Request::BeginQuorumEpoch(_) => {
                Self::BeginQuorumEpoch(SimpleResponse::new(error, hint))
            }
            Request::EndQuorumEpoch(_) => Self::EndQuorumEpoch(SimpleResponse::new(error, hint)),
            Request::Fetch(_) => Self::Fetch(FetchResponse::empty(error, hint, Offset::ZERO)),
            Request::FetchSnapshot(fetch) => Self::FetchSnapshot(FetchSnapshotResponse {
                error,
                hint,
                id: fetch.id,
                slice: None,
            }),
            Request::DescribeQuorum(_) | Request::DescribeLocalStatus => {
                Self::DescribeQuorum(DescribeQuorumResponse::failed(error, None, hint))
            }
            Request::AddVoter(_) => Self::AddVoter(change),
            Request::RemoveVoter(_) => Self::RemoveVoter(change),
            Request::UpdateVoter(_) => Self::UpdateVoter(UpdateVoterResponse { error: code, hint }),
        }
    }
}

impl LeaderHint {
    /// Names the leader of `epoch`, with the one of its `endpoints` that is on `listener`.
    pub(super) fn new<'a>(
        leader: Option<NodeId>,
        epoch: Epoch,
        endpoints: impl IntoIterator<Item = &'a Endpoint>,
        listener: &str,
    ) -> Self {
        let endpoint = endpoints.into_iter().find(|(name, ..)| name == listener);
        Self {
            leader,
            epoch,
            endpoint: endpoint.map(|(_, host, port)| (host.clone(), *port)),
        }
    }
}

impl FetchResponse {
    /// Whether this response to [`Request::fetch_in_epoch_0`] has the epoch and the log start
    /// offset of a controller. With any other error, those fields may be only defaults.
    pub const fn describes_controller(&self) -> bool {
        matches!(
            self.error,
            RaftError::Partition(ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower)
        )
    }

    /// A response without records and high watermark.
    pub fn empty(error: RaftError, hint: LeaderHint, log_start: Offset) -> Self {
        Self {
            error,
            hint,
            high_watermark: -1,
            log_start,
            diverging: None,
            snapshot: None,
            records: Bytes::new(),
            leader: LeaderNote::default(),
        }
    }
}

impl SimpleResponse {
    pub const fn new(error: RaftError, hint: LeaderHint) -> Self {
        Self {
            error,
            hint,
            is_replicating: false,
            local_status: None,
        }
    }
}

impl DescribeQuorumResponse {
    /// A response with only an error.
    pub fn failed(error: RaftError, message: Option<String>, hint: LeaderHint) -> Self {
        Self {
            error,
            message,
            hint,
            high_watermark: -1,
            voters: Vec::new(),
            observers: Vec::new(),
            nodes: Vec::new(),
            local_status: None,
        }
    }
}
