//! Keeps reporting a problem that comes and goes. Otherwise the status page would flip back and
//! forth, and no alert with a `for` clause would ever fire. A problem that has occurred only once
//! is no longer reported as soon as it ends.

use std::collections::BTreeMap;

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::{age_ms, clock};

use super::checks::table::Check;
use super::context::OperationContext;
use super::facts::cluster::PastProblem;
use super::facts::subject::Subject;
use super::finding::{Finding, Severity};
use super::verdict::Verdict;

/// A problem that returns within this time is reported until it has been absent for this time.
const HOLD_MS: u64 = 120_000;

const RECURRENCE_ADVICE: &str = "The problem recurred within 2 minutes, so it is reported until it \
    has been absent for 2 minutes. Look for the cause in the node's log.";

/// The problems that a running node has seen recently.
#[derive(Default)]
pub struct Recurrences {
    /// The key is the id of the affected node and the name of the check.
    seen: BTreeMap<(i32, &'static str), Occurrence>,
}

/// The recent history of one problem at one node.
struct Occurrence {
    last: PastProblem,
    /// Whether the newest verdict had the problem.
    is_present: bool,
    /// Whether the problem has ended and come back.
    has_returned: bool,
}

impl Recurrences {
    /// Records the problems of a verdict. The caller must do so every few seconds, with the verdict
    /// for the whole cluster.
    pub fn record_verdict(&mut self, subject: &Subject<'_>, verdict: &Verdict) {
        let now = subject.now;
        let mut earlier = std::mem::take(&mut self.seen);
        earlier.retain(|_, occurrence| occurrence.is_recent(now));

        for problem in verdict.problems() {
            let Some(node) = problem.node() else {
                continue;
            };
            let key = (node, problem.check.name());
            // Of several findings with one key, the first is the worst.
            if !is_occurrence(&verdict.context, problem) || self.seen.contains_key(&key) {
                continue;
            }

            let before = earlier.remove(&key);
            let occurrence = Occurrence {
                last: to_past_problem(problem, now),
                is_present: true,
                has_returned: before.is_some_and(|old| old.has_returned || !old.is_present),
            };
            self.seen.insert(key, occurrence);
        }

        // The remaining problems are absent from this verdict, or do not count in it.
        for (key, mut occurrence) in earlier {
            occurrence.is_present &= may_still_be_present(verdict, key);
            self.seen.insert(key, occurrence);
        }
    }

    /// The problems that have come back, and have not been absent for long enough since.
    pub fn recurring_problems(&self, now: Timestamp) -> Vec<PastProblem> {
        let occurrences = self.seen.values();
        let recurring =
            occurrences.filter(|occurrence| occurrence.has_returned && occurrence.is_recent(now));
        recurring
            .map(|occurrence| occurrence.last.clone())
            .collect()
    }
}

impl Occurrence {
    fn is_recent(&self, now: Timestamp) -> bool {
        age_ms(self.last.last_seen, now) < HOLD_MS
    }
}

fn to_past_problem(problem: &Finding, now: Timestamp) -> PastProblem {
    PastProblem {
        check: problem.check.name(),
        is_critical: problem.severity == Severity::Critical,
        text: problem.text.clone(),
        last_seen: now,
        brokers: problem.brokers.clone(),
        controller: problem.controller,
        topics: problem.topics.clone(),
    }
}

/// The finding for a recurring problem that is absent at the moment. It has no effects and no
/// remedies, because their premises do not hold while the problem is absent.
fn finding_for_absent_problem(past: &PastProblem, now: Timestamp) -> Option<Finding> {
    let severity = if past.is_critical {
        Severity::Critical
    } else {
        Severity::Degraded
    };
    let text = format!(
        "A problem comes and goes, and was last seen at {}: {}",
        clock(past.last_seen, now),
        past.text
    );

    Some(Finding {
        absent_since: Some(past.last_seen),
        brokers: past.brokers.clone(),
        controller: past.controller,
        topics: past.topics.clone(),
        ..Finding::new(
            Check::from_name(past.check)?,
            severity,
            text,
            RECURRENCE_ADVICE,
        )
    })
}

/// Whether the finding counts as an occurrence of a problem: it is observed at the moment, and is
/// no normal part of an operation such as a restart.
fn is_occurrence(context: &OperationContext, finding: &Finding) -> bool {
    let is_observed = finding.absent_since.is_none() && finding.severity < Severity::Unknown;
    is_observed && finding.check != Check::NotReady && !context.is_expected(finding)
}

/// Whether a problem that does not count at the moment may never have ended. Otherwise one outage
/// of a voter would count twice if an election or a slow start interrupts its finding.
fn may_still_be_present(verdict: &Verdict, (node, check): (i32, &str)) -> bool {
    let is_same = |finding: &Finding| finding.node() == Some(node) && finding.check.name() == check;
    let mut present = verdict
        .problems()
        .filter(|finding| finding.absent_since.is_none() && finding.brokers.is_empty());
    present.any(is_same) || verdict.context.awaits_first_response(node)
}

/// Adds a finding for each recurring problem that the checks have not found this time.
pub(super) fn add_absent(subject: &Subject<'_>, findings: &mut Vec<Finding>) {
    let past_problems = subject.facts.recurring.iter();
    for recurring in past_problems.filter_map(|past| finding_for_absent_problem(past, subject.now))
    {
        let is_present = findings
            .iter()
            .any(|finding| finding.check == recurring.check && finding.node() == recurring.node());
        // A problem of a voter affects the whole quorum, so it is in scope for any topic or broker.
        let is_in_scope = recurring.brokers.is_empty() || subject.concerns(&recurring.brokers);

        if is_in_scope && !is_present {
            findings.push(recurring);
        }
    }
}
