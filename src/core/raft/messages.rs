//! Requests and responses between controllers, and the control records in the metadata log.
//!
//! Values that come from a peer are unchecked where a field says "raw".

use bytes::Bytes;

use super::recovery::loss::LossSeverity;
use super::role_name::RoleName;
use crate::types::BrokerNote;
use crate::types::conflict::{HistoryConflict, Member};
use crate::types::report::NodeReport;
use crate::types::{Epoch, ErrorCode, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Timestamp, Uuid};

/// Listener name, host and port.
pub(super) type Endpoint = (String, String, u16);

/// The directory id that means "not known".
pub(super) const UNKNOWN_DIRECTORY: Uuid = Uuid::nil();

/// A request to this node. The shell has checked that it names the metadata partition.
#[derive(Clone, Debug)]
pub enum Request {
    Vote(VoteRequest),
    /// A pre-vote that kraftd answers with [`VoteResponse::own`] instead.
    StatusQuery(VoteRequest),
    BeginQuorumEpoch(BeginQuorumEpochRequest),
    EndQuorumEpoch(EndQuorumEpochRequest),
    Fetch(FetchRequest),
    FetchSnapshot(FetchSnapshotRequest),
    DescribeQuorum(DescribeQuorumRequest),
    /// DescribeQuorum, with [`DescribeQuorumResponse::own`].
    DescribeLocalStatus,
    AddVoter(AddVoterRequest),
    RemoveVoter(RemoveVoterRequest),
    UpdateVoter(UpdateVoterRequest),
}

/// A request from this node to another.
#[derive(Clone, Debug)]
pub enum PeerRequest {
    Raft(Request),
    /// ApiVersions.
    Versions,
}

/// Vote (KIP-595, KIP-996).
#[derive(Clone, Debug)]
pub struct VoteRequest {
    /// Requests without a cluster id are accepted; those of another cluster are rejected.
    pub cluster_id: Option<String>,
    /// The receiver; `None` below v1.
    pub voter: Option<ReplicaKey>,
    /// The directory is nil below v1.
    pub candidate: ReplicaKey,
    /// The candidate's epoch: the next one for a vote, the current one for a pre-vote.
    pub epoch: Epoch,
    /// Epoch of the candidate's last record.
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

    /// Whether it only prepares a takeover, and promises nothing.
    pub fn is_takeover_poll(&self) -> bool {
        let log = (self.last_epoch, self.last_offset);
        !self.pre_vote && self.candidate == Self::NO_CANDIDATE && log == (Epoch(0), Offset::ZERO)
    }
}

/// BeginQuorumEpoch (KIP-595).
#[derive(Clone, Debug)]
pub struct BeginQuorumEpochRequest {
    pub cluster_id: Option<String>,
    /// The receiver; `None` below v1.
    pub voter: Option<ReplicaKey>,
    pub leader_id: NodeId,
    pub epoch: Epoch,
    /// The leader's endpoints; empty below v1.
    pub endpoints: Vec<Endpoint>,
}

/// EndQuorumEpoch (KIP-595).
#[derive(Clone, Debug)]
pub struct EndQuorumEpochRequest {
    pub cluster_id: Option<String>,
    pub leader_id: NodeId,
    pub epoch: Epoch,
    /// The successors, most caught up first; directories are nil below v1.
    pub preferred: Vec<ReplicaKey>,
}

/// Fetch of the metadata partition (KIP-595, KIP-630). It acknowledges everything below its offset.
#[derive(Clone, Debug)]
pub struct FetchRequest {
    pub cluster_id: Option<String>,
    /// Id -1 is a reader that is no replica. The directory is nil below v17.
    pub replica: ReplicaKey,
    /// Raw.
    pub current_leader_epoch: i32,
    /// Log end of the replica. Raw.
    pub fetch_offset: i64,
    /// Epoch of the replica's last record. Raw.
    pub last_fetched_epoch: i32,
    /// The high watermark that the replica knows; `i64::MAX` below v18 (KIP-1166).
    pub high_watermark: i64,
    /// Raw.
    pub max_wait_ms: i32,
    /// At least one batch is sent, however large. Raw.
    pub max_bytes: i32,
    /// The replica wants no handover: it avoids leading, or it recovers. Only kraftd says so.
    pub declines_leadership: bool,
}

/// FetchSnapshot (KIP-630).
#[derive(Clone, Debug)]
pub struct FetchSnapshotRequest {
    pub cluster_id: Option<String>,
    pub replica: ReplicaKey,
    /// Raw.
    pub current_leader_epoch: i32,
    pub id: OffsetAndEpoch,
    /// First byte. Raw.
    pub position: i64,
    /// Raw.
    pub max_bytes: i32,
}

