//! The findings about queried addresses that belong to no member of the quorum.

use kraftd_common::reason::CallStep;

use super::reachability::FATAL_FAULT_WARNING;
use crate::facts::members::{Controller, Quorum};
use crate::facts::voter::{Answer, AnswerRoute};
use crate::{Check, Finding};

/// Whether nothing listens at an address that the user has given, while the quorum has a leader and
/// this process can reach the advertised addresses, and no voter has that address.
fn is_outdated_address(quorum: &Quorum<'_>, answer: &Answer) -> bool {
    let step = answer.failure().map(|failure| failure.step);
    let mut members = quorum.members.iter();
    matches!(step, Some(CallStep::Name | CallStep::Connect))
        && quorum.leader().is_some()
        && !quorum.is_outside_network
        && members.all(|member| is_alias(answer, member) == Some(false))
}

/// Whether the address of a failed query is another name of a member that does not respond either.
/// `None` if that depends on a name that has not resolved.
fn is_alias(answer: &Answer, member: &Controller<'_>) -> Option<bool> {
    let Some(own) = member.answer else {
        return Some(false);
    };
    let (Some(failure), Some(own_failure)) = (answer.failure(), own.failure()) else {
        return Some(false);
    };

    let have_resolved = !failure.tried.is_empty() && !own_failure.tried.is_empty();
    if have_resolved {
        let mut tried = failure.tried.iter();
        return Some(tried.any(|socket| own_failure.tried.contains(socket)));
    }
    answer.address.differs_from(&own.address).then_some(false)
}

/// Builds the finding for an outdated address in the operator's list of controllers. The cluster
/// itself has no problem.
fn outdated_address_finding(answer: &Answer) -> Finding {
    let address = &answer.address;
    let text = match answer.failure().map(|failure| failure.step) {
        Some(CallStep::Name) => {
            format!("{address} does not resolve, and no voter advertises that name.")
        }
        _ => format!("No controller listens at {address}, and no voter has that address."),
    };
    let advice = "If that controller was removed, take its address out of --bootstrap-controller, \
                  or out of the saved connection profile. If it has moved, put in its new one.";
    Finding::new(Check::GhostRegistration, text, advice)
}

/// Reports the failed queries and foreign clusters at addresses that belong to no known controller.
/// If the voter set is unknown, any of these addresses may belong to a voter.
pub(super) fn other_address_findings(quorum: &Quorum<'_>) -> Vec<Finding> {
    let answers = quorum.answers.iter().filter(|answer| {
        let is_of_member = quorum.members.iter().any(|member| {
            member.address.as_ref() == Some(&answer.address)
                || is_alias(answer, member) == Some(true)
        });
        (answer.route == AnswerRoute::UserGiven
            || (quorum.voters.is_empty() && !quorum.is_outside_network))
            && !is_of_member
    });

    let unreachable_finding = |text: String| {
        let step = "Unless that error names the cause, check the address, and that a controller \
                    is running there.";
        let mut finding = Finding::new(Check::Unreachable, text, step);
        if quorum.voters.is_empty() && !quorum.views.is_empty() {
            finding.advice.add_warning(FATAL_FAULT_WARNING);
        }
        finding
    };

    let findings = answers.filter_map(|answer| {
        let address = &answer.address;
        Some(match &answer.view {
            Err(_) if is_outdated_address(quorum, answer) => outdated_address_finding(answer),
            Err(_) => unreachable_finding(format!(
                "Cannot query a controller at {address}: {}.",
                answer.failure()?.error
            )),
            Ok(view) => Finding::new(
                Check::OtherCluster,
                format!(
                    "{address} belongs to cluster {}.",
                    quorum.foreign_cluster_id(view)?
                ),
                "Check the address, and the cluster id that the node was formatted with.",
            ),
        })
    });
    findings.collect()
}
