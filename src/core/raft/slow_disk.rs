//! A node whose own disk is slow, or hangs.
//!
//! A write is overdue if the disk has completed nothing for a fetch timeout. A leader can still
//! commit then, if the other voters are a majority. But the quorum has one voter less, so the
//! leader hands over if they commit much faster than its disk writes. If all disks are slow, a
//! successor would be no better, and the leader stays.
//!
//! A follower cannot fetch before its records are durable, nor while a long response arrives. That
//! time is no silence: the follower keeps its leader, and reports in its response to
//! BeginQuorumEpoch that it replicates, which the leader counts like a fetch.

use super::machine::Raft;
use super::messages::{
    DescribeQuorumResponse, LeaderHint, LocalStatus, RaftError, Request, Response,
};
use super::roles::{LeaderState, Role};
use super::step::Step;
use crate::types::silence::STOP_EVIDENCE_MS;
use crate::types::{ErrorCode, Instant};

/// After so many fetch timeouts a follower's disk counts as hung, not as slow.
const HUNG_TIMEOUTS: u64 = 15;

impl Raft {
    /// For how long the disk has completed no write, if that is too long.
    pub fn disk_overdue_ms(&self, now: Instant) -> Option<u64> {
        let ms = now.since(self.log.writes().waiting_since()?);
        (ms >= self.config.fetch_timeout_ms).then_some(ms)
    }

    /// Like [`Self::disk_overdue_ms`], but a longer fetch timeout does not hide the disk.
    pub(super) fn is_disk_behind(&self, now: Instant) -> bool {
        let limit_ms = self.config.fetch_timeout_ms.min(STOP_EVIDENCE_MS);
        (self.log.writes().waiting_since()).is_some_and(|since| now.since(since) >= limit_ms)
    }

    /// Whether this follower's next fetch waits for its disk.
    pub(super) fn is_writing_records(&self, now: Instant) -> bool {
        let hung_ms = HUNG_TIMEOUTS * self.config.fetch_timeout_ms;
        matches!(&self.role, Role::Follower(role) if role.leader_state == LeaderState::Alive)
            && !self.log.writes().is_log_durable()
            && self.disk_overdue_ms(now).is_none_or(|ms| ms < hung_ms)
    }

    /// See [`super::SimpleResponse::is_replicating`].
    pub(super) fn is_replicating(&self, now: Instant) -> bool {
        let is_recent = |at| now.since(at) < self.config.fetch_timeout_ms;
        let is_receiving = |at: Option<Instant>| at.is_some_and(is_recent);
        self.is_writing_records(now)
            || matches!(&self.role, Role::Follower(role) if is_receiving(role.received_at))
    }

    /// The response to a request that does not wait for an overdue write of the election state: a
    /// replica finds the leader elsewhere, and the operator learns of the disk.
    pub(super) fn respond_without_disk(
        &self,
        listener: &str,
        request: &Request,
        step: &Step,
    ) -> Option<Response> {
        self.disk_overdue_ms(step.now.instant)?;
        match request {
            Request::Fetch(_) | Request::FetchSnapshot(_) => Some(Response::busy(request)),
            Request::DescribeLocalStatus => {
                let hint = LeaderHint {
                    epoch: self.log.writes().saved()?.epoch,
                    ..LeaderHint::default()
                };
                let own = LocalStatus {
                    hint: hint.clone(),
                    ..self.own_view(listener, step)
                };
                let error = RaftError::Partition(ErrorCode::NotLeaderOrFollower);
                Some(Response::DescribeQuorum(DescribeQuorumResponse {
                    local_status: Some(Box::new(own)),
                    ..DescribeQuorumResponse::failed(error, None, hint)
                }))
            }
            _ => None,
        }
    }
}