/// AddRaftVoter (KIP-853).
#[derive(Clone, Debug)]
pub struct AddVoterRequest {
    pub cluster_id: Option<String>,
    /// Raw.
    pub timeout_ms: i32,
    /// Raw: the id may be negative, the directory nil.
    pub voter: ReplicaKey,
    pub endpoints: Vec<Endpoint>,
    /// Respond after the commit, not after the append; always true below v1.
    pub ack_when_committed: bool,
}

/// RemoveRaftVoter (KIP-853).
#[derive(Clone, Debug)]
pub struct RemoveVoterRequest {
    pub cluster_id: Option<String>,
    /// Raw.
    pub voter: ReplicaKey,
}

/// UpdateRaftVoter (KIP-853).
#[derive(Clone, Debug)]
pub struct UpdateVoterRequest {
    pub cluster_id: Option<String>,
    /// Raw.
    pub current_leader_epoch: i32,
    pub voter: ReplicaKey,
    pub endpoints: Vec<Endpoint>,
    /// Supported range of kraft.version, both inclusive. Raw.
    pub kraft_versions: (i16, i16),
}

/// DescribeQuorum of the metadata partition (KIP-595, KIP-836).
#[derive(Clone, Copy, Debug)]
pub struct DescribeQuorumRequest;

/// A response, with its records or snapshot bytes.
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

/// A response of another node.
#[derive(Clone, Debug)]
pub enum PeerResponse {
    Response(Response),
    /// Fetch after validation: `batches` replaces the records of `response`.
    Fetch {
        response: FetchResponse,
        /// The whole and intact batches; offsets ascend without overlap.
        batches: Vec<FetchedBatch>,
    },
    /// ApiVersions.
    Versions {
        /// Supported range of kraft.version, both inclusive.
        kraft_versions: Option<(u16, u16)>,
    },
    /// ApiVersions without the APIs of a voter, as a broker sends it.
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
    /// The response is invalid, or the node rejected the login.
    Garbage,
}

/// A batch of the leader's log.
#[derive(Clone, Debug)]
pub struct FetchedBatch {
    pub first: Offset,
    /// Exclusive.
    pub end: Offset,
    pub epoch: Epoch,
    pub time: Timestamp,
    /// The control records in [`ControlRecord`], if it is a control batch.
    pub control: Vec<(Offset, ControlRecord)>,
    pub bytes: Bytes,
}

/// Control records of the metadata log (KIP-595, KIP-853).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlRecord {
    /// First record of an epoch.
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
    /// Supported range of kraft.version, both inclusive.
    pub kraft_versions: (u16, u16),
}

/// The leader as a response names it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderHint {
    pub leader: Option<NodeId>,
    /// Epoch of the responding node.
    pub epoch: Epoch,
    /// Host and port of the leader on the listener that received the request.
    pub endpoint: Option<(String, u16)>,
}

/// The place of an error in a raft response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftError {
    None,
    /// The response has no partition.
    Top(ErrorCode),
    Partition(ErrorCode),
}

impl RaftError {
    pub(super) const NOT_LEADER: Self = Self::Partition(ErrorCode::NotLeaderOrFollower);

    pub(super) fn of(result: Result<(), Self>) -> Self {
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

/// Vote.
#[derive(Clone, Debug)]
pub struct VoteResponse {
    pub error: RaftError,
    pub hint: LeaderHint,
    pub granted: bool,
    /// Only from kraftd: for [`Request::StatusQuery`], for a poll, and with an unproven vote or a split.
    pub local_status: Option<Box<LocalStatus>>,
}

/// BeginQuorumEpoch and EndQuorumEpoch.
#[derive(Clone, Debug)]
pub struct SimpleResponse {
    pub error: RaftError,
    pub hint: LeaderHint,
    /// Only from kraftd: the follower still receives or writes the response to its last fetch.
    pub is_replicating: bool,
    /// Only from kraftd, if it has an [`LocalStatus::split`].
    pub local_status: Option<Box<LocalStatus>>,
}

/// Fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchResponse {
    pub error: RaftError,
    pub hint: LeaderHint,
    /// -1 while unknown.
    pub high_watermark: i64,
    pub log_start: Offset,
    /// The replica's log diverges: the largest epoch that is not above its last one, with the end.
    pub diverging: Option<OffsetAndEpoch>,
    /// The replica has to fetch this snapshot first.
    pub snapshot: Option<OffsetAndEpoch>,
    /// Whole batches, as on disk. The driver reads them.
    pub records: Bytes,
    pub leader: LeaderNote,
}

/// What a kraftd leader adds to its responses to the fetches of voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderNote {
    /// No voter should take over from it.
    pub wants_to_stay: bool,
    /// When the epoch of the replica's last record began, if the leader's log shows that.
    pub epoch_start_time: Option<Timestamp>,
}

