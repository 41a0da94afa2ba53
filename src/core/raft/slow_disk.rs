//! How a node behaves while its local disk is slow or hangs. kraftd adds this to KRaft.
//!
//! A write is overdue if the disk has completed nothing for a fetch timeout. A leader can still
//! commit then, if the other voters are a majority. But the quorum has one voter less, so the
//! leader resigns if they commit much faster than its disk writes. If all disks are slow, a
//! successor would be no better, and the leader stays (`Leader::slow_disk_deadline`).
//!
//! A follower cannot fetch before its records are durable, nor while a long response arrives. That
//! time does not count as silence. The follower keeps its leader, and reports in its response to
//! BeginQuorumEpoch that it replicates, which the leader counts like a fetch.
//!
//! This is safe because any leader may resign, any node may refuse a fetch, and a follower's report
//! acknowledges no record.

use super::machine::Raft;
use super::messages::{
    DescribeQuorumResponse, LeaderHint, LocalStatus, RaftError, Request, Response,
};
use super::roles::{LeaderLiveness, Role};
use super::step::Step;
use crate::types::Instant;
use crate::types::silence::STOP_EVIDENCE_MS;

/// A follower's disk counts as hung, not as slow, after this many fetch timeouts without progress.
const HUNG_DISK_FETCH_TIMEOUTS: u64 = 15;

impl Raft {
    /// For how long the disk has completed none of its open writes, if that is at least a fetch
    /// timeout.
    pub fn disk_overdue_ms(&self, now: Instant) -> Option<u64> {
        self.log.writes().overdue_ms(&self.config, now)
    }

    /// Whether the disk is too far behind for DescribeQuorum to report this leader as caught up.
    /// The limit has a maximum, so that a long fetch timeout does not hide a hung disk.
    pub(super) fn is_disk_behind(&self, now: Instant) -> bool {
        let limit_ms = self.config.fetch_timeout_ms.min(STOP_EVIDENCE_MS);
        let waiting_since = self.log.writes().waiting_since();
        waiting_since.is_some_and(|since| now.since(since) >= limit_ms)
    }

    /// Whether this node is a follower whose next fetch waits for a disk that is not hung.
    pub(super) fn is_follower_writing(&self, now: Instant) -> bool {
        let Role::Follower(follower) = &self.role else {
            return false;
        };

        let hung_ms = HUNG_DISK_FETCH_TIMEOUTS * self.config.fetch_timeout_ms;
        follower.leader_liveness == LeaderLiveness::Alive
            && !self.log.writes().is_log_durable()
            && self.disk_overdue_ms(now).is_none_or(|ms| ms < hung_ms)
    }

    /// Whether this follower still receives or writes the response to its last fetch.
    pub(super) fn is_replicating(&self, now: Instant) -> bool {
        let Role::Follower(follower) = &self.role else {
            return false;
        };

        let is_receiving = follower
            .partial_response_at
            .is_some_and(|at| now.since(at) < self.config.fetch_timeout_ms);
        is_receiving || self.is_follower_writing(now)
    }

    /// The response to a request that must not wait for an overdue write of the election state.
    /// `None` if the write is not overdue, or if the request can wait.
    pub(super) fn response_despite_slow_disk(
        &self,
        listener: &str,
        request: &Request,
        step: &Step,
    ) -> Option<Response> {
        self.disk_overdue_ms(step.now.instant)?;

        match request {
            // The replica can find the leader through another node.
            Request::Fetch(_) | Request::FetchSnapshot(_) => Some(Response::busy(request)),

            // The operator must learn of the disk. The response reveals only the durable epoch.
            Request::DescribeLocalStatus => {
                let hint = LeaderHint {
                    epoch: self.log.writes().saved()?.epoch,
                    ..LeaderHint::default()
                };
                let status = LocalStatus {
                    hint: hint.clone(),
                    ..self.local_status(listener, step.now)
                };
                Some(Response::DescribeQuorum(DescribeQuorumResponse {
                    local_status: Some(Box::new(status)),
                    ..DescribeQuorumResponse::failed(RaftError::NOT_LEADER, None, hint)
                }))
            }
            _ => None,
        }
    }
}
