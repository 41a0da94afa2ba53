//! What kraftd has observed outranks what it infers. These rules connect the findings of others.

use kraftd_core::types::format::{clock, list};
use kraftd_core::types::report::Stage;

use super::outages;
use super::table::Trait;
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};

/// Makes each observed cause as severe as the worst finding about its brokers, so that it comes
/// first. Then replaces the actions whose premise kraftd has seen to be false.
pub(crate) fn connect(subject: &Subject<'_>, findings: &mut [Finding]) {
    for at in 0..findings.len() {
        if !findings[at].check.has(Trait::Cause) || findings[at].severity >= Severity::Unknown {
            continue;
        }
        let mut cause = findings[at].clone();
        let others = findings
            .iter_mut()
            .filter(|other| other.is_problem() && !other.check.has(Trait::Cause));
        for other in
            others.filter(|other| other.brokers.iter().any(|id| cause.brokers.contains(id)))
        {
            cause.severity = cause.severity.min(other.severity);
            if cause.check.has(Trait::Explains) && is_guess(subject, other) {
                other.advice = format!("Fix the cause ({}) first, then check again.", cause.check);
                other.remedies.clone_from(&cause.remedies);
            }
        }
        findings[at].severity = cause.severity;
    }
    for found in findings {
        for remedy in &mut found.remedies {
            remedy.action = subject.checked(remedy.action.clone());
        }
        found.remedies.dedup();
    }
}

/// The diagnosis of a sick broker is a guess unless it names a culprit.
fn is_guess(subject: &Subject<'_>, finding: &Finding) -> bool {
    let is_vague = |id| {
        subject
            .quorum()
            .diagnoses()
            .get(id)
            .is_some_and(|sick| !sick.illness.is_grave())
    };
    finding.check.has(Trait::Guess)
        || (finding.check == super::table::Check::BrokerSick
            && finding.brokers.iter().all(is_vague))
}

/// What kraftd saw just before a broker or its directory failed, and since. The findings about
/// that have ended with the failure. Each sentence ends with a space.
pub(super) fn possible_causes(subject: &Subject<'_>, id: i32, is_down: bool) -> String {
    let mut sentences = Vec::from_iter(subject.facts.filled_disk(id).map(|disk| {
        format!(
            "Its disk with {} was {} % full at the last check, so enlarge that volume first. ",
            list(&disk.paths),
            disk.percent()
        )
    }));
    let Some((fenced_at, _)) = subject.timeline.broker_state(id).filter(|_| is_down) else {
        return sentences.concat();
    };
    sentences.extend(
        outages::flood(&Subject {
            as_of: fenced_at,
            ..*subject
        })
        .map(|_| {
            "Just before the failure, new producers flooded the brokers, which can exhaust the \
         heap: stop that application first. "
                .to_owned()
        }),
    );
    // A client without a login has not told its node.id.
    let refusals = subject.facts.refusals().filter(|refusal| {
        refusal.attempt.stage <= Stage::Authorization && refusal.first >= fenced_at
    });
    sentences.extend(refusals.max_by_key(|refusal| refusal.count).map(|refusal| {
        format!(
            "Until {}, controller {} kept refusing a client at {}: {}. If that client is this \
             broker, fix that first. ",
            clock(refusal.last, subject.now),
            refusal.controller,
            refusal.attempt.address,
            refusal.attempt.reason.trim_end_matches('.')
        )
    }));
    sentences.concat()
}
