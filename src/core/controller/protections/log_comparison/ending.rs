//! Ends a log comparison: elects its winner, and documents the result in a metadata record, in the
//! controller's log and in the metrics.

use super::comparator::LogComparator;
use super::verdict::{CandidateReplica, ComparisonVerdict, ElectionCandidates, has_proof};
use crate::controller::partitions::election::ElectionBasis;
use crate::controller::protections::DecisionDraft;
use crate::controller::protections::broker_access::BrokerLogQueries;
use crate::image::FoundPartition;
use crate::records::VersionedRecord;
use crate::records::comparison::{Compared, Comparison, Doubt, ReplicaResult};
use crate::records::rescue::{Candidate, Rescue};
use crate::types::NodeId;
use crate::types::holes::{Veto, find_veto};
use crate::types::proof::Proof;

/// Counts the elections that have taken place after a log comparison, for the metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ComparisonCounts {
    pub compared: u64,
    /// The elections whose winner was not the replica that Kafka would have elected.
    pub overruled: u64,
    /// The elections that took place although a replica had not answered.
    pub incomplete: u64,
}

/// A log comparison that has found the leader of its partition.
pub(super) struct ComparisonEnding<'a> {
    found: FoundPartition<'a>,
    claim: ElectionBasis,
    candidates: ElectionCandidates<'a>,
    leader: i32,
}

impl<'a> ComparisonEnding<'a> {
    /// `verdict` must elect one of the `candidates`.
    pub(super) fn new(
        found: FoundPartition<'a>,
        claim: ElectionBasis,
        candidates: ElectionCandidates<'a>,
        verdict: &ComparisonVerdict,
    ) -> Self {
        let leader = match *verdict {
            ComparisonVerdict::ElectBetterReplica { broker } => broker,
            _ => candidates.choice.broker,
        };
        Self {
            found,
            claim,
            candidates,
            leader,
        }
    }

    /// Whether the leader has more messages than the replica that Kafka would elect. A leader with
    /// the same messages has only replaced a held broker.
    fn is_rescue(&self) -> bool {
        let end_of = |replica: &CandidateReplica<'_>| replica.log.map(|log| log.end);
        let choice = &self.candidates.choice;
        let mut rivals = self.candidates.rivals.iter();
        rivals.any(|rival| rival.broker == self.leader && end_of(rival) > end_of(choice))
    }

    /// Adds the record of the comparison and that of the election to `draft`, and counts them.
    pub(super) fn elect(
        self,
        comparator: &LogComparator<'_>,
        access: &mut BrokerLogQueries,
        counts: &mut ComparisonCounts,
        draft: &mut DecisionDraft<'_>,
    ) {
        let candidates = &self.candidates;
        let is_incomplete = candidates.all().any(|replica| replica.log.is_none());
        counts.compared += 1;
        counts.incomplete += u64::from(is_incomplete);
        counts.overruled += u64::from(self.is_rescue());
        for replica in candidates.all() {
            access.on_election_concluded(comparator.view, NodeId(replica.broker), self.found.key());
        }

        if let Some(leader_change) = comparator.election_record(self.found, self.leader) {
            draft.extend([report_comparison(&self), leader_change]);
        }
    }
}

/// Returns the metadata record that documents the log comparison, and precedes the election of
/// its leader. Logs a warning if messages may be lost, or if the leader is not the replica that
/// Kafka would elect; only in the latter case is there a proof.
fn report_comparison(ending: &ComparisonEnding<'_>) -> VersionedRecord {
    let found = ending.found;
    let leader = ending.leader;
    let candidates = &ending.candidates;
    let elected = candidates.all().find(|replica| replica.broker == leader);
    let elected = elected.expect("the leader is a replica");

    let registered = candidates.all().map(|replica| {
        let (result, veto) = classify_replica(replica, elected, &candidates.choice, ending.claim);
        // A denial ends the wait, so it is the reason for any answer that is still missing.
        let lacks_answer = matches!(result, ReplicaResult::Silent | ReplicaResult::Unfinished);
        let denial = (lacks_answer && candidates.is_denied).then_some(Veto::Denied);
        Compared {
            broker: replica.broker,
            end: replica.log.map(|log| log.end),
            result,
            veto: veto.or(denial),
        }
    });
    let unregistered = found
        .state
        .replicas()
        .iter()
        .filter(|id| candidates.all().all(|replica| replica.broker != **id))
        .map(|&broker| Compared {
            broker,
            end: None,
            result: ReplicaResult::Down,
            veto: None,
        });
    let comparison = Comparison {
        topic_id: found.topic.id(),
        partition: found.index.0,
        leader,
        replicas: registered.chain(unregistered).collect(),
    };

    warn_of_holes(found, &comparison);

    // A broker that is down gets no warning, because there would be one for each of its partitions.
    if let Some(doubt) = comparison.doubt().filter(|doubt| *doubt != Doubt::Down) {
        let name = found.topic.name();
        let index = found.index;
        let role = if leader == candidates.choice.broker {
            "Kafka's default candidate"
        } else {
            "broker"
        };
        tracing::warn!(
            "Electing {role} {leader} for {name}-{index}, although {}: {candidates}",
            doubt.clause()
        );
    }

    if !ending.is_rescue() {
        return comparison.record(None).at(0);
    }
    let rescue = report_overruled_election(ending);
    comparison.record(Some(&rescue)).at(0)
}

