//! Writes that are not durable yet.

use std::collections::VecDeque;

use crate::raft::output::QuorumState;
use crate::types::{Instant, Offset, Token};

#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct Writes {
    last_token: u64,
    /// The election state on disk.
    saved: Option<QuorumState>,
    /// The election state that is being written. Whatever could change it again waits.
    saving: Option<(Token, QuorumState, Instant)>,
    /// Appends, each with the log end after it and its time.
    appends: VecDeque<(Token, Offset, Instant)>,
    /// Truncations and moves of the log start.
    cuts: VecDeque<Token>,
    /// The last completion, or the start of a write on an idle disk.
    progressed_at: Instant,
    /// How long the disk needed for its last write.
    last_ms: u64,
}

/// A write that became durable.
pub(in crate::raft) enum Completed {
    /// It began at this time.
    QuorumState(Instant),
    /// The log is durable up to this end, exclusive.
    Append(Offset),
    Cut,
    /// The token does not belong to the oldest write of its kind.
    Unexpected,
}

impl Writes {
    pub(super) fn new(saved: Option<QuorumState>) -> Self {
        Self {
            saved,
            ..Self::default()
        }
    }

    pub(in crate::raft) const fn saved(&self) -> Option<&QuorumState> {
        self.saved.as_ref()
    }

    pub(in crate::raft) const fn last_ms(&self) -> u64 {
        self.last_ms
    }

    fn token(&mut self, now: Instant) -> Token {
        self.progressed_at = self.waiting_since().unwrap_or(now);
        self.last_token += 1;
        Token(self.last_token)
    }

    pub(super) fn save(&mut self, state: QuorumState, now: Instant) -> Token {
        let token = self.token(now);
        self.saving = Some((token, state, now));
        token
    }

    pub(super) fn append(&mut self, end: Offset, now: Instant) -> Token {
        let token = self.token(now);
        self.appends.push_back((token, end, now));
        token
    }

    pub(super) fn cut(&mut self, now: Instant) -> Token {
        let token = self.token(now);
        self.cuts.push_back(token);
        token
    }

    /// The log now ends at `end`, or restarts there: open appends reach no further.
    pub(super) fn truncate(&mut self, end: Offset) {
        for (_, append_end, _) in &mut self.appends {
            *append_end = (*append_end).min(end);
        }
    }

    pub(super) fn complete(&mut self, token: Token, now: Instant) -> Completed {
        self.last_ms = now.since(self.progressed_at);
        self.progressed_at = now;
        if let Some((_, state, began)) = self.saving.take_if(|it| it.0 == token) {
            self.saved = Some(state);
            Completed::QuorumState(began)
        } else if let Some((_, end, _)) = self.appends.pop_front_if(|it| it.0 == token) {
            Completed::Append(end)
        } else if self.cuts.pop_front_if(|cut| *cut == token).is_some() {
            Completed::Cut
        } else {
            Completed::Unexpected
        }
    }

    /// Since when the disk has completed none of the open writes.
    pub(in crate::raft) fn waiting_since(&self) -> Option<Instant> {
        (self.is_saving() || !self.is_log_durable()).then_some(self.progressed_at)
    }

    /// The time of the open append that contains the record before `end`.
    pub(in crate::raft) fn appended_at(&self, end: Offset) -> Option<Instant> {
        let at = self.appends.partition_point(|it| it.1 < end);
        self.appends.get(at).map(|it| it.2)
    }

    pub(in crate::raft) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    pub(super) fn has_cuts(&self) -> bool {
        !self.cuts.is_empty()
    }

    /// Whether the log on disk is complete.
    pub(in crate::raft) fn is_log_durable(&self) -> bool {
        self.appends.is_empty() && self.cuts.is_empty()
    }
}
