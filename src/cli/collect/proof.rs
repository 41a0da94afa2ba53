//! Proves that nodes are running, from reports that the quorum's leader has sent since the command
//! asked its question.

use std::time::{Duration, Instant};

use kraftd_common::Failure;
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::stop::LivenessProof;

/// The interval between two DescribeQuorum requests of a liveness proof.
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(80);
/// How long a liveness proof may take, such as while the leader changes.
const PROOF_TIMEOUT_MS: u64 = 10_000;

/// Repeats DescribeQuorum until the leader's responses prove which nodes are running.
pub(super) struct Reports {
    start: Instant,
    /// The liveness proof so far; `None` if the command needs none.
    proof: Option<LivenessProof>,
}

impl Reports {
    pub(super) fn new(needs_proof: bool) -> Self {
        Self {
            start: now(),
            proof: needs_proof.then(LivenessProof::default),
        }
    }

    /// Queries the next report. Also returns whether the proof has ended.
    fn next(
        &mut self,
        query: impl FnOnce() -> Result<ClusterFacts, Failure>,
    ) -> Result<(ClusterFacts, bool), Failure> {
        let elapsed_ms = || u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        let requested_ms = elapsed_ms();
        let mut facts = query()?;
        let times = requested_ms..=elapsed_ms();

        let is_proven = (self.proof.as_mut())
            .is_none_or(|proof| proof.mark_unproven_nodes(&mut facts.quorum, times));
        Ok((facts, is_proven || requested_ms > PROOF_TIMEOUT_MS))
    }

    /// Queries reports until the liveness proof is complete or has timed out, and returns the last
    /// one. Callers do this before they read the metadata.
    pub(super) fn before(
        &mut self,
        mut query: impl FnMut() -> Result<ClusterFacts, Failure>,
    ) -> Result<ClusterFacts, Failure> {
        loop {
            if let (facts, true) = self.next(&mut query)? {
                return Ok(facts);
            }
            sleep(REPORT_POLL_INTERVAL);
        }
    }

    /// Queries one more report after the metadata was read, because a node may have died meanwhile.
    /// If no proof is needed, returns `before` instead.
    pub(super) fn after(
        &mut self,
        before: ClusterFacts,
        query: impl FnOnce() -> Result<ClusterFacts, Failure>,
    ) -> Result<ClusterFacts, Failure> {
        match self.proof {
            Some(_) => self.next(query).map(|(facts, _)| facts),
            None => Ok(before),
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the command line is at the edge")]
pub(in crate::cli) fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "the command line is at the edge")]
pub(in crate::cli) fn sleep(time: Duration) {
    std::thread::sleep(time);
}
