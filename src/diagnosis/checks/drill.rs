//! The diagnosis of a restore drill. No broker joins a drill, so its brokers and partitions are
//! always offline. The usual fixes for that would send the operator to the real brokers.

use kraftd_core::types::format::{count, list};

use super::table::{Check, Rule};
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};
use crate::verdict::Verdict;

const ADVICE: &str = "No broker joins a drill, so its partitions go offline. It says nothing about \
    the health of the real cluster. For a real restore, see docs/guide/backup.md#restore-a-backup.";

/// Whether a rule runs on a drill. These rules examine only the drill's own voter and its log.
pub(super) const fn applies(rule: Rule) -> bool {
    matches!(rule, Rule::Quorum | Rule::Source)
}

/// Says that the source is a drill, and what the drill has restored.
pub(super) fn finding(subject: &Subject<'_>) -> Finding {
    let mut text = "This is a restore drill, which cannot restore the cluster.".to_owned();
    if subject.facts.source.has_metadata() {
        let image = subject.image();
        let counts = [
            count(image.brokers().len(), "broker"),
            count(image.topic_count(), "topic"),
            count(image.partition_count(), "partition"),
            count(image.acls().by_id().len(), "ACL"),
        ];
        text += &format!(" It has {}.", list(counts));
    }
    Finding::with_severity(Check::Stale, Severity::Unknown, text, ADVICE)
}

/// Removes the fixes for partitions, and the requests for facts that only real brokers have.
pub(crate) fn limit_verdict(verdict: &mut Verdict) {
    verdict.explanations.clear();
    verdict.gaps.clear();
    verdict.blind_spots = None;
    verdict.skipped_checks.clear();

    let has_run = |check: &Check| check.rules().iter().copied().any(applies);
    verdict.unchecked = Vec::from_iter(Check::ALL.iter().copied().filter(|check| !has_run(check)));
    verdict.checked_areas.clear();
}
