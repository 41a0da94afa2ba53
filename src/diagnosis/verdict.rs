//! The state of the cluster: its cause in one line, and all findings.

use std::collections::BTreeSet;

use kraftd_core::types::format::{count, form, list};

use super::checks::table::Check;
use super::context::Context;
use super::coverage::Coverage;
use super::entry::{self, Entry};
use super::facts::condition::Condition;
use super::facts::listed::Listed;
use super::finding::{Finding, Severity};
use super::protections::mode::JavaMode;
use super::remedies::Shared;
use super::remedies::explain::Explanation;

/// The result of [`super::diagnose`]. Views can only read it.
pub struct Verdict {
    pub(super) severity: Severity,
    pub(super) title: &'static str,
    pub(super) summary: String,
    pub(super) headline: String,
    pub(super) coverage: Coverage,
    pub(super) overview: String,
    pub(super) findings: Vec<Finding>,
    pub(super) accepted: Vec<Finding>,
    /// The partitions in each [`Condition`]; `None` without metadata.
    pub(super) affected: Option<[Listed; Condition::ALL.len()]>,
    pub(super) explanations: Vec<Explanation>,
    pub(super) unchecked: Vec<Check>,
    pub(super) skipped: Vec<Check>,
    pub(super) gaps: Vec<String>,
    pub(super) blind_spots: Option<String>,
    pub(super) mode: Option<JavaMode>,
    pub(super) context: Context,
}

impl Verdict {
    /// Never [`Severity::Advice`].
    pub const fn severity(&self) -> Severity {
        self.severity
    }

    pub const fn title(&self) -> &'static str {
        self.title
    }

    /// The first present problem and its worst effect; for a healthy cluster, the overview.
    pub fn summary(&self) -> &str {
        &self.summary
    }

    /// The summary, for a view that names the gaps itself.
    pub fn headline(&self) -> &str {
        &self.headline
    }

    /// `None` without metadata, and while a doubt remains.
    pub fn checked_line(&self) -> Option<String> {
        let words = &self.coverage.checked;
        (!words.is_empty() && self.severity != Severity::Unknown)
            .then(|| format!("Checked: {}.", list(words)))
    }

    /// What kraftd never looks at, or cannot see from this source.
    pub const fn not_covered_line(&self) -> &'static str {
        self.coverage.not_covered
    }

    /// What kraftd could not see, and what would add it, without a full stop. `None` if nothing is
    /// missing, or if a finding already says what is unknown.
    pub fn blind_spots(&self) -> Option<&str> {
        self.blind_spots.as_deref()
    }

    /// Names the checks that can apply to this cluster, but lack facts.
    pub fn skipped_line(&self) -> Option<String> {
        self.blind_spots.as_ref()?;
        let total = self.skipped.len();
        Some(format!(
            "{} {} skipped or incomplete: {}.",
            count(total, "check"),
            form(total, "was", "were"),
            list(&self.skipped)
        ))
    }

    /// What works.
    pub fn overview(&self) -> &str {
        &self.overview
    }

    /// The worst first, and causes before their results.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// For the scope of a topic: its partitions that need attention, the worst first.
    pub fn explanations(&self) -> &[Explanation] {
        &self.explanations
    }

    /// The checks that lack some of their facts.
    pub fn unchecked(&self) -> &[Check] {
        &self.unchecked
    }

    /// Which facts those checks lack, in one clause for each reason.
    pub fn gaps(&self) -> &[String] {
        &self.gaps
    }

    /// The findings that the user has accepted. They are not among the others.
    pub fn accepted(&self) -> &[Finding] {
        &self.accepted
    }

    /// `None` with the default protections.
    pub fn mode_line(&self) -> Option<String> {
        self.mode.as_ref().map(|mode| format!("Mode: {mode}."))
    }

    pub fn accepted_line(&self) -> Option<String> {
        let names = BTreeSet::from_iter(self.accepted.iter().map(|found| found.check.name()));
        (!names.is_empty()).then(|| {
            format!(
                "Accepted: {} ({}).",
                count(self.accepted.len(), "finding"),
                list(names)
            )
        })
    }

    /// The remedies that several of the explained partitions have in common.
    pub fn shared_remedies(&self) -> Vec<Shared<'_>> {
        let offline = self
            .affected
            .as_ref()
            .map_or(0, |it| it[Condition::Offline as usize].count);
        Shared::find(
            self.explanations.iter().flat_map(|it| &it.remedies),
            offline,
        )
    }

    /// The advice about messages that may be lost.
    pub fn losses(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|found| found.check.is_loss())
    }

    /// The problems, with those of one node together. Present ones come first.
    pub fn entries(&self) -> Vec<Entry<'_>> {
        entry::group(self.problems())
    }

    /// The findings that are not only advice.
    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|it| it.is_problem())
    }
}
