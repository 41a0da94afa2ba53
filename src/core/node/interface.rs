//! Inputs and outputs of a node, as plain data.

use std::sync::Arc;

use super::{SnapshotRules, StoredFiles};
use crate::controller::brokers::late_brokers::LivenessProbe;
use crate::controller::brokers::register_controller::Registration;
use crate::controller::protections::{CrashSignal, PortProbe};
use crate::controller::{self, Settings};
use crate::disk::{Command, Completion, StoredSnapshot};
use crate::image::Image;
use crate::image::replayer::SkippedRecords;
use crate::raft::{self, CallFault, ControlRecord, Peer, PeerName, PeerRequest, Raft, RoleName};
use crate::records::VersionedRecord;
use crate::types::log_end::{LogAnswer, LogQuery};
use crate::types::{
    ApiError, CallId, Epoch, ErrorCode, Instant, NodeId, Offset, OffsetAndEpoch, Ticket, Timestamp,
};

/// An event for [`super::Node::step`].
#[derive(Debug)]
pub enum Event {
    /// A request came in. Exactly one [`Effect::Reply`] with the same ticket follows.
    Request {
        ticket: Ticket,
        /// When the request was read from its connection.
        arrived: Instant,
        request: Box<Request>,
    },
    /// The disk completed a command.
    Disk(Completion),
    /// The time that `next_wakeup` returned has come.
    WakeUp,
    /// The result of [`Effect::Send`].
    Answered {
        call: CallId,
        outcome: Result<PeerAnswer, CallFault>,
    },
    /// The connection for this request is still being set up, and has made progress.
    Connecting(CallId),
    /// More bytes of a long response to this request have arrived.
    Receiving(CallId),
    /// A connection to another controller is open.
    PeerFound {
        peer: NodeId,
        /// Whether the peer supports pre-votes (KIP-996).
        pre_vote: bool,
    },
    /// Another controller closed or refused a connection.
    PeerLost { peer: NodeId },
    /// A connection to another controller failed without being closed or refused, for example
    /// because its host name is unknown.
    PeerUnreachable { peer: NodeId },
    /// The result of [`Effect::Register`].
    Registered(Result<ErrorCode, CallFault>),
    /// The result of [`Effect::LoadSnapshot`].
    SnapshotLoaded(Result<Box<ReplayedSnapshot>, FailedSnapshotLoad>),
    /// Evidence from the network for or against the crash of a broker.
    Broker(Box<CrashSignal>),
    /// The result of [`Effect::Query`].
    LogEnds(Box<LogAnswer>),
    /// A broker has answered [`Effect::ProbeLiveness`].
    BrokerAnswered(Box<LivenessProbe>),
    /// The credentials for [`Effect::Query`] have been replaced.
    BrokerCredentialsChanged,
    /// The operator requests a snapshot.
    SnapshotRequested,
    /// The process is about to stop.
    Shutdown,
    /// Like [`Self::Shutdown`], but a voter first serves the brokers that stop at the same time.
    Terminate,
}

/// A request for the core.
#[derive(Clone, Debug)]
pub enum Request {
    /// A request of the Raft protocol, for the metadata partition.
    Raft {
        /// The name of the listener that received the request.
        listener: Arc<str>,
        request: raft::Request,
    },
    /// A Fetch or FetchSnapshot whose sender is not known as a voter. Hundreds of brokers can send
    /// these at once, so the node leaves their large reads to the runtime: see
    /// [`Answer::Download`].
    ObserverFetch {
        listener: Arc<str>,
        request: raft::Request,
    },
    /// AddRaftVoter or RemoveRaftVoter, with its origin for the audit log.
    VoterChange {
        listener: Arc<str>,
        context: Box<controller::Context>,
        request: raft::Request,
    },
    /// A request that only the active controller can decide.
    Controller {
        /// The API version of the request.
        version: i16,
        context: Box<controller::Context>,
        request: controller::Request,
    },
}

/// The node's response to a [`Request`].
#[derive(Clone, Debug)]
pub enum Answer {
    Raft(raft::Response),
    Controller(Result<controller::Reply, ApiError>),
    /// Only a [`Request::ObserverFetch`] can get this response.
    Download(Box<Download>),
}

