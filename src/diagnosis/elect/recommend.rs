//! The recommendation for a partition in which no log has a proof. Only the operator acts on it.
//!
//! A leader that was elected from the ISR has all committed messages. So a log with a later epoch
//! has those of an older log, and the rest of the older log was in flight. The ISR alone shows
//! nothing: the replica that stayed longest may have lost its tail or its disk since.
//!
//! This is no proof. A missing broker may have copied that rest, led last, and committed it.

use super::case::{Case, Replica};

impl Case {
    fn answered(&self) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas
            .iter()
            .filter(|replica| replica.log().is_some())
    }

    /// Among the replicas that have answered. `None` if the metadata log shows no single one.
    pub(super) fn longest_in_sync(&self) -> Option<&Replica> {
        self.answered().find(|own| {
            let mut others = self.answered().filter(|other| other.broker != own.broker);
            others.all(|other| own.isr_rank < other.isr_rank)
        })
    }

    /// The first of `candidates` that has no proof, but probably all committed messages of the
    /// replicas that have answered.
    pub(super) fn recommend(&self, candidates: &[i32]) -> Option<i32> {
        let mut candidates = candidates
            .iter()
            .filter_map(|id| self.answered().find(|replica| replica.broker == *id));
        let is_proven = |own: &Replica| {
            self.answered()
                .all(|other| self.damage(own.broker, other.broker).is_none())
        };
        if candidates.clone().any(is_proven) {
            return None;
        }
        let best = candidates.find(|own| self.answered().all(|other| self.supersedes(own, other)));
        best.map(|replica| replica.broker)
    }

    fn supersedes(&self, own: &Replica, other: &Replica) -> bool {
        let Some(damage) = self.damage(own.broker, other.broker) else {
            return true;
        };
        let details = [own, other].map(|replica| replica.log()?.details.as_deref());
        let [Some(own_log), Some(other_log)] = details else {
            return false;
        };
        // A replica that stayed longer can have led again, and committed its older tail.
        let was_in_flight = damage.is_compared
            && other_log.watermark <= damage.dropped.start
            && own.isr_rank < other.isr_rank
            && !own.is_new
            && !self.follows_doubtful_election;
        own_log.last_epoch > other_log.last_epoch
            && damage.trimmed.is_empty()
            && damage.revived.is_empty()
            && (damage.dropped.is_empty() || was_in_flight)
    }
}
