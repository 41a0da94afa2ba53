//! The backoff after a request that has failed, or whose response was of no use.
//!
//! A controller retries soon, because the quorum may depend on it. Nothing depends on a node that
//! only observes, and the other side may log each failure with a stack trace. So an observer's
//! backoff doubles until a fetch succeeds, and lasts seconds if only an operator can remove the
//! cause.

use std::ops::RangeInclusive;

use super::Calls;
use crate::raft::config::RaftConfig;
use crate::raft::messages::CallFault;
use crate::raft::output::PeerName;
use crate::raft::step::Step;
use crate::types::ErrorCode;

/// Why this node backs off from a peer. The cause sets the length of an observer's backoff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum BackoffCause {
    /// The cause ends by itself, with an election or with the leader's next snapshot.
    Transient,
    /// The peer closed the connection: it restarts, or the two sides use different protocols.
    Closed,
    /// The request timed out, the host is unknown, or the handshake or the authentication failed.
    Unreachable,
    /// The peer denied the request, belongs to another cluster, or sent an unusable response.
    Lasting,
}

impl BackoffCause {
    pub(in crate::raft) const fn from_error_code(code: ErrorCode) -> Self {
        match code {
            ErrorCode::None
            | ErrorCode::BrokerNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::NotLeaderOrFollower => Self::Transient,
            _ => Self::Lasting,
        }
    }

    const fn from_call_fault(fault: CallFault) -> Self {
        match fault {
            CallFault::Closed => Self::Closed,
            CallFault::Silent => Self::Unreachable,
            CallFault::Unsupported | CallFault::Garbage => Self::Lasting,
        }
    }

    /// From the first to the longest backoff of a node that only observes.
    const fn observer_backoffs_ms(self) -> RangeInclusive<u64> {
        match self {
            Self::Transient => 0..=500,
            Self::Closed => 0..=5_000,
            Self::Unreachable => 1_000..=5_000,
            Self::Lasting => 2_000..=30_000,
        }
    }
}

impl Calls {
    /// Backs off from `peer`, because its response was an error, or of no use.
    pub(in crate::raft) fn back_off_after(
        &mut self,
        cause: BackoffCause,
        peer: PeerName,
        config: &RaftConfig,
        step: &Step,
    ) {
        let mut backoff_ms = config.retry_backoff_ms;
        if config.only_observes() {
            // An observer doubles its backoff after each failure, so it must start above 0.
            let range = cause.observer_backoffs_ms();
            let first_ms = backoff_ms.max(*range.start()).max(1);
            backoff_ms = self.double_observer_backoff_ms(peer, first_ms, *range.end());
        }
        self.back_off(peer, step.now.instant, backoff_ms);
    }

    /// Backs off from `peer`, because a request has got no response.
    pub(super) fn back_off_after_fault(
        &mut self,
        fault: CallFault,
        peer: PeerName,
        config: &RaftConfig,
        step: &Step,
    ) {
        if config.only_observes() {
            self.back_off_after(BackoffCause::from_call_fault(fault), peer, config, step);
        } else {
            self.back_off_exponentially(peer, step.now.instant, config.retry_backoff_ms);
        }
    }
}