/// A response that still lacks its records or snapshot bytes. They never change, so the runtime can
/// send them straight from their file, at the pace of the receiver.
#[derive(Clone, Debug)]
pub enum Download {
    /// The batches from the offset `from` up to `until`, which are committed and on the disk. There
    /// may be none.
    Log {
        response: raft::FetchResponse,
        from: Offset,
        until: Offset,
        /// The first batch is sent even if it is larger.
        max_bytes: usize,
    },
    Snapshot {
        response: raft::FetchSnapshotResponse,
        position: i64,
        max_bytes: usize,
    },
}

/// A decoded response of another controller. Its values are unchecked.
#[derive(Clone, Debug)]
pub enum PeerAnswer {
    Raft(raft::Response),
    /// An ApiVersions response, with the lowest and highest supported kraft.version.
    Versions(Option<(u16, u16)>),
    /// An ApiVersions response without the APIs of a voter, as a broker sends it.
    NotAController,
    /// A ControllerRegistration response, with its error code and message.
    Registered(ErrorCode, Option<String>),
}

impl PeerAnswer {
    /// Whether this is a Fetch or FetchSnapshot response without an error, which only a leader
    /// sends.
    #[must_use]
    pub fn is_served_fetch(&self) -> bool {
        match self {
            Self::Raft(raft::Response::Fetch(response)) => response.error == raft::RaftError::None,
            Self::Raft(raft::Response::FetchSnapshot(response)) => {
                response.error == raft::RaftError::None
            }
            _ => false,
        }
    }
}

/// An action that the node asks the runtime, which does all IO, to perform. It executes the
/// effects in order.
#[derive(Debug)]
pub enum Effect {
    Reply {
        ticket: Ticket,
        answer: Answer,
    },
    Disk(Command),
    /// Replay this snapshot, which is on disk, in the background; [`Event::SnapshotLoaded`]
    /// follows.
    LoadSnapshot(OffsetAndEpoch),
    /// Send a request to another controller; [`Event::Answered`] with the same `call` follows.
    Send {
        call: CallId,
        to: Peer,
        request: PeerRequest,
    },
    /// Register this controller with the active one, on a separate connection;
    /// [`Event::Registered`] follows.
    Register {
        to: Peer,
        registration: Box<Registration>,
    },
    /// Probe the listener of a broker; [`Event::Broker`] with the result follows.
    Probe(Box<PortProbe>),
    /// Ask a broker for any answer; [`Event::BrokerAnswered`] follows only if it gives one.
    ProbeLiveness(Box<LivenessProbe>),
    /// Query a broker for the log ends of its replicas; [`Event::LogEnds`] follows.
    Query(Box<LogQuery>),
    /// Close the connection to this peer, because a request to it has timed out.
    Hangup(PeerName),
    /// Keep connections to exactly these nodes open.
    KeepOpen(Vec<Peer>),
    /// Give this state to all readers, in place of the previous one.
    Publish(Box<PublishedState>),
    /// Stop the process at once, because continuing could damage the metadata.
    Halt {
        reason: String,
        /// The offset of the record that has caused the halt, if any.
        record: Option<Offset>,
    },
    /// The process may exit after the effects before this one.
    Stopped,
}

impl Effect {
    pub(super) const fn controller_reply(
        ticket: Ticket,
        result: Result<controller::Reply, ApiError>,
    ) -> Self {
        let answer = Answer::Controller(result);
        Self::Reply { ticket, answer }
    }
}

/// The metadata of a request to the controller: everything except its body.
pub(super) struct RequestMeta {
    pub(super) ticket: Ticket,
    pub(super) arrived_at: Instant,
    /// The API version of the request.
    pub(super) api_version: i16,
    pub(super) context: Box<controller::Context>,
}

