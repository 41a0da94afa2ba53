//! Keeps reporting a problem that comes and goes. Otherwise the status page would flip back and
//! forth, and no alert with a `for` clause would ever fire. A problem that has occurred only once
//! is no longer reported as soon as it ends.

use std::collections::BTreeMap;

use kraftd_core::types::format::{age_ms, clock};
use kraftd_core::types::{NodeId, Timestamp};

use super::checks::table::Check;
use super::context::OperationContext;
use super::facts::cluster::PastProblem;
use super::facts::subject::Subject;
use super::finding::{Finding, Severity};
use super::verdict::Verdict;

/// A problem counts as recurring if it returns within this time. It is then reported until it has
/// been absent for this time.
const RECURRENCE_WINDOW_MS: u64 = 120_000;

const RECURRENCE_ADVICE: &str = "The problem recurred within 2 minutes, so it is reported until it \
    has been absent for 2 minutes. Look for the cause in the node's log.";

/// The problems that a running node has seen recently.
#[derive(Default)]
pub struct Recurrences {
    /// The key is the id of the affected node and the name of the check.
    occurrences: BTreeMap<(NodeId, &'static str), Occurrence>,
}

/// The recent history of one problem at one node.
struct Occurrence {
    latest_problem: PastProblem,
    /// Whether the newest verdict had the problem.
    is_present: bool,
    /// Whether the problem has ended and come back.
    has_returned: bool,
}

impl Recurrences {
    /// Records which problems a verdict has. The caller must call this every few seconds, with the
    /// verdict for the whole cluster.
    pub fn record_verdict(&mut self, subject: &Subject<'_>, verdict: &Verdict) {
        let now = subject.now;
        let mut earlier_occurrences = std::mem::take(&mut self.occurrences);
        earlier_occurrences.retain(|_, occurrence| occurrence.is_recent(now));

        for problem in verdict.problems() {
            let Some(node) = problem.node() else {
                continue;
            };
            let key = (node, problem.check.name());
            // If a check has several findings for one node, record only the first, which is the
            // worst.
            if !is_occurrence(&verdict.context, problem) || self.occurrences.contains_key(&key) {
                continue;
            }

            let previous_occurrence = earlier_occurrences.remove(&key);
            let occurrence = Occurrence {
                latest_problem: to_past_problem(problem, now),
                is_present: true,
                has_returned: previous_occurrence
                    .is_some_and(|old| old.has_returned || !old.is_present),
            };
            self.occurrences.insert(key, occurrence);
        }

        // The remaining earlier problems are not in this verdict, or `is_occurrence` has rejected
        // them. Keep them, to notice if they return.
        for (key, mut occurrence) in earlier_occurrences {
            occurrence.is_present &= may_still_be_present(verdict, key);
            self.occurrences.insert(key, occurrence);
        }
    }

    /// The problems that have ended and come back, and were last seen within
    /// `RECURRENCE_WINDOW_MS`.
    pub fn recurring_problems(&self, now: Timestamp) -> Vec<PastProblem> {
        let occurrences = self.occurrences.values();
        let recurring_occurrences =
            occurrences.filter(|occurrence| occurrence.has_returned && occurrence.is_recent(now));
        recurring_occurrences
            .map(|occurrence| occurrence.latest_problem.clone())
            .collect()
    }
}

impl Occurrence {
    fn is_recent(&self, now: Timestamp) -> bool {
        age_ms(self.latest_problem.last_seen, now) < RECURRENCE_WINDOW_MS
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

/// The finding for a recurring problem that is absent at the moment. It lists no affected
/// partitions and no remedies, because those apply only while the problem is present.
fn finding_for_absent_problem(past_problem: &PastProblem, now: Timestamp) -> Option<Finding> {
    let severity = if past_problem.is_critical {
        Severity::Critical
    } else {
        Severity::Degraded
    };
    let text = format!(
        "A problem comes and goes, and was last seen at {}: {}",
        clock(past_problem.last_seen, now),
        past_problem.text
    );

    Some(Finding {
        absent_since: Some(past_problem.last_seen),
        brokers: past_problem.brokers.clone(),
        controller: past_problem.controller,
        topics: past_problem.topics.clone(),
        ..Finding::with_severity(
            Check::from_name(past_problem.check)?,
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

/// Whether a problem that is not recorded as an occurrence this time may nevertheless continue.
/// Without this test, one outage of a voter would count as recurring if an election or a slow start
/// briefly hides it.
fn may_still_be_present(verdict: &Verdict, (node, check): (NodeId, &str)) -> bool {
    let is_same = |finding: &Finding| finding.node() == Some(node) && finding.check.name() == check;
    let mut present_problems = verdict
        .problems()
        .filter(|finding| finding.absent_since.is_none() && finding.brokers.is_empty());
    present_problems.any(is_same) || verdict.context.awaits_first_response(node)
}

/// Adds a finding for each recurring problem that the checks have not found this time.
pub(super) fn add_absent_problems(subject: &Subject<'_>, findings: &mut Vec<Finding>) {
    let past_problems = subject.facts.recurring_problems.iter();
    for absent_finding in
        past_problems.filter_map(|past| finding_for_absent_problem(past, subject.now))
    {
        let is_present = findings.iter().any(|finding| {
            finding.check == absent_finding.check && finding.node() == absent_finding.node()
        });
        // A problem without brokers is about a voter, and so affects the whole quorum. It is
        // reported even if the user has asked only about one topic or broker.
        let is_in_scope = absent_finding.brokers.is_empty()
            || subject.scope_involves_any(&absent_finding.brokers);

        if is_in_scope && !is_present {
            findings.push(absent_finding);
        }
    }
}
