//! The state of the cluster: its cause in one line, and all findings.

use std::collections::BTreeSet;

use kraftd_core::types::format::{count, list};

use super::checks::table::Check;
use super::coverage::Coverage;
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
    pub(super) gaps: Vec<String>,
    pub(super) mode: Option<JavaMode>,
}

impl Verdict {
    /// Never [`Severity::Advice`].
    pub const fn severity(&self) -> Severity {
        self.severity
    }

    pub const fn title(&self) -> &'static str {
        self.title
    }

    /// The first problem and its worst effect; for a healthy cluster, the overview.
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

    /// The first missing facts that fit into so many characters, without a full stop.
    pub fn unchecked_line(&self, chars_max: usize) -> Option<String> {
        let titles = Vec::from_iter(self.coverage.missing.iter().map(|need| need.title()));
        let lines = (1..=titles.len()).map(|shown| match titles.len() - shown {
            0 => format!("Not checked: {}", list(&titles)),
            rest => format!("Not checked: {} and {rest} more", list(&titles[..shown])),
        });
        let mut lines = lines.filter(|_| !self.gaps.is_empty());
        let first = lines.next()?;
        Some(lines.rfind(|line| line.len() <= chars_max).unwrap_or(first))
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

    /// The findings that are not only advice.
    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|it| it.is_problem())
    }
}
