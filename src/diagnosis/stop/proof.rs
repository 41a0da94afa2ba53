//! Evidence from after the question. A node that has just died looks alive: the leader even stamps
//! its waiting fetch again. But it cannot fetch from the end of a record that was written later.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use crate::facts::quorum::QuorumView;

/// A running replica fetches every 500 ms. A restarted JVM needs about this long for its first
/// fetch.
const WAIT_MS: u64 = 1_800;
/// Without a new record, a fetch counts if it is later than any waiting fetch can end.
const IDLE_MS: u64 = 1_200;

/// Compares the leader's reports after a question with the first of them. The metadata of the
/// answer must be newer than the proof: a broker that fetches again may have registered again.
#[derive(Clone, Debug, Default)]
pub struct Proof {
    /// The nodes that looked alive in the first report.
    awaited: BTreeSet<NodeId>,
    first: Option<Mark>,
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    leader: NodeId,
    log_end: i64,
    at_ms: u64,
}

impl Proof {
    /// Sets [`QuorumView::unproven`] of a report that the leader made within `times`, in
    /// milliseconds after the question. Returns whether further reports are useless.
    pub fn judge(&mut self, report: &mut QuorumView, times: RangeInclusive<u64>) -> bool {
        let all = report.voter_ids().chain(report.log_ends.keys().copied());
        let all = BTreeSet::from_iter(all);
        let own = report
            .leader
            .and_then(|id| Some((id, report.last_fetch(id)?.0)));
        let Some((leader, log_end)) = own else {
            report.unproven = all;
            return true;
        };
        // A leader reports the end of its synced records, which a replica may have passed.
        let ends = all.iter().filter_map(|id| Some(report.last_fetch(*id)?.0));
        let mark = Mark {
            leader,
            log_end: ends.max().unwrap_or(log_end),
            at_ms: *times.end(),
        };
        let first = *self
            .first
            .insert(self.first.filter(|it| it.leader == leader).unwrap_or(mark));
        if first.at_ms == mark.at_ms {
            let is_fresh = |id: &&NodeId| {
                report
                    .last_fetch(**id)
                    .is_some_and(|it| it.1 <= STOP_EVIDENCE_MS)
            };
            self.awaited = all.iter().filter(is_fresh).copied().collect();
        }
        let waited_ms = times.start().saturating_sub(first.at_ms);
        let is_proven = |id: &NodeId| {
            report
                .last_fetch(*id)
                .is_some_and(|(end, age_ms)| match log_end > first.log_end {
                    true => end > first.log_end,
                    false => waited_ms > age_ms.saturating_add(IDLE_MS),
                })
        };
        let is_open = |id: &NodeId| !is_proven(id) || report.has_note(*id, NoteKind::Absent);
        let has_ended = waited_ms > WAIT_MS || !self.awaited.iter().any(is_open);
        let unproven = all.iter().filter(|id| !is_proven(id));
        report.unproven = unproven.copied().collect();
        has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::quorum::Member;

    /// The first replica leads; each has an offset and the age of its fetch.
    fn report(leader: i32, replicas: &[(i64, u64)]) -> QuorumView {
        let mut all = (leader..).zip(replicas).map(|(id, (end, ms))| Member {
            log_end: Some(*end),
            fetch_age_ms: Some(*ms),
            ..Member::unknown(NodeId(id))
        });
        QuorumView::new(Some(NodeId(leader)), Vec::from_iter(all.next()), all)
    }

    fn judge(proof: &mut Proof, ms: u64, mut report: QuorumView) -> (bool, Vec<i32>) {
        let has_ended = proof.judge(&mut report, ms..=ms);
        (has_ended, report.unproven.iter().map(|it| it.0).collect())
    }

    #[test]
    fn only_a_fetch_after_a_later_record_counts() {
        let proof = &mut Proof::default();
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
        let proof = &mut Proof::default();
        judge(proof, 100, report(1, &[(9, 0); 3]));
        let idle = report(1, &[(9, 0), (9, 300), (9, 1_200)]);
        assert_eq!(judge(proof, 1_800, idle), (false, vec![3]));
    }
}
