//! Recommends a leader for a partition in which no log is provably the best. kraftd elects that
//! replica only if the operator accepts it.
//!
//! A leader that was elected from the ISR has all committed messages. So a log with a later leader
//! epoch has the committed messages of an older log, and the rest of the older log was never
//! committed. The ISR history alone shows nothing: the replica that stayed in sync longest may have
//! lost the end of its log, or its disk, since.
//!
//! This reasoning is no proof. A broker that is down now may have copied the rest of the older log,
//! become the last leader, and committed those messages.

use super::case::{PartitionElection, Replica};

impl PartitionElection {
    /// The replicas that have reported their logs.
    fn answered_replicas(&self) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas
            .iter()
            .filter(|replica| replica.log().is_some())
    }

    /// The replica that stayed in the ISR longest, among the replicas that have reported their
    /// logs. `None` if the metadata log does not show that one of them stayed longer than all
    /// others.
    pub(super) fn longest_in_sync(&self) -> Option<&Replica> {
        self.answered_replicas().find(|replica| {
            let mut others = self
                .answered_replicas()
                .filter(|other| other.broker != replica.broker);
            others.all(|other| replica.isr_rank < other.isr_rank)
        })
    }

    /// The first of the `candidates` that probably has all committed messages of every replica that
    /// has reported its log. Returns `None` if a candidate is provably the best, because no
    /// recommendation is needed then.
    pub(super) fn recommend(&self, candidates: &[i32]) -> Option<i32> {
        let mut candidates = candidates.iter().filter_map(|id| {
            self.answered_replicas()
                .find(|replica| replica.broker == *id)
        });
        let is_proven_best = |candidate: &Replica| {
            self.answered_replicas()
                .all(|other| self.damage(candidate.broker, other.broker).is_none())
        };
        if candidates.clone().any(is_proven_best) {
            return None;
        }

        let recommended_replica = candidates.find(|candidate| {
            self.answered_replicas()
                .all(|other| self.supersedes(candidate, other))
        });
        recommended_replica.map(|replica| replica.broker)
    }

    /// Whether `candidate` probably has all committed messages of `other`.
    fn supersedes(&self, candidate: &Replica, other: &Replica) -> bool {
        let Some(damage) = self.damage(candidate.broker, other.broker) else {
            return true;
        };
        let details = [candidate, other].map(|replica| replica.log()?.details.as_deref());
        let [Some(candidate_log), Some(other_log)] = details else {
            return false;
        };

        // The messages that `other` would truncate count as uncommitted only if they are above its
        // high watermark, and if `other` left the ISR before `candidate`. Had `other` stayed
        // longer, it could have become leader again and committed them. The reasoning also assumes
        // that each leader had all committed messages, which may be false for a new replica or
        // after an election that lost messages.
        let is_tail_uncommitted = damage.is_compared
            && other_log.watermark <= damage.dropped.start
            && candidate.isr_rank < other.isr_rank
            && !candidate.is_new
            && !self.follows_lossy_election;

        // The high watermarks can show the same without the ISR history: `candidate` has committed
        // other messages at those offsets. They never excuse the loss of the oldest messages.
        candidate_log.last_epoch > other_log.last_epoch
            && damage.trimmed.is_empty()
            && damage.revived.is_empty()
            && (damage.dropped.is_empty() || is_tail_uncommitted || damage.seems_outdated)
    }
}
