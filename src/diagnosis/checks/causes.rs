//! Relates the findings of the other rules to each other. A cause that kraftd has observed, such as
//! an unreachable listener, is listed before the problems that it can explain.

use kraftd_core::types::NodeId;
use kraftd_core::types::format::{clock, list};
use kraftd_core::types::report::Stage;

use super::outages;
use super::table::{Check, CheckTrait};
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};
use crate::remedies::{Action, Remedy};

/// Makes each observed cause as severe as the worst finding about its brokers, so that the cause is
/// listed first. Then replaces each suggested action that contradicts an observation, such as
/// starting a broker that is running, with an inspection of the broker.
pub(crate) fn link_causes_to_problems(subject: &Subject<'_>, findings: &mut [Finding]) {
    for index in 0..findings.len() {
        let finding = &findings[index];
        if finding.check.has_trait(CheckTrait::Cause) && finding.severity < Severity::Unknown {
            link_cause_to_problems(subject, findings, index);
        }
    }

    for finding in findings {
        for remedy in &mut finding.remedies {
            remedy.action = subject.action_or_inspection(remedy.action.clone());
        }
        finding.remedies.dedup();
    }
}

/// Relates the cause at `cause_index` to the other problems of the same brokers. The cause gets the
/// worst severity of those problems. If its check has the trait `Explains`, each problem that only
/// guesses its cause gets the advice to fix this cause first.
fn link_cause_to_problems(subject: &Subject<'_>, findings: &mut [Finding], cause_index: usize) {
    let mut cause = findings[cause_index].clone();
    for other in findings.iter_mut() {
        let is_consequence = other.is_problem()
            && !other.check.has_trait(CheckTrait::Cause)
            && other.brokers.iter().any(|id| cause.brokers.contains(id));
        if !is_consequence {
            continue;
        }

        cause.severity = cause.severity.min(other.severity);
        if cause.check.has_trait(CheckTrait::Explains) && only_guesses_cause(subject, other) {
            let step = format!("Fix the cause ({}) first, then check again.", cause.check);
            other.replace_step(step, remedies_with_cause(&cause, other));
        }
    }
    findings[cause_index].severity = cause.severity;
}

/// The remedies of a `problem` that `cause` explains: those of the cause. `replication-broken` does
/// not know which brokers are at fault, and suggests only the first one, which may be healthy. So
/// beside that cause, the problem keeps its own brokers to inspect.
fn remedies_with_cause(cause: &Finding, problem: &Finding) -> Vec<Remedy> {
    let mut remedies = cause.remedies.clone();
    if cause.check == Check::ReplicationBroken {
        let is_further_inspection = |remedy: &&Remedy| {
            matches!(remedy.action, Action::Inspect(_)) && !cause.remedies.contains(remedy)
        };
        let inspections = problem.remedies.iter().filter(is_further_inspection);
        remedies.extend(inspections.cloned());
    }
    remedies
}

/// Whether the finding only infers its cause. That includes the finding for a sick broker, unless
/// the broker was diagnosed as hung or unreachable.
fn only_guesses_cause(subject: &Subject<'_>, finding: &Finding) -> bool {
    let has_vague_diagnosis = |id| {
        subject
            .quorum()
            .diagnoses()
            .get(id)
            .is_some_and(|sick_broker| !sick_broker.sick_reason.needs_failover())
    };
    finding.check.has_trait(CheckTrait::Guess)
        || (finding.check == Check::BrokerSick && finding.brokers.iter().all(has_vague_diagnosis))
}

/// Describes observations that may explain why a broker or its log directory failed: a nearly full
/// disk, a flood of producers, or refused requests. Their own findings may have ended with the
/// failure.
pub(super) fn describe_possible_causes(
    subject: &Subject<'_>,
    id: NodeId,
    is_down: bool,
) -> Vec<String> {
    let mut sentences = Vec::new();
    if let Some(disk) = subject.facts.nearly_full_disk(id) {
        sentences.push(format!(
            "Its disk with {} was {} % full at the last check, so enlarge that volume first.",
            list(&disk.paths),
            disk.percent()
        ));
    }

    // The other observations explain only the failure of a whole broker.
    if !is_down {
        return sentences;
    }
    let Some((fenced_at, _)) = subject.timeline.last_state_event(id) else {
        return sentences;
    };

    let subject_at_failure = Subject {
        as_of: fenced_at,
        ..*subject
    };
    if outages::producer_flood_finding(&subject_at_failure).is_some() {
        let text = "Just before the failure, new producers flooded the brokers, which can \
                    exhaust the heap: stop that application first.";
        sentences.push(text.to_owned());
    }

    // A client that is refused at connection, authentication or authorization has often sent no
    // node id yet, so it may be this broker. A broker that is refused while it runs is fenced only
    // a session later.
    let refusals = subject.facts.refusals().filter(|refusal| {
        let may_have_cut_off = refusal.goes_on && !subject.facts.is_dead_or_hung(id);
        refusal.attempt.stage <= Stage::Authorization
            && (refusal.first >= fenced_at || may_have_cut_off)
    });
    if let Some(refusal) = refusals.max_by_key(|refusal| refusal.count) {
        sentences.push(format!(
            "Until {}, controller {} kept refusing a client at {}: {}. If that client is this \
             broker, fix that first.",
            clock(refusal.last, subject.now),
            refusal.controller,
            refusal.attempt.address,
            refusal.attempt.reason.trim_end_matches('.')
        ));
    }
    sentences
}
