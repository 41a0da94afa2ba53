//! The proof that a node was alive after the question of `can-stop` was asked.
//!
//! A node that has just died still looks alive to the quorum's leader, which even updates its fetch
//! time when its waiting fetch ends. But a dead node cannot fetch from the end of a record that was
//! written after its death.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use crate::facts::quorum::QuorumView;

/// How long to wait for the proof. A running replica fetches every 500 ms, but a restarted JVM
/// needs about this long for its first fetch.
const PROOF_TIMEOUT_MS: u64 = 1_800;
/// If the log does not grow, a fetch is a proof only if it is this much later than the first
/// report. By then, every fetch that was already waiting at the leader has ended.
const WAITING_FETCH_MAX_MS: u64 = 1_200;

/// Finds out which nodes are alive, by comparing each report of the quorum's leader with the first
/// one after the question.
///
/// The caller must read the metadata for its answer after this proof, because a broker that fetches
/// again may have restarted and registered again.
#[derive(Clone, Debug, Default)]
pub struct LivenessProof {
    /// The nodes that looked alive in the first report. Only their proof is worth waiting for.
    awaited: BTreeSet<NodeId>,
    baseline: Option<Baseline>,
}

/// The first report of the current leader, with which its later reports are compared.
#[derive(Clone, Copy, Debug)]
struct Baseline {
    leader: NodeId,
    /// The highest log end offset of any replica in the report.
    log_end: i64,
    /// The latest time at which the leader can have made the report, counted from the question.
    at_ms: u64,
}

impl LivenessProof {
    /// Sets [`QuorumView::unproven`] in `report` to the nodes without a proof. The leader made the
    /// report at some time within `times`, in milliseconds after the question. Returns whether the
    /// caller can stop asking for reports.
    pub fn mark_unproven_nodes(
        &mut self,
        report: &mut QuorumView,
        times: RangeInclusive<u64>,
    ) -> bool {
        let nodes = report.voter_ids().chain(report.log_ends.keys().copied());
        let nodes = BTreeSet::from_iter(nodes);
        let log_end_of = |id: NodeId| report.last_fetch(id).map(|(log_end, _)| log_end);
        let leader_and_end = report.leader.and_then(|id| Some((id, log_end_of(id)?)));
        let Some((leader, leader_end)) = leader_and_end else {
            report.unproven = nodes;
            return true;
        };

        // For itself, a leader reports only the records that it has fsynced, so a replica can be
        // ahead of it. A new leader starts a new comparison.
        let highest_end = nodes.iter().filter_map(|id| log_end_of(*id)).max();
        let current = Baseline {
            leader,
            log_end: highest_end.unwrap_or(leader_end),
            at_ms: *times.end(),
        };
        let previous = self.baseline.filter(|baseline| baseline.leader == leader);
        let baseline = previous.unwrap_or(current);
        self.baseline = Some(baseline);

        let is_first_report = baseline.at_ms == current.at_ms;
        if is_first_report {
            let looks_alive = |id: &&NodeId| {
                let last_fetch = report.last_fetch(**id);
                last_fetch.is_some_and(|(_, age_ms)| age_ms <= STOP_EVIDENCE_MS)
            };
            self.awaited = nodes.iter().filter(looks_alive).copied().collect();
        }

        // A node is proven alive if it has fetched a record that is newer than the baseline. If
        // there is no such record, the time of its last fetch must do.
        let waited_ms = times.start().saturating_sub(baseline.at_ms);
        let has_log_grown = leader_end > baseline.log_end;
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

        // Waiting also helps a broker that fetches, but whose heartbeat is still missing.
        let is_pending = |id: &NodeId| !is_proven(id) || report.has_note(*id, NoteKind::Absent);
        let has_ended = waited_ms > PROOF_TIMEOUT_MS || !self.awaited.iter().any(is_pending);
        let unproven = nodes.iter().filter(|id| !is_proven(id));
        report.unproven = unproven.copied().collect();
        has_ended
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
        (has_ended, report.unproven.iter().map(|it| it.0).collect())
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
