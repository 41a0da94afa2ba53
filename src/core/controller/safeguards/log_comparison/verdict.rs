//! The result of one comparison, from what is known of the replicas.

use crate::types::log_end::{LogEnd, Question};
use crate::types::proof::{Proof, prove};

/// A replica on a registered broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replica<'a> {
    pub broker: i32,
    /// The broker is active, and the replica is in one of its directories.
    pub can_lead: bool,
    /// The election may still wait for an answer of the broker.
    pub is_awaited: bool,
    pub log: Option<&'a LogEnd>,
}

/// What a broker has yet to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Missing {
    pub broker: i32,
    /// Otherwise the broker must start first.
    pub can_answer: bool,
    /// Without a question, the start and the end of the log.
    pub question: Option<Question>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Wait(Vec<Missing>),
    /// Java's choice leads.
    Confirm,
    Overrule(i32, Proof),
    /// Java's choice has stopped, and no other replica has a proof.
    Void,
}

/// The replicas of one partition.
pub(super) struct Copies<'a> {
    /// Java's choice.
    pub choice: Replica<'a>,
    /// In the order in which they win a tie.
    pub others: Vec<Replica<'a>>,
}

impl Replica<'_> {
    const fn missing(&self, question: Option<Question>) -> Missing {
        Missing {
            broker: self.broker,
            can_answer: self.can_lead,
            question,
        }
    }
}

/// Among the replicas with a proof, the highest one leads.
fn rank(log: &LogEnd) -> (Option<i32>, i64) {
    (log.last_epoch(), log.end)
}

impl<'a> Copies<'a> {
    pub(super) fn all(&self) -> impl Iterator<Item = &Replica<'a>> {
        [&self.choice].into_iter().chain(&self.others)
    }

    /// Java's choice is in a new directory. The old one may return, so no deadline applies, and no
    /// other replica is elected.
    pub(super) fn verdict_on_hold(&self) -> Verdict {
        let detailed = |replica: &Replica<'a>| replica.log.filter(|log| log.details.is_some());
        let is_covered = |other: &Replica<'a>| {
            let both = detailed(other).zip(detailed(&self.choice));
            both.is_some_and(|(other, own)| !other.seems_newer_than(own))
        };
        let silent = self
            .all()
            .filter(|one| one.is_awaited && detailed(one).is_none());
        match self.choice.can_lead {
            true if self.others.iter().all(is_covered) => Verdict::Confirm,
            true => Verdict::Wait(Vec::from_iter(
                silent.map(|replica| replica.missing(Some(Question::Details))),
            )),
            false => Verdict::Void,
        }
    }

    /// In an election that `is_unclean`, the choice is merely the first running replica.
    pub(super) fn verdict(&self, is_unclean: bool) -> Verdict {
        let (choice, mut missing) = (self.choice, None);
        let mut best: Option<(i32, Proof, &LogEnd)> = None;
        let rivals = self.others.iter();
        for rival in rivals.filter(|rival| rival.can_lead || rival.is_awaited) {
            let needs = match rival.log.zip(choice.log) {
                None => [rival, &choice].map(|one| one.log.is_none().then_some((one, None))),
                Some((log, own)) => match prove(log, own, is_unclean) {
                    Err(open) => [(rival, open.rival), (&choice, open.choice)]
                        .map(|(one, question)| question.map(|_| (one, question))),
                    // The replica has stopped after its answer, and may return in time.
                    Ok(Some(_)) if !rival.can_lead => [Some((rival, None)), None],
                    Ok(Some(proof)) if best.is_none_or(|(.., old)| rank(log) > rank(old)) => {
                        best = Some((rival.broker, proof, log));
                        continue;
                    }
                    Ok(_) => continue,
                },
            };
            let needs = needs.into_iter().flatten();
            if needs.clone().all(|(one, _)| one.is_awaited) {
                let questions = needs.map(|(one, question)| one.missing(question));
                missing.get_or_insert_with(Vec::new).extend(questions);
            }
        }
        match (best, missing) {
            (None, _) if !choice.can_lead => Verdict::Void,
            (_, Some(missing)) => Verdict::Wait(missing),
            (Some((broker, proof, _)), None) => Verdict::Overrule(broker, proof),
            (None, None) => Verdict::Confirm,
        }
    }
}

impl std::fmt::Display for Copies<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = self.all().map(|replica| match replica.log {
            Some(log) if log.start > 0 => {
                let (id, start) = (replica.broker, log.start);
                format!("the log of broker {id} starts at offset {start} and {log}")
            }
            Some(log) => format!("the log of broker {} {log}", replica.broker),
            None => format!("broker {} has not answered", replica.broker),
        });
        f.write_str(&Vec::from_iter(parts).join("; "))
    }
}
