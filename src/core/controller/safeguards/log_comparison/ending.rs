//! The record and the log lines that say how a comparison has ended.

use super::verdict::{Copies, Replica};
use crate::controller::partitions::election::Claim;
use crate::image::FoundPartition;
use crate::records::VersionedRecord;
use crate::records::comparison::{Compared, Comparison, Doubt, Standing};
use crate::records::rescue::{Candidate, Rescue};
use crate::types::proof::{Proof, prove};

/// The record that precedes the election of `leader`. Kafka's choice needs no `proof`.
pub(super) fn record(
    found: FoundPartition<'_>,
    copies: &Copies<'_>,
    claim: Claim,
    leader: i32,
    proof: Option<Proof>,
) -> VersionedRecord {
    let elected = copies.all().find(|replica| replica.broker == leader);
    let elected = elected.expect("the leader is a replica");
    let replicas = copies.all().map(|replica| Compared {
        broker: replica.broker,
        end: replica.log.map(|log| log.end),
        standing: standing(replica, elected, &copies.choice, claim == Claim::First),
    });
    let is_unregistered = |id: &&i32| copies.all().all(|replica| replica.broker != **id);
    let unregistered = found.state.replicas().iter().filter(is_unregistered);
    let unregistered = unregistered.map(|&broker| Compared {
        broker,
        end: None,
        standing: Standing::Down,
    });
    let comparison = Comparison {
        topic_id: found.topic.id(),
        partition: found.index.0,
        leader,
        replicas: replicas.chain(unregistered).collect(),
    };
    // One missing broker would cause a line for each of its partitions.
    if let Some(doubt) = comparison.doubt().filter(|doubt| *doubt != Doubt::Down) {
        let (name, index) = (found.topic.name(), found.index);
        let role = proof.map_or("Kafka's choice", |_| "broker");
        tracing::warn!(
            "Electing {role} {leader} for {name}-{index}, although {}: {copies}",
            doubt.clause()
        );
    }
    let rescue = proof.map(|proof| rescue(found, copies, claim, leader, proof));
    comparison.record(rescue.as_ref()).at(0)
}

fn standing(
    replica: &Replica<'_>,
    leader: &Replica<'_>,
    choice: &Replica<'_>,
    is_unclean: bool,
) -> Standing {
    let Some(log) = replica.log else {
        return match replica.can_lead {
            true if replica.is_awaited => Standing::Skipped,
            true => Standing::Silent,
            false => Standing::Down,
        };
    };
    // The proof of a rescue covers Kafka's choice.
    let is_rival = ![leader.broker, choice.broker].contains(&replica.broker);
    let (true, Some(elected), Some(chosen)) = (is_rival, leader.log, choice.log) else {
        // Without a running rival, the election has not waited for the answer of the leader.
        return match is_rival && !replica.can_lead {
            true => Standing::Down,
            false => Standing::Answered,
        };
    };
    let has_more = log.end > elected.end || log.seems_newer_than(elected);
    let proof = prove(log, chosen, is_unclean);
    // In an unclean election, even a shorter log can have the newer messages.
    let is_open = proof.is_err() && (has_more || is_unclean);
    if !has_more && !is_open {
        Standing::Answered
    } else if !replica.can_lead && proof != Ok(None) {
        Standing::Down
    } else if is_open {
        Standing::Unfinished
    } else {
        Standing::Unproven
    }
}

/// Logs an overruling, and returns its evidence.
fn rescue(
    FoundPartition { topic, index, .. }: FoundPartition<'_>,
    copies: &Copies<'_>,
    claim: Claim,
    leader: i32,
    proof: Proof,
) -> Rescue {
    let (name, choice) = (topic.name(), copies.choice.broker);
    tracing::warn!(
        "Electing broker {leader} instead of {choice} for {name}-{index} in a rescue: {copies}"
    );
    let candidate = |broker| {
        let is_own = |replica: &&Replica<'_>| replica.broker == broker;
        let log = copies.all().find(is_own).and_then(|replica| replica.log);
        let log = log.expect("a proof needs both answers").clone();
        Candidate { broker, log }
    };
    Rescue {
        topic_id: topic.id(),
        partition: index.0,
        proof,
        is_unclean: claim != Claim::Member,
        leader: candidate(leader),
        choice: candidate(choice),
    }
}
