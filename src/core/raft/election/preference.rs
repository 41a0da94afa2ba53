//! The state of a voter that prefers to lead; `prefer.rs` has the rules.

use crate::types::{Epoch, Instant, NodeId};

#[derive(Debug, Default)]
pub(in crate::raft) struct Preference {
    pub(in crate::raft) is_on: bool,
    /// The state machine has caught up with the quorum.
    pub(in crate::raft) is_ready: bool,
    /// Since when each response of this epoch's leader has found this node fit to take over.
    pub(super) fit_since: Option<(Epoch, Instant)>,
    pub(super) attempt: Option<Attempt>,
    /// Attempts since the last lasting leadership.
    pub(super) tries: u32,
    pub(super) not_before: Instant,
    pub(super) leads_since: Option<Instant>,
    /// How long this node has led each time before this start, as far as its log shows.
    pub(in crate::raft) past_terms_ms: Vec<u64>,
}

/// An attempt to replace the leader of `epoch`.
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) epoch: Epoch,
    pub(super) stage: Stage,
    /// The end of the stage.
    pub(super) deadline: Instant,
    /// The followers that have answered the poll of the stage as hoped.
    pub(super) supporters: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Finds out whether enough followers could vote.
    Polling,
    /// Fetches without its id, until the leader misses it and connects.
    Hiding,
    /// Moves those followers to the next epoch.
    Detaching,
    /// Fetches what they can have.
    LastFetch,
}

impl Preference {
    pub(in crate::raft) fn deadline(&self) -> Instant {
        let attempt = self.attempt.as_ref();
        attempt.map_or(Instant::NEVER, |it| it.deadline)
    }

    pub(in crate::raft) fn is_hiding(&self) -> bool {
        self.attempt.iter().any(|it| it.stage == Stage::Hiding)
    }

    /// Whether the next stage waits for the response to a fetch.
    pub(in crate::raft) fn is_urgent(&self) -> bool {
        self.attempt.is_some() && !self.is_hiding()
    }
}
