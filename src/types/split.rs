//! The mark of a voter that knows of two histories, and the operator's choice between them.

use std::fmt;
use std::str::FromStr;

use super::{Epoch, NodeId, Timestamp};

/// Two voters have logs that cannot become one without the loss of committed records. Voters that
/// find different proofs agree on the greatest mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Split {
    /// The one of `sides` whose log the operator has chosen on this node.
    pub kept: Option<NodeId>,
    /// The epoch of the proof.
    pub epoch: Epoch,
    /// The time of the proof, which names the incident.
    pub found: Timestamp,
    /// A voter of each history, ascending.
    pub sides: [NodeId; 2],
}

impl Split {
    pub fn choices(self) -> [Choice; 2] {
        let found = self.found;
        self.sides.map(|node| Choice { node, found })
    }
}

impl fmt::Display for Split {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, second] = self.sides;
        write!(
            f,
            "Voters {first} and {second} have different histories of the metadata"
        )
    }
}

/// The value of `--keep-history`. It fits one incident only, so it can stay in a pod template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Choice {
    pub node: NodeId,
    /// See [`Split::found`].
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
            let (node, found) = (NodeId(node.parse().ok()?), Timestamp(found.parse().ok()?));
            Some(Self { node, found })
        });
        choice.ok_or("use a value that `kraftd quorum` prints, such as 1@1798166400123")
    }
}
