//! Writes that are not durable yet.

use std::collections::VecDeque;

use crate::raft::output::QuorumState;
use crate::types::{Offset, Token};

#[derive(Debug, Default)]
pub(in crate::raft) struct Writes {
    last_token: u64,
    /// The election state on disk.
    pub(in crate::raft) saved: Option<QuorumState>,
    /// The election state that is being written. Whatever could change it again waits.
    saving: Option<(Token, QuorumState)>,
    /// Appends, each with the log end after it.
    appends: VecDeque<(Token, Offset)>,
    /// Truncations and moves of the log start.
    cuts: VecDeque<Token>,
}

/// A write that became durable.
pub(in crate::raft) enum Completed {
    QuorumState,
    /// The log is durable up to this end, exclusive.
    Append(Offset),
    Cut,
    /// The token does not belong to the oldest write of its kind.
    Unexpected,
}

impl Writes {
    fn token(&mut self) -> Token {
        self.last_token += 1;
        Token(self.last_token)
    }

    pub(in crate::raft) fn save(&mut self, state: QuorumState) -> Token {
        let token = self.token();
        self.saving = Some((token, state));
        token
    }

    pub(in crate::raft) fn append(&mut self, end: Offset) -> Token {
        let token = self.token();
        self.appends.push_back((token, end));
        token
    }

    pub(in crate::raft) fn cut(&mut self) -> Token {
        let token = self.token();
        self.cuts.push_back(token);
        token
    }

    /// The log now ends at `end`, or restarts there: open appends reach no further.
    pub(in crate::raft) fn truncate(&mut self, end: Offset) {
        for (_, append_end) in &mut self.appends {
            *append_end = (*append_end).min(end);
        }
    }

    pub(in crate::raft) fn complete(&mut self, token: Token) -> Completed {
        if let Some((_, state)) = self.saving.take_if(|(saving, _)| *saving == token) {
            self.saved = Some(state);
            Completed::QuorumState
        } else if let Some((_, end)) = self.appends.pop_front_if(|(append, _)| *append == token) {
            Completed::Append(end)
        } else if self.cuts.pop_front_if(|cut| *cut == token).is_some() {
            Completed::Cut
        } else {
            Completed::Unexpected
        }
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
