//! The stored proof that two voters have conflicting metadata logs, and the operator's choice
//! between them.

use std::fmt;
use std::str::FromStr;

use super::{Epoch, NodeId, Timestamp, Uuid};

/// Two voters have logs that cannot become one without the loss of committed records. Voters that
/// find different proofs agree on the greatest value, so the order of the fields matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryConflict {
    /// The one of `sides` whose log the operator has chosen on this node.
    pub kept: Option<NodeId>,
    pub halt_scope: HaltScope,
    /// The epoch of the proof.
    pub epoch: Epoch,
    /// The time of the proof, which names the incident.
    pub found: Timestamp,
    /// A voter of each history, ascending.
    pub sides: [NodeId; 2],
}

/// Which voters halt because of a conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HaltScope {
    /// The voter with the proof has stopped, and does not know the leader's brokers yet.
    Undecided,
    /// Only that voter stops.
    Voter,
    /// All voters stop until the operator chooses.
    Quorum,
}

/// One process of a broker. The incarnation is nil if the log has replicas of an unknown broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Registration {
    pub broker: NodeId,
    pub incarnation: Uuid,
}

/// A broker of the history that leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    pub registration: Registration,
    /// The active controller has had a heartbeat. An older history has other incarnations too.
    pub is_heard: bool,
}

impl HaltScope {
    /// Decides which voters halt. A broker sets its unknown partitions aside when it starts. So the
    /// stop of the quorum saves nothing once all `holders` of replicas in the stopped history have
    /// started in the other one.
    pub fn decide(holders: &[Registration], members: Option<&[Member]>) -> Self {
        let of_holder = |holder: &Registration| {
            let Some(members) = members else {
                return Self::Undecided;
            };
            let is_successor = |member: &&Member| {
                member.registration.broker == holder.broker && member.registration != *holder
            };
            match members.iter().find(is_successor) {
                Some(member) if member.is_heard => Self::Voter,
                Some(_) => Self::Undecided,
                None => Self::Quorum,
            }
        };
        let all = Vec::from_iter(holders.iter().map(of_holder));
        let mut reaches = [Self::Quorum, Self::Undecided].into_iter();
        reaches
            .find(|reach| all.contains(reach))
            .unwrap_or(Self::Voter)
    }
}

impl HistoryConflict {
    /// Whether the operator has not yet chosen a history on the node that has stored this conflict.
    pub const fn is_unresolved(self) -> bool {
        self.kept.is_none()
    }

    /// Whether `node`, in `epoch`, can only have the history that the operator has chosen: it is
    /// the chosen voter, or the epoch has jumped in the recovery after the choice.
    pub fn is_chosen(self, node: NodeId, epoch: Epoch) -> bool {
        self.kept == Some(node) || epoch >= self.epoch.least_jump()
    }

    /// Whether all voters wait for the operator.
    pub fn awaits_choice(self) -> bool {
        self.kept.is_none() && self.halt_scope == HaltScope::Quorum
    }

    pub fn choices(self) -> [Choice; 2] {
        let found = self.found;
        self.sides.map(|node| Choice { node, found })
    }
}

impl fmt::Display for HistoryConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, second] = self.sides;
        write!(
            f,
            "Voters {first} and {second} have conflicting metadata logs"
        )
    }
}

/// The value of `--keep-history`. It fits one incident only, so it can stay in a pod template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Choice {
    pub node: NodeId,
    /// The time that names the incident; see [`HistoryConflict::found`].
    pub found: Timestamp,
}

impl Choice {
    /// The environment variable that replaces the option.
    pub const VARIABLE: &str = "KRAFTD_KEEP_HISTORY";
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.node, self.found.0)
    }
}

impl FromStr for Choice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let choice = text.split_once('@').and_then(|(node, found)| {
            let node = NodeId(node.parse().ok()?);
            let found = Timestamp(found.parse().ok()?);
            Some(Self { node, found })
        });
        choice.ok_or("use a value that `kraftd quorum` prints, such as 1@1798166400123")
    }
}
