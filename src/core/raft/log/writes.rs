//! The writes that the core has emitted, and that the driver has not completed yet.

use std::collections::VecDeque;

use crate::raft::config::RaftConfig;
use crate::raft::output::QuorumState;
use crate::types::{Instant, Offset, Token};

/// The writes of the log and of the election state that are not durable yet.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct OpenWrites {
    /// The sequence number of the newest write. The driver reports it back when the write
    /// completes.
    last_token: u64,
    /// The election state that is on disk.
    saved: Option<QuorumState>,
    /// The write of the election state that is in progress. There is at most one.
    saving: Option<StateWrite>,
    /// The appends in progress, the oldest first.
    appends: VecDeque<AppendWrite>,
    /// The truncations, restarts and moves of the log start that are in progress, the oldest first.
    deletions: VecDeque<Token>,
    /// When the disk last completed a write, or got one while it was idle.
    progressed_at: Instant,
    /// How long the disk needed for the last write that it has completed.
    last_write_ms: u64,
}

/// A write of the election state that is in progress.
#[derive(Clone, Debug)]
struct StateWrite {
    token: Token,
    state: QuorumState,
    started_at: Instant,
}

/// An append that is in progress.
#[derive(Clone, Copy, Debug)]
struct AppendWrite {
    token: Token,
    /// The log end after this append.
    end: Offset,
    started_at: Instant,
}

/// The kind of write that has become durable.
pub(in crate::raft) enum CompletedWrite {
    QuorumState {
        started_at: Instant,
    },
    /// The records below `end` are durable.
    Append {
        end: Offset,
    },
    /// A truncation, a restart of the log, or a move of its start.
    Deletion,
    /// The token does not belong to the oldest write of any kind, which is a bug of the driver.
    Unexpected,
}

impl OpenWrites {
    /// `saved` is the election state on disk; with `None`, the first step writes it.
    pub(super) fn new(saved: Option<QuorumState>) -> Self {
        Self {
            saved,
            ..Self::default()
        }
    }

    /// The election state that is on disk.
    pub(in crate::raft) const fn saved(&self) -> Option<&QuorumState> {
        self.saved.as_ref()
    }

    /// How long the disk needed for the last write that it has completed.
    pub(in crate::raft) const fn last_write_ms(&self) -> u64 {
        self.last_write_ms
    }

    /// Returns the token for a new write. If the disk was idle, its waiting time starts now.
    fn allocate_token(&mut self, now: Instant) -> Token {
        self.progressed_at = self.waiting_since().unwrap_or(now);
        self.last_token += 1;
        Token(self.last_token)
    }

    pub(super) fn begin_state_write(&mut self, state: QuorumState, now: Instant) -> Token {
        let token = self.allocate_token(now);
        self.saving = Some(StateWrite {
            token,
            state,
            started_at: now,
        });
        token
    }

    /// Registers an append after which the log ends at `end`.
    pub(super) fn begin_append(&mut self, end: Offset, now: Instant) -> Token {
        let token = self.allocate_token(now);
        self.appends.push_back(AppendWrite {
            token,
            end,
            started_at: now,
        });
        token
    }

    pub(super) fn begin_deletion(&mut self, now: Instant) -> Token {
        let token = self.allocate_token(now);
        self.deletions.push_back(token);
        token
    }

    /// The log now ends at `end`, or restarts there. So the completion of an open append must not
    /// make any later offset count as durable.
    pub(super) fn truncate(&mut self, end: Offset) {
        for append in &mut self.appends {
            append.end = append.end.min(end);
        }
    }

    /// Removes the write with this token, which the driver has completed.
    pub(super) fn complete(&mut self, token: Token, now: Instant) -> CompletedWrite {
        self.last_write_ms = now.since(self.progressed_at);
        self.progressed_at = now;

        if let Some(write) = self.saving.take_if(|write| write.token == token) {
            self.saved = Some(write.state);
            CompletedWrite::QuorumState {
                started_at: write.started_at,
            }
        } else if let Some(append) = self.appends.pop_front_if(|append| append.token == token) {
            CompletedWrite::Append { end: append.end }
        } else if self.deletions.pop_front_if(|open| *open == token).is_some() {
            CompletedWrite::Deletion
        } else {
            CompletedWrite::Unexpected
        }
    }

    /// Since when the disk has completed none of the open writes; `None` if there are none.
    pub(in crate::raft) fn waiting_since(&self) -> Option<Instant> {
        (self.is_saving() || !self.is_log_durable()).then_some(self.progressed_at)
    }

    /// For how long the disk has completed none of the open writes, if that is at least a fetch
    /// timeout.
    pub(in crate::raft) fn overdue_ms(&self, config: &RaftConfig, now: Instant) -> Option<u64> {
        let waited_ms = now.since(self.waiting_since()?);
        (waited_ms >= config.fetch_timeout_ms).then_some(waited_ms)
    }

    /// When the open append started that contains the last record below `end`.
    pub(in crate::raft) fn appended_at(&self, end: Offset) -> Option<Instant> {
        let index = self.appends.partition_point(|append| append.end < end);
        self.appends.get(index).map(|append| append.started_at)
    }

    /// Whether a write of the election state is in progress.
    pub(in crate::raft) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    pub(super) fn has_open_deletion(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// Whether no append and no deletion is in progress.
    pub(in crate::raft) fn is_log_durable(&self) -> bool {
        self.appends.is_empty() && self.deletions.is_empty()
    }
}
