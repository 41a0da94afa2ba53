//! Connects the findings of the other rules: a cause that kraftd has observed outranks one that it
//! only infers.

use kraftd_core::types::format::{clock, list};
use kraftd_core::types::report::Stage;

use super::outages;
use super::table::{Check, CheckTrait};
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};

/// Makes each observed cause as severe as the worst finding about its brokers, so that it comes
/// first. Then replaces the actions whose premise kraftd has seen to be false.
pub(crate) fn connect_findings(subject: &Subject<'_>, findings: &mut [Finding]) {
    for index in 0..findings.len() {
        let finding = &findings[index];
        if finding.check.has(CheckTrait::Cause) && finding.severity < Severity::Unknown {
            connect_cause(subject, findings, index);
        }
    }

    for finding in findings {
        for remedy in &mut finding.remedies {
            remedy.action = subject.action_or_inspection(remedy.action.clone());
        }
        finding.remedies.dedup();
    }
}

/// Connects the cause at `cause_index` with the other problems of its brokers. The cause takes
/// their worst severity and, if it explains them, replaces the advice of those that are guesses.
fn connect_cause(subject: &Subject<'_>, findings: &mut [Finding], cause_index: usize) {
    let mut cause = findings[cause_index].clone();
    for other in findings.iter_mut() {
        let is_consequence = other.is_problem()
            && !other.check.has(CheckTrait::Cause)
            && other.brokers.iter().any(|id| cause.brokers.contains(id));
        if !is_consequence {
            continue;
        }

        cause.severity = cause.severity.min(other.severity);
        if cause.check.has(CheckTrait::Explains) && is_guess(subject, other) {
            other.advice = format!("Fix the cause ({}) first, then check again.", cause.check);
            other.remedies.clone_from(&cause.remedies);
        }
    }
    findings[cause_index].severity = cause.severity;
}

/// Whether the finding only infers its cause. The diagnosis of a sick broker is such a guess,
/// unless it says that the broker is hung or unreachable.
fn is_guess(subject: &Subject<'_>, finding: &Finding) -> bool {
    let has_vague_diagnosis = |id| {
        subject
            .quorum()
            .diagnoses()
            .get(id)
            .is_some_and(|diagnosis| !diagnosis.illness.is_grave())
    };
    finding.check.has(CheckTrait::Guess)
        || (finding.check == Check::BrokerSick && finding.brokers.iter().all(has_vague_diagnosis))
}

/// Describes what kraftd saw just before a broker or its log directory failed, and since. The
/// findings that reported those observations have ended with the failure. Each sentence ends with a
/// space.
pub(super) fn describe_possible_causes(subject: &Subject<'_>, id: i32, is_down: bool) -> String {
    let mut sentences = String::new();
    if let Some(disk) = subject.facts.nearly_full_disk(id) {
        sentences += &format!(
            "Its disk with {} was {} % full at the last check, so enlarge that volume first. ",
            list(&disk.paths),
            disk.percent()
        );
    }

    // The other observations explain only the failure of a whole broker.
    if !is_down {
        return sentences;
    }
    let Some((fenced_at, _)) = subject.timeline.broker_state(id) else {
        return sentences;
    };

    let subject_at_failure = Subject {
        as_of: fenced_at,
        ..*subject
    };
    if outages::producer_flood_finding(&subject_at_failure).is_some() {
        sentences += "Just before the failure, new producers flooded the brokers, which can \
                      exhaust the heap: stop that application first. ";
    }

    // A refusal at these stages often names no node.id, so the client may be this broker.
    let refusals = subject.facts.refusals().filter(|refusal| {
        refusal.attempt.stage <= Stage::Authorization && refusal.first >= fenced_at
    });
    if let Some(refusal) = refusals.max_by_key(|refusal| refusal.count) {
        sentences += &format!(
            "Until {}, controller {} kept refusing a client at {}: {}. If that client is this \
             broker, fix that first. ",
            clock(refusal.last, subject.now),
            refusal.controller,
            refusal.attempt.address,
            refusal.attempt.reason.trim_end_matches('.')
        );
    }
    sentences
}
