//! The rule that a stop must not force a node with outdated credentials to connect again.
//!
//! Only a change of the quorum's leader does that. So the stop of a broker or a follower gets no
//! objection from here, and the restarts that renew the credentials remain possible.

use std::collections::BTreeSet;

use kraftd_core::types::{NodeId, majority};

use super::question::{Evidence, Reply};
use super::text::Objection;
use crate::checks::credentials::FaultGroup;
use crate::facts::credentials::{CredentialFault, OutdatedCredential, VoterCredentials};
use crate::wording::noun_with_names;

/// The voters of which one becomes the leader because of the stop. Empty if the leader stays.
fn next_leaders(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let quorum = evidence.quorum();
    let staying_voters = BTreeSet::from_iter(quorum.voter_ids().filter(|id| !nodes.contains(id)));
    let stops_leader = quorum.leader.is_some_and(|id| nodes.contains(&id));

    // Without a majority, the election waits until the stopped voters are back.
    if staying_voters.len() < majority(quorum.voters.len()) {
        quorum.voter_ids().collect()
    } else if stops_leader {
        staying_voters
    } else {
        BTreeSet::new()
    }
}

/// The objections to a change of the leader, each no before any "unknown".
pub(super) fn objections(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> Vec<Objection> {
    let next_leaders = next_leaders(evidence, nodes);
    if next_leaders.is_empty() {
        return Vec::new();
    }

    let credentials = VoterCredentials::of(&evidence.facts.controllers());
    let reply_for = |outdated: &OutdatedCredential<'_>| {
        let mut candidates = next_leaders.iter().filter(|id| **id != outdated.node);
        let listener = &outdated.credential.listener;
        if candidates.clone().any(|id| outdated.fault.applies_at(*id)) {
            let is_certain = outdated.fault != CredentialFault::PasswordChanged;
            return Some(if is_certain {
                Reply::No
            } else {
                Reply::Unknown
            });
        }

        // A voter whose truststore is unknown has probably got the same change as the others.
        let is_unknown = candidates.any(|id| credentials.truststore(*id, listener).is_none());
        is_unknown.then_some(Reply::Unknown)
    };

    let mut staying = credentials.outdated();
    staying.retain(|outdated| !nodes.contains(&outdated.node));

    let mut objections = Vec::new();
    let mut lost_voters = BTreeSet::new();
    for reply in [Reply::No, Reply::Unknown] {
        let affected = staying.iter().filter(|one| reply_for(one) == Some(reply));
        let affected = affected.cloned();
        let brokers = affected
            .clone()
            .filter(|one| credentials.is_broker(one.node));
        let consequence = "The next leader of the quorum may cut a broker off.";
        objections.extend(objection(reply, consequence, "Broker", brokers));

        // The quorum can do without some voters.
        let voters = affected.filter(|one| credentials.is_voter(one.node));
        lost_voters.extend(voters.clone().map(|one| one.node));
        if !has_majority_without(evidence, &next_leaders, &lost_voters) {
            let consequence = "The voters that stay may be unable to form a majority.";
            objections.extend(objection(reply, consequence, "Voter", voters));
        }
    }
    objections
}

fn has_majority_without(
    evidence: Evidence<'_>,
    next_leaders: &BTreeSet<NodeId>,
    lost_voters: &BTreeSet<NodeId>,
) -> bool {
    let quorum = evidence.quorum();

    // If the quorum must pause for each restart, as with two voters, a refusal would block all of
    // them. The rule for the majority decides then.
    if next_leaders.len() == quorum.voters.len() {
        return true;
    }

    let remaining = next_leaders.difference(lost_voters);
    let ready_count = remaining
        .filter(|id| quorum.is_reliable_voter(**id))
        .count();
    ready_count >= majority(quorum.voters.len())
}

/// Explains the first of the faults. It is final, because only the operator can mend it.
fn objection<'a>(
    reply: Reply,
    consequence: &str,
    noun: &str,
    faults: impl Iterator<Item = OutdatedCredential<'a>>,
) -> Option<Objection> {
    let faults = Vec::from_iter(faults);
    let group = FaultGroup::all(&faults).into_iter().next()?;
    Some(Objection {
        reply,
        is_final: true,
        lines: vec![
            format!("{consequence} {}", group.statement(noun)),
            group.fix(&noun.to_lowercase()),
        ],
    })
}

/// The line to add to a yes if a possible next leader has an unknown truststore.
pub(super) fn warning(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> Option<String> {
    let mut unchecked_voters = next_leaders(evidence, nodes);
    if unchecked_voters.is_empty() {
        return None;
    }

    let credentials = VoterCredentials::of(&evidence.facts.controllers());
    unchecked_voters.retain(|voter| credentials.cannot_check_brokers_at(*voter));
    (!unchecked_voters.is_empty()).then(|| {
        format!(
            "Not checked: whether the truststore of {} accepts the brokers' certificates.",
            noun_with_names("voter", unchecked_voters)
        )
    })
}
