//! The result of one comparison, from what is known of the replicas.

use crate::types::log_end::LogEnd;

/// A replica on a registered broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replica {
    pub broker: i32,
    /// The broker is active, and the replica is in one of its directories.
    pub can_lead: bool,
    /// An answer can still come.
    pub is_awaited: bool,
    pub log: Option<LogEnd>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Wait,
    Elect(i32),
    /// Java's choice has stopped, and no other replica is known to be as good.
    Void,
}

/// The replicas of one partition.
pub(super) struct Copies {
    /// Java's choice.
    pub choice: Replica,
    /// In the order in which they win a tie.
    pub others: Vec<Replica>,
}

impl Copies {
    pub(super) fn all(&self) -> impl Iterator<Item = &Replica> {
        [&self.choice].into_iter().chain(&self.others)
    }

    /// Java's choice is in a new directory. The old one may return, so no deadline applies, and no
    /// other replica is elected.
    pub(super) fn verdict_on_hold(&self) -> Verdict {
        let is_covered = |it: &Replica| {
            let both = it.log.zip(self.choice.log);
            both.is_some_and(|(other, own)| !other.is_better_than(own))
        };
        match self.choice.can_lead {
            true if self.others.iter().all(is_covered) => Verdict::Elect(self.choice.broker),
            true => Verdict::Wait,
            false => Verdict::Void,
        }
    }

    /// A choice that `is_guess` has no more claim than the other replicas.
    pub(super) fn verdict(&self, is_late: bool, is_guess: bool) -> Verdict {
        let choice = self.choice;
        let candidates = self.all().filter(|it| it.can_lead);
        let mut candidates = candidates.filter_map(|it| Some((it.broker, it.log?)));
        let best = candidates
            .next()
            .map(|first| LogEnd::best(first, candidates));
        let leader = match (choice.log, best) {
            (Some(own), Some((best, log))) if !own.is_better_than(log) => best,
            _ if !choice.can_lead => return Verdict::Void,
            (None, Some((best, _))) if is_guess => best,
            (None, _) if !choice.is_awaited => return Verdict::Elect(choice.broker),
            _ => choice.broker,
        };
        // A better replica that has answered and then stopped may return in time, too.
        let is_missing = |it: &Replica| match it.log.zip(best) {
            Some((log, best)) => !it.can_lead && log.is_better_than(best.1),
            None => it.is_awaited,
        };
        match !is_late && self.all().any(is_missing) {
            true => Verdict::Wait,
            false => Verdict::Elect(leader),
        }
    }
}

impl std::fmt::Display for Copies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = self.all().map(|it| match it.log {
            Some(log) => format!("the log of broker {} {log}", it.broker),
            None => format!("broker {} has not answered", it.broker),
        });
        f.write_str(&Vec::from_iter(parts).join("; "))
    }
}
