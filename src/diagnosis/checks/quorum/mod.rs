//! The diagnostic rules for the controller quorum. The rules compare the controllers' responses,
//! which a command has just collected or which a running node refreshes continuously.

mod addresses;
mod leader;
mod reachability;
mod voters;

use kraftd_core::node::Status;
use kraftd_core::types::Timestamp;

use super::table::Check;
use super::{credentials, node, refusals};
use crate::context::QuorumPhase;
use crate::facts::cluster::ClusterFacts;
use crate::facts::credentials::VoterCredentials;
use crate::facts::members::Quorum;
use crate::facts::since::Since;
use crate::finding::{Finding, Severity};
use crate::health;
use crate::remedies::Action;

/// Compares the controllers' responses, and returns the findings that `kraftd quorum` prints.
/// `local_status` is the status of the running node that has collected the responses, or `None` in
/// a command.
pub fn compare_controllers(quorum: &Quorum<'_>, local_status: Option<&Status>) -> Vec<Finding> {
    // Java controllers do not halt for conflicting metadata logs. So if any voter runs Java, the
    // conflict is reported for each halted kraftd voter, and not for the whole quorum.
    let log_conflict = if quorum.java_voters().is_empty() {
        leader::conflicting_logs_finding(quorum)
    } else {
        None
    };

    // Conflicting logs explain why there is no leader, so omit the usual `no-leader` finding, whose
    // advice would mislead.
    if log_conflict.is_some() && quorum.leader().is_none() {
        let mut findings = Vec::from_iter(log_conflict);
        if !quorum.is_outside_network {
            let members = quorum.members.iter();
            findings.extend(
                members
                    .filter_map(|member| reachability::unreachable_member_finding(quorum, member)),
            );
        }
        reachability::warn_of_fatal_faults(quorum, local_status, &mut findings);
        return findings;
    }

    let phase = QuorumPhase::of(quorum, local_status);
    let no_leader_finding = match (phase, local_status) {
        (QuorumPhase::Forming, _) => Some(leader::first_election_finding(quorum)),
        (QuorumPhase::HandingOver, Some(status)) => Some(leader::handover_finding(status)),
        (QuorumPhase::Leaderless, Some(status)) => Some(lost_leader_finding(quorum, status)),
        (_, Some(_)) => None,
        (_, None) => leader::missing_leader_finding(quorum),
    };

    let mut findings =
        Vec::from_iter(no_leader_finding.or_else(|| leader::leader_disk_stall_finding(quorum)));
    findings.extend(log_conflict);
    findings.extend(
        quorum
            .members
            .iter()
            .flat_map(|member| voters::member_findings(quorum, member)),
    );
    findings.extend(credentials::voter_findings(&VoterCredentials::of(quorum)));
    findings.extend(addresses::other_address_findings(quorum));

    // In a new cluster, the voters have empty logs, so starting one cannot lose metadata and needs
    // no warning.
    if phase != QuorumPhase::Forming {
        reachability::warn_of_fatal_faults(quorum, local_status, &mut findings);
    }
    findings
}

/// Builds the finding for a running node that has no leader. Unlike a command, the node knows since
/// when the leader has been missing.
fn lost_leader_finding(quorum: &Quorum<'_>, status: &Status) -> Finding {
    Finding {
        text: node::describe_missing_leader(status, status.at),
        since: Some(Since::exactly(status.leader_since)),
        ..leader::leaderless_quorum_finding(quorum)
    }
}

fn local_status_in(facts: &ClusterFacts) -> Option<&Status> {
    facts.local_node.as_ref().map(|node| &*node.status)
}

/// Whether no controller responds or the quorum has no leader, so that the metadata log cannot be
/// fetched.
pub fn lacks_leader(facts: &ClusterFacts) -> bool {
    let quorum = facts.controllers();
    let no_controller_responds = quorum.views.is_empty() && !facts.answers.is_empty();
    no_controller_responds
        || is_leaderless(
            &quorum,
            &compare_controllers(&quorum, local_status_in(facts)),
        )
}

fn is_leaderless(quorum: &Quorum<'_>, findings: &[Finding]) -> bool {
    let mut checks = findings.iter().map(|finding| finding.check);
    quorum.leader().is_none()
        && checks.any(|check| matches!(check, Check::NoLeader | Check::TwoHistories))
}