/// Explains why a replica with a proof was not elected.
fn warn_of_holes(found: FoundPartition<'_>, comparison: &Comparison) {
    let name = found.topic.name();
    let index = found.index;
    let choice = comparison.replicas[0].broker;

    for replica in &comparison.replicas {
        if replica.veto == Some(Veto::Hole) {
            tracing::warn!(
                "The log of broker {} for {name}-{index} has a hole: it lacks messages that \
                 broker {choice} has, although it has later ones",
                replica.broker
            );
        }
    }
}

/// Classifies the log of `replica` relative to the elected `leader` and to `choice`, the replica
/// that Kafka would elect. `kraftd status` derives from this whether messages may have been lost.
fn classify_replica(
    replica: &CandidateReplica<'_>,
    leader: &CandidateReplica<'_>,
    choice: &CandidateReplica<'_>,
    claim: ElectionBasis,
) -> (ReplicaResult, Option<Veto>) {
    let Some(log) = replica.log else {
        let result = if !replica.can_lead {
            ReplicaResult::Down
        } else if replica.is_awaited {
            ReplicaResult::Skipped
        } else {
            ReplicaResult::Silent
        };
        return (result, None);
    };

    // The leader's log needs no check. Nor does that of the replica that Kafka would elect: if it
    // lost, the leader's log was proven better.
    if replica.broker == leader.broker || replica.broker == choice.broker {
        return (ReplicaResult::Answered, None);
    }

    // If no other replica was running, the election has not waited for the leader's answer about
    // its log.
    let Some((leader_log, choice_log)) = leader.log.zip(choice.log) else {
        let result = if replica.can_lead {
            ReplicaResult::Answered
        } else {
            ReplicaResult::Down
        };
        return (result, None);
    };

    let is_unclean = claim == ElectionBasis::FirstAvailable;
    let has_more = log.end > leader_log.end || log.seems_newer_than(leader_log);
    let proof = has_proof(log, choice_log, claim);
    let veto = match proof {
        Ok(true) => find_veto(log, choice_log),
        Ok(false) => Ok(None),
        Err(open) => Err(open),
    };
    // In an unclean election, even a shorter log can have the newer messages.
    let has_open_questions = veto.is_err() && (has_more || is_unclean);

    if !has_more && !has_open_questions {
        (ReplicaResult::Answered, None)
    } else if !replica.can_lead && proof != Ok(false) {
        (ReplicaResult::Down, None)
    } else if has_open_questions {
        (ReplicaResult::Unfinished, None)
    } else {
        (ReplicaResult::Unproven, veto.ok().flatten())
    }
}

/// Logs that the leader is elected instead of the replica that Kafka would elect. Returns both
/// replicas' answers and the proof, for the metadata record.
fn report_overruled_election(ending: &ComparisonEnding<'_>) -> Rescue {
    let found = ending.found;
    let leader = ending.leader;
    let candidates = &ending.candidates;
    let name = found.topic.name();
    let index = found.index;
    let choice = candidates.choice.broker;
    tracing::warn!(
        "Electing broker {leader} instead of {choice} for {name}-{index}, because its replica is \
         more complete: {candidates}"
    );

    let evidence_of = |broker| {
        let replica = candidates.all().find(|replica| replica.broker == broker);
        let log = replica.and_then(|replica| replica.log);
        let log = log.expect("a proof needs both answers").clone();
        Candidate { broker, log }
    };
    Rescue {
        topic_id: found.topic.id(),
        partition: index.0,
        proof: Proof::Contains,
        is_unclean: ending.claim != ElectionBasis::InIsrOrElr,
        leader: evidence_of(leader),
        choice: evidence_of(choice),
    }
}
