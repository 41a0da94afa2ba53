//! The pause after a request that did not help.
//!
//! A controller retries soon, because the quorum may depend on it. Nothing depends on a node that
//! only observes, and the other side may log each failure with a stack trace. So its pause doubles
//! until a fetch succeeds, and is seconds long if only an operator can remove the cause.

use super::Calls;
use crate::raft::config::RaftConfig;
use crate::raft::messages::CallFault;
use crate::raft::output::PeerName;
use crate::raft::step::Step;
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

impl Calls {
    /// Sends no request to a node for a while, because its response did not help.
    pub(in crate::raft) fn back_off_after(
        &mut self,
        setback: Setback,
        peer: PeerName,
        config: &RaftConfig,
        step: &Step,
    ) {
        let mut ms = config.retry_backoff_ms;
        if config.only_observes() {
            let (first_ms, max_ms) = setback.pauses_ms();
            ms = self.next_pause(peer, first_ms.max(ms).max(1), max_ms);
        }
        self.back_off(peer, step.now.instant, ms);
    }

    /// The request got no response.
    pub(super) fn back_off_after_fault(
        &mut self,
        fault: CallFault,
        peer: PeerName,
        config: &RaftConfig,
        step: &Step,
    ) {
        let (now, first_ms) = (step.now.instant, config.retry_backoff_ms);
        match config.only_observes() {
            true => self.back_off_after(Setback::of_fault(fault), peer, config, step),
            false => self.failed(peer, now, first_ms),
        }
    }
}
