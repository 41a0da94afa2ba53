//! What is known of a broker outside of the metadata log.

use std::fmt;

use super::ids::{NodeId, PartitionId};

/// A fact that only the active controller has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerNote {
    pub broker: NodeId,
    pub note: Note,
}

/// The content of a [`BrokerNote`]. Its `Display` is for people, and no reader parses that text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// A kind without further data. The sentence is empty if the kind needs none.
    Plain(NoteKind, String),
    Setting {
        key: String,
        value: String,
    },
    /// One of the partitions that wait, with a clause on what its replicas have answered.
    Comparison {
        is_on_hold: bool,
        topic: String,
        index: PartitionId,
        numbers: String,
    },
    /// The broker is sick; see [`SickBroker`].
    Sick {
        sick_reason: SickReason,
        peers: Vec<NodeId>,
    },
}

impl BrokerNote {
    pub fn plain(broker: NodeId, kind: NoteKind, sentence: impl Into<String>) -> Self {
        let note = Note::Plain(kind, sentence.into());
        Self { broker, note }
    }

    pub fn setting(key: &str, value: &str) -> Self {
        Self {
            broker: NodeId::NONE,
            note: Note::Setting {
                key: key.to_owned(),
                value: value.to_owned(),
            },
        }
    }

    pub const fn kind(&self) -> NoteKind {
        match self.note {
            Note::Plain(kind, _) => kind,
            Note::Setting { .. } => NoteKind::Setting,
            Note::Comparison { is_on_hold, .. } if is_on_hold => NoteKind::ComparedOnHold,
            Note::Comparison { .. } => NoteKind::Comparing,
            Note::Sick { .. } => NoteKind::Sick,
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(_, sentence) => f.write_str(sentence),
            Self::Setting { key, value } => write!(f, "{key}={value}"),
            Self::Comparison {
                topic,
                index,
                numbers,
                ..
            } => write!(f, "{topic}-{index}: {numbers}"),
            Self::Sick { sick_reason, .. } => f.write_str(sick_reason.name()),
        }
    }
}

/// The kind of a note about a broker. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoteKind {
    /// The shutdown guard holds the broker back.
    Delayed = 0,
    /// The broker is active, but no recent heartbeat shows that its registered process runs.
    Absent = 1,
    /// The controller reaches none of the broker's listeners; the sentence is the last address.
    Unwatched = 3,
    /// The controller keeps replicas on a new disk of the broker from leading.
    NewDisk = 4,
    /// A value in the controller's static config. This note is about no broker.
    Setting = 5,
    /// The broker is Java's choice for partitions that wait for a comparison of their logs.
    Comparing = 6,
    /// Like [`Self::Comparing`], for partitions whose replica on the broker's new disk is kept from
    /// leading.
    ComparedOnHold = 7,
    /// The broker has no listener for the controller's queries. The sentence is the configured
    /// name, if there is one.
    NoListener = 8,
    /// The broker has refused the controller's connection or login, for this reason.
    QueryRejected = 9,
    /// The controller's login lacks a right on this topic.
    QueryDenied = 10,
    /// The controller's queries keep failing, for this reason.
    QueryFailed = 11,
    /// The broker is sick; see [`SickBroker::note`].
    Sick = 12,
    /// The controller's login lacks the right with which the broker proves its id.
    Unidentified = 13,
    /// A quota of the controller's login has kept the broker's answer from an election.
    QueryThrottled = 14,
    /// The controller has fenced the broker because its port refused.
    Crashed = 15,
    /// The controller has `allow.everyone.if.no.acl.found=true`, and the broker is no super user.
    /// The sentence is its principal.
    NoSuperUser = 16,
    /// An election waits for the broker to start or to answer.
    Awaited = 17,
    /// The broker sends heartbeats, and another process tries to register its id. The sentence is
    /// the address that this process advertises, if it has one.
    SecondProcess = 18,
    /// The broker gets no metadata, because it has some that the quorum has lost.
    Held = 19,
}

impl NoteKind {
    /// The kind with this number; `None` for a kind of a later release.
    pub fn of(number: i8) -> Option<Self> {
        let all = [
            Self::Delayed,
            Self::Absent,
            Self::Unwatched,
            Self::NewDisk,
            Self::Setting,
            Self::Comparing,
            Self::ComparedOnHold,
            Self::NoListener,
            Self::QueryRejected,
            Self::QueryDenied,
            Self::QueryFailed,
            Self::Sick,
            Self::Unidentified,
            Self::QueryThrottled,
            Self::Crashed,
            Self::NoSuperUser,
            Self::Awaited,
            Self::SecondProcess,
            Self::Held,
        ];
        all.into_iter().find(|kind| *kind as i8 == number)
    }
}

/// The verdict on a broker that sends heartbeats, but does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SickReason {
    /// The broker stalls as a follower, copies nothing and applies no metadata.
    Hung,
    /// All followers of the broker stall, although they work.
    Unreachable,
    /// The broker stalls as a follower, while others advance.
    Lagging,
    /// The broker applies no metadata.
    Outdated,
    /// The broker takes part in stalls whose pattern names no cause.
    Unknown,
}

impl SickReason {
    pub const ALL: [Self; 5] = [
        Self::Hung,
        Self::Unreachable,
        Self::Lagging,
        Self::Outdated,
        Self::Unknown,
    ];

    /// Whether the partitions that the broker leads need another leader.
    pub const fn needs_failover(self) -> bool {
        matches!(self, Self::Hung | Self::Unreachable)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Hung => "hung",
            Self::Unreachable => "unreachable",
            Self::Lagging => "lagging",
            Self::Outdated => "outdated",
            Self::Unknown => "unknown",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SickBroker {
    pub broker: NodeId,
    pub sick_reason: SickReason,
    /// The stalled followers of an unreachable broker; otherwise the leaders behind which the
    /// broker stalls.
    pub peers: Vec<NodeId>,
}

impl SickBroker {
    /// The most peers in one note, because all notes must fit into a node's local status.
    const PEERS_MAX: usize = 50;

    pub fn note(&self) -> BrokerNote {
        let peers = Vec::from_iter(self.peers.iter().take(Self::PEERS_MAX).copied());
        BrokerNote {
            broker: self.broker,
            note: Note::Sick {
                sick_reason: self.sick_reason,
                peers,
            },
        }
    }

    pub fn of_note(noted: &BrokerNote) -> Option<Self> {
        let Note::Sick { sick_reason, peers } = &noted.note else {
            return None;
        };
        Some(Self {
            broker: noted.broker,
            sick_reason: *sick_reason,
            peers: peers.clone(),
        })
    }
}

/// The result of a TCP connection that sends nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortState {
    Accepts,
    /// Every address of the host refuses.
    Refuses,
    /// Silence, an unknown name, or another error.
    Unknown,
}
