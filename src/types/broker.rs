//! What is known of a broker outside of the metadata log.

use super::ids::NodeId;

/// A fact that only the active controller has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerNote {
    pub broker: NodeId,
    pub kind: NoteKind,
    /// Empty if the kind needs none.
    pub sentence: String,
}

/// The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoteKind {
    /// The shutdown guard holds the broker back.
    Delayed = 0,
    /// The broker is active, but no recent heartbeat shows that its registered process runs.
    Absent = 1,
    /// The controller keeps refusing its registration. Only kraftd 0.2.0 sends this kind.
    Refused = 2,
    /// The controller reaches none of its listeners; the sentence is the last address.
    Unwatched = 3,
    /// The controller keeps replicas on a new disk of the broker from leading.
    NewDisk = 4,
    /// Of no broker: `KEY=VALUE` in the file of the controller.
    Setting = 5,
    /// The broker is Java's choice for partitions that wait for a comparison of their logs. The
    /// sentence has the numbers of one partition.
    Comparing = 6,
    /// The same for partitions whose replica on the broker's new disk is kept from leading.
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
    /// See [`Diagnosis::note`].
    Sick = 12,
    /// The controller's login lacks the right with which the broker proves its id.
    Unidentified = 13,
    /// A quota of the controller's login has kept the broker's answer from an election.
    QueryThrottled = 14,
}

impl NoteKind {
    /// `None` for a kind of a later release.
    pub fn of(number: i8) -> Option<Self> {
        let all = [
            Self::Delayed,
            Self::Absent,
            Self::Refused,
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
        ];
        all.into_iter().find(|it| *it as i8 == number)
    }
}

/// The verdict on a broker that sends heartbeats, but does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Illness {
    /// The broker stalls as a follower, copies nothing and applies no metadata.
    Hung,
    /// All its followers stall, although they work.
    Unreachable,
    /// The broker stalls as a follower, while others advance.
    Lagging,
    /// The broker applies no metadata.
    Outdated,
    /// The broker takes part in stalls whose pattern names no cause.
    Unknown,
}

impl Illness {
    pub const ALL: [Self; 5] = [
        Self::Hung,
        Self::Unreachable,
        Self::Lagging,
        Self::Outdated,
        Self::Unknown,
    ];

    /// Whether the partitions that the broker leads need another leader.
    pub const fn is_grave(self) -> bool {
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
pub struct Diagnosis {
    pub broker: NodeId,
    pub illness: Illness,
    /// The stalled followers of an unreachable broker; otherwise the leaders behind which the
    /// broker stalls.
    pub peers: Vec<NodeId>,
}

impl Diagnosis {
    /// All notes must fit into a node's own view.
    const PEERS_MAX: usize = 50;

    /// The sentence has the illness and the peers, as in `hung 2 3`.
    pub fn note(&self) -> BrokerNote {
        let peers = self
            .peers
            .iter()
            .take(Self::PEERS_MAX)
            .map(NodeId::to_string);
        let words = [self.illness.name().to_owned()].into_iter().chain(peers);
        BrokerNote {
            broker: self.broker,
            kind: NoteKind::Sick,
            sentence: Vec::from_iter(words).join(" "),
        }
    }

    /// An illness of a later release is unknown.
    pub fn of_note(note: &BrokerNote) -> Option<Self> {
        let mut words = note.sentence.split(' ');
        let name = words.next().filter(|_| note.kind == NoteKind::Sick)?;
        let illness = Illness::ALL.into_iter().find(|it| it.name() == name);
        Some(Self {
            broker: note.broker,
            illness: illness.unwrap_or(Illness::Unknown),
            peers: words.map_while(|it| it.parse().ok().map(NodeId)).collect(),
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
