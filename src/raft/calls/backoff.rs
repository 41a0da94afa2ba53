//! The pause after a request that did not help.
//!
//! A controller retries soon, because the quorum may depend on it. Nothing depends on a node that
//! only observes, and the other side may log each failure with a stack trace. So its pause doubles
//! until a fetch succeeds, and is seconds long if only an operator can remove the cause.

use crate::raft::machine::{Raft, Step};
use crate::raft::messages::CallFault;
use crate::raft::output::PeerName;
use crate::types::ErrorCode;

/// Why a request did not help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Setback {
    /// An election, or the leader's next snapshot, ends it.
    Transient,
    /// The other process restarts, or the two sides use different protocols.
    Closed,
    /// A timeout, an unknown host, or a failed handshake or login.
    Unreachable,
    /// A denial, another cluster, or an unusable response.
    Lasting,
}

impl Setback {
    pub(in crate::raft) const fn of_error(code: ErrorCode) -> Self {
        match code {
            ErrorCode::None
            | ErrorCode::BrokerNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::NotLeaderOrFollower => Self::Transient,
            _ => Self::Lasting,
        }
    }

    pub(super) const fn of_fault(fault: CallFault) -> Self {
        match fault {
            CallFault::Closed => Self::Closed,
            CallFault::Silent => Self::Unreachable,
            CallFault::Unsupported | CallFault::Garbage => Self::Lasting,
        }
    }

    /// The first and the longest pause of an observer.
    const fn pauses_ms(self) -> (u64, u64) {
        match self {
            Self::Transient => (0, 500),
            Self::Closed => (0, 5_000),
            Self::Unreachable => (1_000, 5_000),
            Self::Lasting => (2_000, 30_000),
        }
    }
}

impl Raft {
    /// Whether this node has no listener, so that it can never become a voter.
    pub(in crate::raft) const fn only_observes(&self) -> bool {
        self.config.endpoints.is_empty()
    }

    /// Sends no request to a node for a while, because its response did not help.
    pub(in crate::raft) fn back_off(&mut self, peer: PeerName, step: &Step) {
        self.back_off_after(Setback::Transient, peer, step);
    }

    pub(in crate::raft) fn back_off_after(
        &mut self,
        setback: Setback,
        peer: PeerName,
        step: &Step,
    ) {
        let mut ms = self.config.retry_backoff_ms;
        if self.only_observes() {
            let (first_ms, max_ms) = setback.pauses_ms();
            ms = self.calls.next_pause(peer, first_ms.max(ms).max(1), max_ms);
        }
        self.calls.back_off(peer, step.now.instant, ms);
    }

    /// The request got no response.
    pub(super) fn back_off_after_fault(&mut self, fault: CallFault, peer: PeerName, step: &Step) {
        let (now, first_ms) = (step.now.instant, self.config.retry_backoff_ms);
        match self.only_observes() {
            true => self.back_off_after(Setback::of_fault(fault), peer, step),
            false => self.calls.failed(peer, now, first_ms),
        }
    }
}
