//! Keeps a problem that comes and goes. Otherwise the page would flip, and no alert with a `for`
//! clause would ever fire. A problem that has occurred once ends at once.

use std::collections::BTreeMap;

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::{age_ms, clock};

use super::checks::table::Check;
use super::context::Context;
use super::facts::cluster::PastProblem;
use super::facts::subject::Subject;
use super::finding::{Finding, Severity};
use super::verdict::Verdict;

/// A problem that returns within this time stays until it has been absent for this time.
const HOLD_MS: u64 = 120_000;

const ADVICE: &str = "The problem recurred within 2 minutes, so it is reported until it has been \
    absent for 2 minutes. Look for the cause in the node's log.";

/// The problems that a running node has seen lately, by node and name of the check.
#[derive(Default)]
pub struct Recurrences {
    seen: BTreeMap<(i32, &'static str), Occurrence>,
}

struct Occurrence {
    last: PastProblem,
    /// Whether the newest verdict had the problem.
    is_present: bool,
    has_returned: bool,
}

impl Recurrences {
    /// Call this every few seconds, with the verdict of the whole cluster.
    pub fn note(&mut self, subject: &Subject<'_>, verdict: &Verdict) {
        let now = subject.now;
        let mut earlier = std::mem::take(&mut self.seen);
        earlier.retain(|_, occurrence| occurrence.is_recent(now));

        for problem in verdict.problems() {
            let Some(node) = problem.node() else {
                continue;
            };
            let key = (node, problem.check.name());
            // Of several findings with one key, the first is the worst.
            if !counts(&verdict.context, problem) || self.seen.contains_key(&key) {
                continue;
            }

            let before = earlier.remove(&key);
            let occurrence = Occurrence {
                last: remember(problem, now),
                is_present: true,
                has_returned: before.is_some_and(|old| old.has_returned || !old.is_present),
            };
            self.seen.insert(key, occurrence);
        }

        for (key, mut occurrence) in earlier {
            occurrence.is_present &= may_persist(verdict, key);
            self.seen.insert(key, occurrence);
        }
    }

    /// The problems that have returned, and have not stayed away for long enough since.
    pub fn held(&self, now: Timestamp) -> Vec<PastProblem> {
        let occurrences = self.seen.values();
        let held =
            occurrences.filter(|occurrence| occurrence.has_returned && occurrence.is_recent(now));
        held.map(|occurrence| occurrence.last.clone()).collect()
    }
}

impl Occurrence {
    fn is_recent(&self, now: Timestamp) -> bool {
        age_ms(self.last.last_seen, now) < HOLD_MS
    }
}

fn remember(problem: &Finding, now: Timestamp) -> PastProblem {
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

/// The finding has no effects and no remedies, because their premise does not hold at the moment.
fn recall(past: &PastProblem, now: Timestamp) -> Option<Finding> {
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
        ..Finding::new(Check::named(past.check)?, severity, text, ADVICE)
    })
}

/// Whether the finding is an occurrence of a problem.
fn counts(context: &Context, finding: &Finding) -> bool {
    let is_observed = finding.absent_since.is_none() && finding.severity < Severity::Unknown;
    is_observed && finding.check != Check::NotReady && !context.is_expected(finding)
}

/// Whether a problem that does not count at the moment may never have ended. Otherwise one outage
/// of a voter would count twice if an election or a slow start interrupts its finding.
fn may_persist(verdict: &Verdict, (node, check): (i32, &str)) -> bool {
    let is_same = |found: &Finding| found.node() == Some(node) && found.check.name() == check;
    let mut present = verdict
        .problems()
        .filter(|found| found.absent_since.is_none() && found.brokers.is_empty());
    present.any(is_same) || verdict.context.awaits_first_response(node)
}

/// Adds each recurring problem that the rules have not found this time.
pub(super) fn add_absent(subject: &Subject<'_>, findings: &mut Vec<Finding>) {
    let recurring = subject.facts.recurring.iter();
    for held in recurring.filter_map(|past| recall(past, subject.now)) {
        let is_present = findings
            .iter()
            .any(|found| found.check == held.check && found.node() == held.node());
        // Like the other problems of the quorum, that of a voter concerns every question.
        let is_in_scope = held.brokers.is_empty() || subject.concerns(&held.brokers);

        if is_in_scope && !is_present {
            findings.push(held);
        }
    }
}
