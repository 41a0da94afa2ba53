//! The rules for the quorum. They compare the answers of the controllers, whether a command has
//! just collected those, or a running node keeps them current.

mod leader;
mod voters;

use kraftd_core::node::Status;
use kraftd_core::types::Timestamp;

use super::table::Check;
use super::{node, refusals};
use crate::context::QuorumPhase;
use crate::facts::cluster::ClusterFacts;
use crate::facts::members::Quorum;
use crate::facts::since::Since;
use crate::finding::{Finding, Severity};
use crate::health;
use crate::remedies::Action;

/// The findings of `kraftd quorum`. `own` is the status of the node that has the answers.
pub fn contradictions(quorum: &Quorum<'_>, own: Option<&Status>) -> Vec<Finding> {
    let split = leader::two_histories(quorum).filter(|_| quorum.java_voters().is_empty());
    // The usual advice for a quorum without a leader would mislead.
    if split.is_some() && quorum.leader().is_none() {
        let members = quorum.members.iter().filter(|_| !quorum.is_outside);
        let missing = members.filter_map(|member| voters::unreachable(quorum, member));
        let mut all = Vec::from_iter(split.into_iter().chain(missing));
        voters::warn_of_fatal_faults(quorum, own, &mut all);
        return all;
    }

    let phase = QuorumPhase::of(quorum, own);
    let no_leader = match (phase, own) {
        (QuorumPhase::Forming, _) => Some(leader::first_election(quorum)),
        (QuorumPhase::HandingOver, Some(status)) => Some(leader::handover(status)),
        (QuorumPhase::Leaderless, Some(status)) => Some(lost_leader(quorum, status)),
        (_, Some(_)) => None,
        (_, None) => leader::missing_leader(quorum),
    };
    let mut all = Vec::from_iter(no_leader.or_else(|| leader::waits_for_leaders_disk(quorum)));
    all.extend(split);
    all.extend(
        quorum
            .members
            .iter()
            .flat_map(|member| voters::of_member(quorum, member)),
    );
    all.extend(voters::other_addresses(quorum));

    // A voter of a new cluster has no log that its start could harm.
    if phase != QuorumPhase::Forming {
        voters::warn_of_fatal_faults(quorum, own, &mut all);
    }
    all
}

/// A node knows since when it has had no leader.
fn lost_leader(quorum: &Quorum<'_>, status: &Status) -> Finding {
    Finding {
        text: node::no_leader(status, status.at),
        since: Some(Since::exactly(status.leader_since)),
        ..leader::no_leader(quorum)
    }
}

fn own_status(facts: &ClusterFacts) -> Option<&Status> {
    facts.node.as_ref().map(|node| &*node.status)
}

/// Whether no leader can serve the metadata log.
pub fn lacks_leader(facts: &ClusterFacts) -> bool {
    let quorum = facts.controllers();
    let is_unanswered = quorum.views.is_empty() && !facts.answers.is_empty();
    is_unanswered || is_leaderless(&quorum, &contradictions(&quorum, own_status(facts)))
}

fn is_leaderless(quorum: &Quorum<'_>, found: &[Finding]) -> bool {
    let mut checks = found.iter().map(|finding| finding.check);
    quorum.leader().is_none()
        && checks.any(|check| matches!(check, Check::NoLeader | Check::TwoHistories))
}

/// A stop must not rely on a voter that has a finding, although that voter may fetch.
pub fn doubt_voters(facts: &mut ClusterFacts) {
    let mut found = contradictions(&facts.controllers(), own_status(facts));
    found.retain(|finding| finding.check != Check::SharedId);
    for voter in &mut facts.quorum.voters {
        voter.is_doubted = found
            .iter()
            .any(|finding| finding.controller == Some(voter.key.id.0));
    }
}

/// The contradictions with their severities, and what the kraftd controllers report themselves.
pub fn findings(facts: &ClusterFacts, now: Timestamp) -> Vec<Finding> {
    let (quorum, own) = (facts.controllers(), own_status(facts));
    let mut all = contradictions(&quorum, own);
    let is_hidden = |found: &Finding| matches!(found.check, Check::OutOfReach | Check::Denied);
    let is_unknown = own.is_none() && (quorum.views.is_empty() || all.iter().any(is_hidden));
    let is_outage =
        is_leaderless(&quorum, &all) && !QuorumPhase::of(&quorum, own).is_in_transition();
    for found in all.iter_mut().filter(|found| found.is_problem()) {
        if is_unknown {
            found.severity = Severity::Unknown;
        } else if is_outage || found.check == Check::CommitsStalled {
            found.severity = Severity::Critical;
        }
    }
    if let Some(status) = own {
        add_details(&mut all, &quorum, status);
    }
    all.extend(facts.quorum.notes.iter().filter_map(node::of_note));
    let reported = quorum.own_views().flat_map(|view| {
        view.report
            .findings
            .iter()
            .map(|found| node::of_reported(view.key.id, found))
    });
    let of_nodes = facts.node.iter().flat_map(|own| node::findings(own, now));
    for found in of_nodes.chain(reported) {
        let is_stalled = |known: &Finding| known.check == Check::CommitsStalled;
        if !(is_stalled(&found) && all.iter().any(is_stalled)) {
            all.push(found);
        }
    }
    let refused = quorum
        .own_views()
        .flat_map(|view| view.report.refusals.clone());
    all.extend(refusals::findings(
        &Vec::from_iter(refused),
        &facts.quorum,
        now,
    ));
    all
}

/// A node knows since when a voter is missing. Its page cannot show the table of `kraftd quorum`.
fn add_details(all: &mut [Finding], quorum: &Quorum<'_>, status: &Status) {
    let mut has_command = quorum.views.is_empty();
    for found in all {
        let voter = status
            .voters
            .iter()
            .find(|voter| Some(voter.id.0) == found.controller);
        if let Some(fault) = voter.and_then(|voter| health::fault(status, voter)) {
            found.since = Some(Since::exactly(fault.since));
            if found.remedies.is_empty() && !std::mem::replace(&mut has_command, true) {
                found
                    .remedies
                    .push(Action::CompareControllers(voters::tool_address(quorum)).into());
            }
        }
    }
}