/// The state that readers outside of the core see.
#[derive(Clone, Debug)]
pub struct PublishedState {
    /// The committed metadata as of `end`.
    pub image: Image,
    /// The end offset of the records in `image`, exclusive.
    pub end: Offset,
    /// The epoch of the last record in `image`.
    pub last_epoch: Epoch,
    /// The timestamp of the last batch in `image`.
    pub last_timestamp: Timestamp,
    /// Whether `image` lacks the changes of a metadata transaction that is open at `end`.
    pub has_open_transaction: bool,
    /// The end offset of the last snapshot from the leader that replaced the local log. Old records
    /// below this offset may still be on disk, and may never have been committed.
    pub replaced_log_end: Offset,
    /// The log start offset. Records below it may be deleted.
    pub log_start: Offset,
    /// The end offset, exclusive, of the records that last changed the finalized features. Brokers
    /// and clients get this offset minus one as the finalized features epoch.
    pub features_end: Offset,
    pub role: RoleName,
    pub leader: Option<NodeId>,
    /// Host and port of the leader's controller listener, if another node leads.
    pub leader_endpoint: Option<(String, u16)>,
    pub epoch: Epoch,
    /// The finalized kraft.version.
    pub kraft_version: i16,
    /// Whether this node is the active controller.
    pub is_active: bool,
    /// Whether `image` has reached the leader's high watermark at least once since the process
    /// started. Until then, ACLs and credentials may be missing. As in Kafka's authorizer, the flag
    /// stays true if the image lags later. Only loading a snapshot from the leader resets it.
    pub is_current: bool,
    /// Whether `image` was read from the log files of another node, and so may contain uncommitted
    /// records.
    pub is_provisional: bool,
    /// The image with the ACLs and credentials of the whole local log
    /// ([`NodeParts::local_log_image`]). `None` once `image` is current or comes from the leader's
    /// snapshot.
    pub local_log_image: Option<Image>,
}

impl PublishedState {
    /// The empty state that readers see before the node has started.
    pub fn empty() -> Self {
        Self {
            image: Image::empty(),
            end: Offset::ZERO,
            last_epoch: Epoch(0),
            last_timestamp: Timestamp(0),
            has_open_transaction: false,
            replaced_log_end: Offset::ZERO,
            log_start: Offset::ZERO,
            features_end: Offset::ZERO,
            role: RoleName::Unattached,
            leader: None,
            leader_endpoint: None,
            epoch: Epoch(0),
            kraft_version: 0,
            is_active: false,
            is_current: false,
            is_provisional: false,
            local_log_image: None,
        }
    }

    /// The image with the ACLs and credentials for requests between controllers. Controllers must
    /// authenticate each other to elect a leader, before they know what is committed. So until the
    /// node has caught up, this image includes the whole local log.
    pub fn quorum_auth_image(&self) -> &Image {
        self.local_log_image.as_ref().unwrap_or(&self.image)
    }
}

/// A snapshot from the leader that the runtime has replayed into an image.
#[derive(Debug)]
pub struct ReplayedSnapshot {
    pub stored: StoredSnapshot,
    pub image: Image,
    /// The snapshot's control records with kraft.version and the voters. Empty at kraft.version 0.
    pub control_records: Vec<ControlRecord>,
    /// The records that an observer skipped.
    pub skipped_records: Option<SkippedRecords>,
}

/// A snapshot of the leader that could not be replayed.
#[derive(Debug)]
pub struct FailedSnapshotLoad {
    pub id: OffsetAndEpoch,
    /// The message for the operator.
    pub reason: String,
}

/// Everything that a node needs at its start.
pub struct NodeParts {
    pub raft: Raft,
    /// The image of the newest snapshot, or the empty one.
    pub image: Image,
    /// The end offset of the records in `image`, exclusive.
    pub image_end: Offset,
    /// `image` with the ACLs and SCRAM credentials of the whole log on disk, committed or not;
    /// `None` if they are not needed.
    pub local_log_image: Option<Image>,
    pub snapshot_rules: SnapshotRules,
    /// The snapshots and the size of the log on disk.
    pub stored_files: StoredFiles,
    pub settings: Settings,
    /// Records that the first active controller of an empty log writes.
    pub bootstrap_records: Vec<VersionedRecord>,
    pub registration: Registration,
    /// Seed for the random decisions of the controller.
    pub seed: u64,
}
