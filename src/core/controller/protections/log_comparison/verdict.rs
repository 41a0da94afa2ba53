//! Derives the result of one log comparison from what the replicas have answered so far.

use crate::controller::partitions::election::ElectionBasis;
use crate::types::holes::{compare_sizes, find_veto};
use crate::types::log_end::{LogEnd, Question};
use crate::types::proof::{Open, is_as_complete, is_more_complete, require_details};

/// A replica on a registered broker, with what a deferred election knows of its log.
#[derive(Clone, Copy, Debug)]
pub(super) struct CandidateReplica<'a> {
    pub broker: i32,
    /// Whether the broker is active, and has the replica in one of its directories.
    pub can_lead: bool,
    /// Whether the election may still wait for an answer of this broker.
    pub is_awaited: bool,
    /// What the broker has answered about its log, if anything.
    pub log: Option<&'a LogEnd>,
}

impl<'a> CandidateReplica<'a> {
    const fn missing_answer(&self, question: Option<Question>) -> MissingAnswer {
        MissingAnswer {
            broker: self.broker,
            can_answer: self.can_lead,
            question,
        }
    }

    /// The broker's answer, if it has the details of the log and not only its offsets.
    fn detailed_log(&self) -> Option<&'a LogEnd> {
        self.log.filter(|log| log.details.is_some())
    }
}

/// An answer about its log that a log comparison still needs from one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MissingAnswer {
    pub broker: i32,
    /// Whether the broker can be queried now. If not, it has to finish starting first.
    pub can_answer: bool,
    /// What to ask the broker. `None` asks only for the start and end offsets of its log.
    pub question: Option<Question>,
}

/// What a deferred election does next, given what the replicas have answered about their logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ComparisonVerdict {
    /// The election keeps waiting for these answers to log queries.
    Wait(Vec<MissingAnswer>),
    /// The replica that Kafka would elect becomes the leader.
    ElectKafkaChoice,
    /// Another replica becomes the leader, because it provably has a more complete log.
    ElectBetterReplica { broker: i32 },
    /// The replica that Kafka would elect can no longer lead, and no other has a provably better
    /// log, so the election starts over.
    StartOver,
    /// The replica that Kafka would elect is on a held broker, and no other provably has all its
    /// messages. So the partition stays offline, and the comparison is repeated later.
    Repeat,
}

/// A replica whose log is provably better than that of the replica that Kafka would elect.
#[derive(Clone, Copy)]
struct ReplicaWithBetterLog<'a> {
    broker: i32,
    log: &'a LogEnd,
}

/// The replicas among which one waiting election chooses.
pub(super) struct ElectionCandidates<'a> {
    /// The replica that Kafka would elect.
    pub choice: CandidateReplica<'a>,
    /// The other replicas, in the order in which they win a tie.
    pub rivals: Vec<CandidateReplica<'a>>,
    /// Whether a broker has denied us a permission on the topic.
    pub is_denied: bool,
    /// Whether the broker of `choice` is held. It cannot lead, so an equal log may replace it.
    pub is_choice_held: bool,
}

impl ReplicaWithBetterLog<'_> {
    /// Whether this replica leads rather than `other`, which has a proof too.
    fn beats(self, other: Self) -> bool {
        let by_epoch = self.log.last_epoch().cmp(&other.log.last_epoch());
        let by_end = self.log.end.cmp(&other.log.end);

        // A higher end offset can be that of an empty segment after a hole, so the bytes count.
        let by_length = match compare_sizes(self.log, other.log) {
            Some(by_size) => by_size.then(by_end.reverse()),
            None => by_end,
        };
        by_epoch.then(by_length).is_gt()
    }
}

/// Whether the offsets and epochs let `rival` replace `choice`, which Kafka would elect for the
/// reason `claim`.
pub(super) fn has_proof(
    rival: &LogEnd,
    choice: &LogEnd,
    claim: ElectionBasis,
) -> Result<bool, Open> {
    // In an unclean election, a rival with a shorter log can still have newer messages. That rival
    // is never elected, but kraftd reports the loss of its messages in the metadata log. Only the
    // leader epochs of both logs show such a loss, so ask for them.
    if claim == ElectionBasis::FirstAvailable && rival.has_records() && choice.has_records() {
        require_details(rival, choice)?;
    }
    is_more_complete(rival, choice)
}

