//! The state of a voter that avoids leading; `avoid.rs` has the rules.

use std::collections::BTreeSet;

use crate::types::{Instant, NodeId};

#[derive(Debug, Default)]
pub(in crate::raft) struct Avoidance {
    pub(in crate::raft) is_on: bool,
    /// The wait for another leader; `None` after a commit.
    pub(super) hold: Option<Hold>,
    /// The voters that have asked for a vote with a shorter log since the last commit.
    pub(super) behind: BTreeSet<NodeId>,
    /// Handovers since the last commit of another leader.
    pub(super) handovers: u32,
    pub(super) next_handover: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    Until(Instant),
    Over,
}

impl Avoidance {
    pub(in crate::raft) fn deadline(&self) -> Instant {
        match self.hold {
            Some(Hold::Until(end)) => end,
            Some(Hold::Over) | None => Instant::NEVER,
        }
    }

    pub(in crate::raft) fn wants_handover(&self, now: Instant) -> bool {
        self.is_on && now >= self.next_handover
    }

    pub(super) fn check_timer(&mut self, now: Instant) {
        if self.deadline() <= now {
            self.hold = Some(Hold::Over);
        }
    }

    pub(super) fn note_shorter_log(&mut self, voter: NodeId) {
        self.behind.insert(voter);
    }

    pub(in crate::raft) fn committed(&mut self, is_leader: bool) {
        self.hold = None;
        self.behind.clear();
        if !is_leader {
            (self.handovers, self.next_handover) = (0, Instant(0));
        }
    }
}