/// Sets `may_not_vote` on each voter that has a finding. When deciding whether another node can be
/// stopped, such a voter does not count toward the majority, even if it fetches.
///
/// Two checks do not count. `shared-id` is about another process. Outdated credentials matter only
/// if the leader changes, which `stop/credentials.rs` considers.
pub fn mark_voters_with_findings(facts: &mut ClusterFacts) {
    let mut findings = compare_controllers(&facts.controllers(), local_status_in(facts));
    findings
        .retain(|finding| !matches!(finding.check, Check::SharedId | Check::CredentialsOutdated));

    for voter in &mut facts.quorum.voters {
        voter.may_not_vote = findings
            .iter()
            .any(|finding| finding.controller == Some(voter.key.id));
    }
}

/// Returns all findings about the quorum: the results of [`compare_controllers`] with their final
/// severities, and the findings that the kraftd controllers report themselves.
pub fn findings(facts: &ClusterFacts, now: Timestamp) -> Vec<Finding> {
    let quorum = facts.controllers();
    let local_status = local_status_in(facts);

    let mut findings = compare_controllers(&quorum, local_status);
    adjust_severities(&mut findings, &quorum, local_status);
    if let Some(status) = local_status {
        add_voter_fault_times(&mut findings, &quorum, status);
    }

    findings.extend(
        facts
            .quorum
            .broker_notes
            .iter()
            .filter_map(node::finding_from_note),
    );

    findings.extend(credentials::broker_findings(&VoterCredentials::of(&quorum)));

    // Several nodes can report that the commits have stalled, but one such finding is enough.
    let local_findings = facts
        .local_node
        .iter()
        .flat_map(|local_node| node::findings(local_node, now));
    let reported_findings = quorum.local_statuses().flat_map(|view| {
        view.report
            .findings
            .iter()
            .map(|finding| node::finding_from_report(view.key.id, finding))
    });
    let is_stall = |finding: &Finding| finding.check == Check::CommitsStalled;
    for finding in local_findings.chain(reported_findings) {
        let is_duplicate = is_stall(&finding) && findings.iter().any(is_stall);
        if !is_duplicate {
            findings.push(finding);
        }
    }

    let reported_refusals = Vec::from_iter(
        quorum
            .local_statuses()
            .flat_map(|view| view.report.refusals.clone()),
    );
    findings.extend(refusals::findings(&reported_refusals, &facts.quorum, now));

    // The brokers' registrations are among the lost records. The usual advice for a refused broker
    // is a restart, which would cost an older broker its copy of those records.
    let is_loss = |finding: &Finding| finding.check == Check::MetadataLost && finding.is_problem();
    if findings.iter().any(is_loss) {
        findings.retain(|finding| finding.check != Check::RegistrationRefused);
    }
    findings
}

/// Sets the severity of all problems to Unknown if a command cannot query the quorum, or to
/// Critical if the quorum has unexpectedly lost its leader. Stalled commits are Critical too.
fn adjust_severities(findings: &mut [Finding], quorum: &Quorum<'_>, local_status: Option<&Status>) {
    let hides_quorum =
        |finding: &Finding| matches!(finding.check, Check::OutOfReach | Check::Denied);
    let is_unknown =
        local_status.is_none() && (quorum.views.is_empty() || findings.iter().any(hides_quorum));
    let is_outage = is_leaderless(quorum, findings)
        && !QuorumPhase::of(quorum, local_status).is_in_transition();

    for problem in findings.iter_mut().filter(|finding| finding.is_problem()) {
        if is_unknown {
            problem.severity = Severity::Unknown;
        } else if is_outage || problem.check == Check::CommitsStalled {
            problem.severity = Severity::Critical;
        }
    }
}

/// Adds to the finding of each missing or lagging voter since when the fault exists, which only a
/// running node knows. The first such finding without a remedy also gets `kraftd quorum` as its
/// remedy, because the node's status page cannot show that command's table.
fn add_voter_fault_times(findings: &mut [Finding], quorum: &Quorum<'_>, status: &Status) {
    // The command needs the address of a controller that has responded.
    let mut needs_command = !quorum.views.is_empty();
    for finding in findings {
        let mut known_voters = status.voters.iter();
        let voter = known_voters.find(|voter| Some(voter.id) == finding.controller);
        let Some(fault) = voter.and_then(|voter| health::replica_fault(status, voter)) else {
            continue;
        };

        finding.since = Some(Since::exactly(fault.since));
        if needs_command && finding.remedies.is_empty() {
            needs_command = false;
            let command = Action::CompareControllers(reachability::address_for_kafka_tools(quorum));
            finding.remedies.push(command.into());
        }
    }
}
