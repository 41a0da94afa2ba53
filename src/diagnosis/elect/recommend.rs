//! Recommends a leader for a partition in which no log is provably the best. kraftd elects that
//! replica only if the operator accepts it.
//!
//! A leader that was elected from the ISR has all committed messages. So a log with a later leader
//! epoch has the committed messages of an older log, and the rest of the older log was never
//! committed. The ISR history alone shows nothing: the replica that stayed in sync longest may have
//! lost the end of its log, or its disk, since.
//!
//! This is no proof. A broker that is down may have copied that rest, led last, and committed it.

use super::case::{PartitionElection, Replica};

impl PartitionElection {
    /// The replicas that have reported their logs.
    fn answered_replicas(&self) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas
            .iter()
            .filter(|replica| replica.log().is_some())
    }

    /// The replica that stayed in the ISR longest, among those that have reported their logs.
    /// `None` if the metadata log shows no single such replica.
    pub(super) fn longest_in_sync(&self) -> Option<&Replica> {
        self.answered_replicas().find(|replica| {
            let mut others = self
                .answered_replicas()
                .filter(|other| other.broker != replica.broker);
            others.all(|other| replica.isr_rank < other.isr_rank)
        })
    }

    /// The first of `candidates` that probably has all committed messages of the replicas that have
    /// answered. `None` if a candidate is provably the best, which needs no recommendation.
    pub(super) fn recommend(&self, candidates: &[i32]) -> Option<i32> {
        let mut candidates = candidates.iter().filter_map(|id| {
            self.answered_replicas()
                .find(|replica| replica.broker == *id)
        });
        let is_proven = |candidate: &Replica| {
            self.answered_replicas()
                .all(|other| self.damage(candidate.broker, other.broker).is_none())
        };
        if candidates.clone().any(is_proven) {
            return None;
        }

        let best = candidates.find(|candidate| {
            self.answered_replicas()
                .all(|other| self.supersedes(candidate, other))
        });
        best.map(|replica| replica.broker)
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
        // high watermark, and `other` left the ISR first: a replica that stayed longer can have led
        // again, and committed them. A new replica or a lossy election breaks the assumption that
        // each leader had all committed messages.
        let is_tail_uncommitted = damage.is_compared
            && other_log.watermark <= damage.dropped.start
            && candidate.isr_rank < other.isr_rank
            && !candidate.is_new
            && !self.follows_lossy_election;

        candidate_log.last_epoch > other_log.last_epoch
            && damage.trimmed.is_empty()
            && damage.revived.is_empty()
            && (damage.dropped.is_empty() || is_tail_uncommitted)
    }
}