/// What the answers so far show of one rival, compared with the replica that Kafka would elect.
struct RivalAssessment<'a> {
    /// Set if the rival could be elected now.
    better: Option<ReplicaWithBetterLog<'a>>,
    /// The replicas that must still answer, each with its question.
    needed: [Option<(CandidateReplica<'a>, Option<Question>)>; 2],
}

impl<'a> ElectionCandidates<'a> {
    /// The replica that Kafka would elect, followed by the other replicas.
    pub(super) fn all(&self) -> impl Iterator<Item = &CandidateReplica<'a>> {
        [&self.choice].into_iter().chain(&self.rivals)
    }

    /// The result while the replica that Kafka would elect is on a replaced disk: it leads only if
    /// all others have answered, and none has a newer log. No other replica is elected, because the
    /// old disk may return.
    pub(super) fn verdict_with_replaced_disk(&self) -> ComparisonVerdict {
        if !self.choice.can_lead {
            return ComparisonVerdict::StartOver;
        }

        let has_nothing_newer = |rival: &CandidateReplica<'a>| {
            let logs = rival.detailed_log().zip(self.choice.detailed_log());
            logs.is_some_and(|(rival_log, choice_log)| !rival_log.seems_newer_than(choice_log))
        };
        if self.rivals.iter().all(has_nothing_newer) {
            return ComparisonVerdict::ElectKafkaChoice;
        }

        let missing = self
            .all()
            .filter(|replica| replica.is_awaited && replica.detailed_log().is_none())
            .map(|replica| replica.missing_answer(Some(Question::Details)));
        ComparisonVerdict::Wait(missing.collect())
    }

    /// The result of a log comparison that no replaced disk blocks: the replica that Kafka would
    /// elect leads, unless another has a provably better log. `claim` is the reason for which Kafka
    /// would elect that replica.
    pub(super) fn verdict(&self, claim: ElectionBasis) -> ComparisonVerdict {
        let mut best: Option<ReplicaWithBetterLog<'_>> = None;
        let mut missing = None;

        for rival in &self.rivals {
            if !rival.can_lead && !rival.is_awaited {
                continue;
            }
            let RivalAssessment { better, needed } = self.assess(*rival, claim);
            if let Some(better) = better
                && best.is_none_or(|best| better.beats(best))
            {
                best = Some(better);
            }

            // Waiting for this replica is useful only if all the answers that its comparison needs
            // can still arrive.
            let needed = needed.iter().flatten();
            if needed.clone().all(|(replica, _)| replica.is_awaited) {
                for (replica, question) in needed {
                    let answer = replica.missing_answer(*question);
                    missing.get_or_insert_with(Vec::new).push(answer);
                }
            }
        }

        match (best, missing) {
            (None, _) if !self.choice.can_lead => ComparisonVerdict::StartOver,
            (_, Some(missing)) => ComparisonVerdict::Wait(missing),
            (Some(ReplicaWithBetterLog { broker, .. }), None) => {
                ComparisonVerdict::ElectBetterReplica { broker }
            }
            (None, None) => ComparisonVerdict::ElectKafkaChoice,
        }
    }

    /// Compares the log of `rival` with that of the replica that Kafka would elect, or finds what
    /// the two must still answer.
    fn assess(&self, rival: CandidateReplica<'a>, claim: ElectionBasis) -> RivalAssessment<'a> {
        let choice = self.choice;
        let waiting_for = |needed| RivalAssessment {
            better: None,
            needed,
        };
        let answers_to = |open: Open| {
            [(rival, open.rival), (choice, open.choice)]
                .map(|(replica, question)| question.is_some().then_some((replica, question)))
        };

        let Some((rival_log, choice_log)) = rival.log.zip(choice.log) else {
            let first_answers =
                [rival, choice].map(|replica| replica.log.is_none().then_some((replica, None)));
            return waiting_for(first_answers);
        };
        let proof = if self.is_choice_held {
            is_as_complete(rival_log, choice_log)
        } else {
            has_proof(rival_log, choice_log, claim)
        };
        match proof {
            Ok(true) => {}
            Ok(false) => return waiting_for([None, None]),
            Err(open) => return waiting_for(answers_to(open)),
        }

        // This replica has the better log, but its broker has stopped since it answered. It may
        // return in time.
        if !rival.can_lead {
            return waiting_for([Some((rival, None)), None]);
        }

        // A proof needs positive evidence: a check that is denied, late or failed leaves Kafka's
        // choice as the leader.
        match find_veto(rival_log, choice_log) {
            Ok(None) => RivalAssessment {
                better: Some(ReplicaWithBetterLog {
                    broker: rival.broker,
                    log: rival_log,
                }),
                needed: [None, None],
            },
            Ok(Some(_)) => waiting_for([None, None]),
            Err(open) => waiting_for(answers_to(open)),
        }
    }

    /// Gives up all missing answers, so that [`Self::verdict`] no longer waits.
    pub(super) fn stop_waiting(&mut self) {
        self.choice.is_awaited = false;
        for rival in &mut self.rivals {
            rival.is_awaited = false;
        }
    }
}

impl std::fmt::Display for ElectionCandidates<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = self.all().map(|replica| {
            let id = replica.broker;
            match replica.log {
                Some(log) if log.start > 0 => {
                    format!(
                        "the log of broker {id} starts at offset {} and {log}",
                        log.start
                    )
                }
                Some(log) => format!("the log of broker {id} {log}"),
                None => format!("broker {id} has not responded"),
            }
        });
        f.write_str(&Vec::from_iter(parts).join("; "))
    }
}