/// FetchSnapshot.
#[derive(Clone, Debug)]
pub struct FetchSnapshotResponse {
    pub error: RaftError,
    pub hint: LeaderHint,
    pub id: OffsetAndEpoch,
    /// `None` with an error. The driver reads it.
    pub slice: Option<SnapshotSlice>,
}

/// Bytes of a snapshot file. The numbers are raw.
#[derive(Clone, Debug, Default)]
pub struct SnapshotSlice {
    /// Size of the whole file.
    pub size: i64,
    /// Position of `bytes` in the file.
    pub position: i64,
    /// May end inside a batch.
    pub bytes: Bytes,
}

/// DescribeQuorum.
#[derive(Clone, Debug)]
pub struct DescribeQuorumResponse {
    pub error: RaftError,
    pub message: Option<String>,
    pub hint: LeaderHint,
    /// -1 while unknown.
    pub high_watermark: i64,
    pub voters: Vec<ReplicaState>,
    pub observers: Vec<ReplicaState>,
    pub nodes: Vec<VoterNode>,
    /// Only from kraftd, for [`Request::DescribeLocalStatus`].
    pub local_status: Option<Box<LocalStatus>>,
}

/// What a node knows of the quorum, whether it leads or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalStatus {
    pub cluster_id: String,
    pub key: ReplicaKey,
    pub role: RoleName,
    /// It lost data, and its recovery has not ended.
    pub is_recovering: bool,
    pub loss_severity: LossSeverity,
    /// See [`super::Survey::is_unproven`].
    pub is_unproven: bool,
    /// Random for each process; changes with each truncation of its log.
    pub log_incarnation: i64,
    /// Its wall clock; 0 in the view of an older kraftd.
    pub wall: Timestamp,
    pub hint: LeaderHint,
    /// -1 while unknown.
    pub high_watermark: i64,
    /// `None` for offset 0, and in the view of an older kraftd.
    pub log_start: Option<Offset>,
    pub log_end: i64,
    /// Epoch of its last record.
    pub last_epoch: Epoch,
    pub voters: Vec<VoterView>,
    /// Only of the active controller. The node adds them.
    pub notes: Vec<BrokerNote>,
    /// See [`super::Raft::disk_overdue_ms`].
    pub disk_overdue_ms: Option<u64>,
    /// See [`super::Raft::split`].
    pub conflict: Option<HistoryConflict>,
    /// With that mark: when its last epoch began, if its log still has that record.
    pub epoch_start_time: Option<Timestamp>,
    /// The number of topics in its log, while it has that mark. The node adds it.
    pub topics: Option<usize>,
    /// Only in the answer of the active controller to a survey. The node adds them.
    pub members: Option<Vec<Member>>,
    /// The shell adds it.
    pub report: NodeReport,
    /// What the shell has measured at the brokers, encoded; empty if it does not measure.
    pub readings: Bytes,
}

/// A voter as another node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterView {
    pub key: ReplicaKey,
    /// Host and port on the listener that received the request.
    pub endpoint: Option<(String, u16)>,
    /// For how long a response or a connection has been missing.
    pub silent_ms: Option<i64>,
}

/// What the leader knows of a replica; -1 for unknown values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    pub key: ReplicaKey,
    pub log_end: i64,
    /// Wall clock, milliseconds.
    pub last_fetch: i64,
    /// Wall clock, milliseconds.
    pub last_caught_up: i64,
}

/// AddRaftVoter and RemoveRaftVoter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeVoterResponse {
    pub error: ErrorCode,
    pub message: Option<String>,
}

/// UpdateRaftVoter.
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

    /// BROKER_NOT_AVAILABLE: the sender retries later.
    pub(super) fn busy(request: &Request) -> Self {
        let code = ErrorCode::BrokerNotAvailable;
        let (error, hint) = (RaftError::Top(code), LeaderHint::default());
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
            Request::Fetch(_) => Self::Fetch(FetchResponse {
                error,
                hint,
                high_watermark: -1,
                log_start: Offset::ZERO,
                diverging: None,
                snapshot: None,
                records: Bytes::new(),
                leader: LeaderNote::default(),
            }),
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
    /// With the one of the leader's `endpoints` that is on `listener`.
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
    /// A response without records and high watermark.
    pub(super) fn empty(error: RaftError, hint: LeaderHint, log_start: Offset) -> Self {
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
