//! Proves that a node was still alive after `can-stop` was called.
//!
//! A node that has just died still looks alive to the quorum's leader. The leader even updates the
//! node's last fetch time when it answers a fetch that was waiting for new records. But a dead node
//! cannot fetch past a record that was written after its death, so such a fetch is the proof.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use crate::facts::quorum::QuorumView;

/// How long to wait for the nodes to prove that they are alive. A running replica fetches every 500
/// ms, but a restarted JVM needs about this long for its first fetch.
const PROOF_TIMEOUT_MS: u64 = 1_800;
/// The longest time that a fetch can wait at the leader for new records. If the log does not grow,
/// only a fetch time this long after the leader's first report proves that a node is alive.
const WAITING_FETCH_MAX_MS: u64 = 1_200;

/// Finds out which nodes are alive. It compares each report of the quorum's leader with the first
/// report after `can-stop` was called.
///
/// The caller must read the metadata for its answer after this proof, because a broker that fetches
/// again may have restarted and registered again.
#[derive(Clone, Debug, Default)]
pub struct LivenessProof {
    /// The nodes that looked alive in the first report. The check waits only for these nodes to
    /// prove that they are alive.
    awaited_nodes: BTreeSet<NodeId>,
    baseline: Option<Baseline>,
}

/// The first report of the current leader, with which its later reports are compared.
#[derive(Clone, Copy, Debug)]
struct Baseline {
    leader: NodeId,
    /// The highest log end offset of any replica in the report.
    log_end: i64,
    /// The latest time at which the leader can have made the report, in milliseconds since
    /// `can-stop` was called.
    report_time_ms: u64,
}

impl LivenessProof {
    /// Sets [`QuorumView::unproven_nodes`] in `report` to the nodes that have not proven to be
    /// alive. The leader made the report at some time within `report_time_ms`, counted from the
    /// call of `can-stop`. Returns whether the caller can stop asking for reports.
    pub fn mark_unproven_nodes(
        &mut self,
        report: &mut QuorumView,
        report_time_ms: RangeInclusive<u64>,
    ) -> bool {
        let nodes = report.voter_ids().chain(report.log_ends.keys().copied());
        let nodes = BTreeSet::from_iter(nodes);
        let log_end_of = |id: NodeId| report.last_fetch(id).map(|(log_end, _)| log_end);
        let leader_and_end = report.leader.and_then(|id| Some((id, log_end_of(id)?)));
        let Some((leader, leader_log_end)) = leader_and_end else {
            report.unproven_nodes = nodes;
            return true;
        };

        // The baseline takes the highest log end of any replica: the leader's own log end covers
        // only fsynced records, so a follower can be ahead. A new leader gets a new baseline.
        let highest_log_end = nodes.iter().filter_map(|id| log_end_of(*id)).max();
        let new_baseline = Baseline {
            leader,
            log_end: highest_log_end.unwrap_or(leader_log_end),
            report_time_ms: *report_time_ms.end(),
        };
        let existing_baseline = self.baseline.filter(|baseline| baseline.leader == leader);
        let baseline = existing_baseline.unwrap_or(new_baseline);
        self.baseline = Some(baseline);

        let is_first_report = baseline.report_time_ms == new_baseline.report_time_ms;
        if is_first_report {
            let looks_alive = |id: &&NodeId| {
                let last_fetch = report.last_fetch(**id);
                last_fetch.is_some_and(|(_, age_ms)| age_ms <= STOP_EVIDENCE_MS)
            };
            self.awaited_nodes = nodes.iter().filter(looks_alive).copied().collect();
        }

        // A node is proven alive if it has fetched a record that is newer than the baseline. If the
        // log has no such record, the node's last fetch must be well after the baseline.
        let waited_ms = report_time_ms
            .start()
            .saturating_sub(baseline.report_time_ms);
        let has_log_grown = leader_log_end > baseline.log_end;
        let is_proven = |id: &NodeId| {
            let Some((log_end, fetch_age_ms)) = report.last_fetch(*id) else {
                return false;
            };
            if has_log_grown {
                log_end > baseline.log_end
            } else {
                waited_ms > fetch_age_ms.saturating_add(WAITING_FETCH_MAX_MS)
            }
        };

        // Also keep waiting for a broker that has fetched, but whose heartbeat is still missing.
        let is_pending = |id: &NodeId| !is_proven(id) || report.has_note(*id, NoteKind::Absent);
        let is_wait_over =
            waited_ms > PROOF_TIMEOUT_MS || !self.awaited_nodes.iter().any(is_pending);
        let unproven_nodes = nodes.iter().filter(|id| !is_proven(id));
        report.unproven_nodes = unproven_nodes.copied().collect();
        is_wait_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::quorum::MetadataReplica;

    /// The first replica leads; each has an offset and the age of its fetch.
    fn report(leader: i32, replicas: &[(i64, u64)]) -> QuorumView {
        let mut all = (leader..)
            .zip(replicas)
            .map(|(id, (end, ms))| MetadataReplica {
                log_end: Some(*end),
                fetch_age_ms: Some(*ms),
                ..MetadataReplica::unknown(NodeId(id))
            });
        QuorumView::new(Some(NodeId(leader)), Vec::from_iter(all.next()), all)
    }

    fn judge(proof: &mut LivenessProof, ms: u64, mut report: QuorumView) -> (bool, Vec<i32>) {
        let has_ended = proof.mark_unproven_nodes(&mut report, ms..=ms);
        (
            has_ended,
            report.unproven_nodes.iter().map(|it| it.0).collect(),
        )
    }

    #[test]
    fn only_a_fetch_after_a_later_record_counts() {
        let proof = &mut LivenessProof::default();
        assert_eq!(
            judge(proof, 0, report(1, &[(9, 0); 3])),
            (false, vec![1, 2, 3])
        );
        // The record has completed the waiting fetch of the dead broker 3.
        let stamped = || report(1, &[(10, 0), (10, 0), (9, 0)]);
        assert_eq!(judge(proof, 400, stamped()), (false, vec![3]));
        assert_eq!(judge(&mut proof.clone(), 1_900, stamped()), (true, vec![3]));
        // Offsets of another leader prove nothing.
        assert!(!judge(&mut proof.clone(), 500, report(0, &[(12, 0); 4])).0);
        assert_eq!(judge(proof, 500, report(1, &[(10, 0); 3])), (true, vec![]));
    }

    #[test]
    fn idle_log_needs_a_fetch_that_began_later() {
        let proof = &mut LivenessProof::default();
        judge(proof, 100, report(1, &[(9, 0); 3]));
        let idle = report(1, &[(9, 0), (9, 300), (9, 1_200)]);
        assert_eq!(judge(proof, 1_800, idle), (false, vec![3]));
    }
}
