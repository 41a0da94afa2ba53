//! The result of a diagnosis: the state of the cluster in one line, and all findings.

use std::collections::BTreeSet;

use kraftd_core::types::format::{count, form, list, number};

use super::checks::table::Check;
use super::context::OperationContext;
use super::entry::{self, Entry};
use super::facts::condition::Condition;
use super::facts::listed::PartitionList;
use super::finding::{Finding, Severity};
use super::remedies::SharedRemedy;
use super::remedies::explain::Explanation;

/// The result of [`super::diagnose`]. Commands, pages and metrics can only read it.
pub struct Verdict {
    pub(super) severity: Severity,
    pub(super) title: &'static str,
    pub(super) summary: String,
    pub(super) headline: String,
    pub(super) checked_areas: Vec<&'static str>,
    pub(super) not_covered_line: &'static str,
    pub(super) overview: String,
    pub(super) findings: Vec<Finding>,
    pub(super) accepted: Vec<Finding>,
    /// The partitions in each [`Condition`], or `None` without metadata.
    pub(super) affected_partitions: Option<[PartitionList; Condition::ALL.len()]>,
    pub(super) explanations: Vec<Explanation>,
    /// The checks that lack some of their facts.
    pub(super) unchecked: Vec<Check>,
    /// The `unchecked` checks whose missing facts kraftd could get in this cluster, for example
    /// with another flag or permission.
    pub(super) skipped_checks: Vec<Check>,
    pub(super) gaps: Vec<String>,
    pub(super) blind_spots: Option<String>,
    /// The description of the mode, if the operator has turned the protections off.
    pub(super) protections_off: Option<String>,
    pub(super) context: OperationContext,
}

impl Verdict {
    /// The severity of the worst problem. It is never [`Severity::Advice`].
    pub const fn severity(&self) -> Severity {
        self.severity
    }

    pub const fn title(&self) -> &'static str {
        self.title
    }

    /// The text of the first problem that is present now, and of its worst effect. For a healthy
    /// cluster, this is the text of [`Self::overview`].
    pub fn summary(&self) -> &str {
        &self.summary
    }

    /// The summary without "Some checks could not run.", for output that lists the skipped checks
    /// separately.
    pub fn headline(&self) -> &str {
        &self.headline
    }

    /// The line that names the checked areas. `None` if there is no metadata, or if the verdict is
    /// "unknown".
    pub fn checked_line(&self) -> Option<String> {
        let areas = &self.checked_areas;
        (!areas.is_empty() && self.severity != Severity::Unknown)
            .then(|| format!("Checked: {}.", list(areas)))
    }

    /// The line that says what kraftd never looks at, or cannot see from this source.
    pub const fn not_covered_line(&self) -> &'static str {
        self.not_covered_line
    }

    /// What kraftd could not see, and which flag or permission would show it, without a final
    /// period. `None` if nothing is missing, or if a finding already says what is unknown.
    pub fn blind_spots(&self) -> Option<&str> {
        self.blind_spots.as_deref()
    }

    /// The line that lists the checks that apply to this cluster, but were skipped because facts
    /// are missing.
    pub fn skipped_line(&self) -> Option<String> {
        self.blind_spots.as_ref()?;
        let skipped_count = self.skipped_checks.len();
        Some(format!(
            "{} {} skipped or incomplete: {}.",
            count(skipped_count, "check"),
            form(skipped_count, "was", "were"),
            list(&self.skipped_checks)
        ))
    }

    /// Says what works, such as the quorum's leader and the number of brokers online.
    pub fn overview(&self) -> &str {
        &self.overview
    }

    /// All findings that are not accepted: the worst first, and causes before their results.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// If the diagnosis is of one topic: its partitions that need attention, the worst first.
    pub fn explanations(&self) -> &[Explanation] {
        &self.explanations
    }

    /// The checks that lack some of their facts.
    pub fn unchecked(&self) -> &[Check] {
        &self.unchecked
    }

    /// Text that says which facts the unchecked checks lack, with one item for each reason and set
    /// of nodes.
    pub fn gaps(&self) -> &[String] {
        &self.gaps
    }

    /// The findings that the user has accepted. [`Self::findings`] does not include them.
    pub fn accepted(&self) -> &[Finding] {
        &self.accepted
    }

    /// The line that says that the protections are off. `None` if they are on, as by default.
    pub fn mode_line(&self) -> Option<String> {
        self.protections_off
            .as_ref()
            .map(|mode| format!("Mode: {mode}."))
    }

    /// The line that counts the accepted findings and names their checks, if there are any.
    pub fn accepted_line(&self) -> Option<String> {
        let names = BTreeSet::from_iter(self.accepted.iter().map(|finding| finding.check.name()));
        (!names.is_empty()).then(|| {
            format!(
                "Accepted: {} ({}).",
                count(self.accepted.len(), "finding"),
                list(names)
            )
        })
    }

    /// The numbers of all affected partitions, as in `10 partitions offline, 70 under-replicated`.
    /// `None` unless several problems each report a share of them.
    pub fn totals(&self) -> Option<String> {
        let entries = self.entries();
        let with_effects = entries.iter().filter(|entry| !entry.effects().is_empty());
        if with_effects.count() < 2 {
            return None;
        }

        let lists = self.affected_partitions.as_ref()?;
        let totals = lists.iter().map(|listed| listed.count).zip(Condition::ALL);
        let totals = totals.filter(|(total, _)| *total > 0).enumerate();
        let parts = totals.map(|(position, (total, condition))| match position {
            0 => format!("{} {}", count(total, "partition"), condition.label()),
            _ => format!("{} {}", number(total), condition.label()),
        });
        Some(list(parts)).filter(|text| !text.is_empty())
    }

    /// The remedies that several partitions in [`Self::explanations`] have in common.
    pub fn shared_remedies(&self) -> Vec<SharedRemedy<'_>> {
        let affected_lists = self.affected_partitions.as_ref();
        let offline_count =
            affected_lists.map_or(0, |lists| lists[Condition::Offline as usize].count);
        let remedies = self
            .explanations
            .iter()
            .flat_map(|explanation| &explanation.remedies);
        SharedRemedy::find(remedies, offline_count)
    }

    /// The findings that say that messages may have been lost.
    pub fn message_loss_findings(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|finding| finding.check.reports_message_loss())
    }

    /// The problems, grouped by node. Problems that are present now come before recurring problems
    /// that are absent at the moment.
    pub fn entries(&self) -> Vec<Entry<'_>> {
        entry::group_by_node(self.problems())
    }

    /// The findings that are not only advice.
    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.is_problem())
    }
}
