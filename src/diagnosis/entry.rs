//! Groups the problems of each node into one entry of the status report, for human readers. JSON
//! and metrics list each finding separately.

use super::checks::table::{Check, CheckTrait};
use super::finding::{Effect, Finding, Severity};

/// One entry of the status report: all problems of one node, or one problem that is not about a
/// single node.
pub struct Entry<'a> {
    /// The entry's findings, at least one. Problems that are present now come first; apart from
    /// that, the findings have the same order as in the verdict.
    findings: Vec<&'a Finding>,
}

/// Groups the problems into one entry for each node. The entries are ordered by their first
/// problems.
pub(super) fn group_by_node<'a>(problems: impl Iterator<Item = &'a Finding>) -> Vec<Entry<'a>> {
    // Sort the recurring problems that are absent now behind the present problems, even if they are
    // more severe. The findings about missing evidence stay behind both, as the sort is stable.
    let mut problems = Vec::from_iter(problems);
    problems.sort_by_key(|problem| {
        problem.absent_since.is_some() || problem.severity == Severity::Unknown
    });

    let mut entries = Vec::<Entry<'_>>::new();
    for problem in problems {
        let node = problem.node();
        let node_entry = entries
            .iter_mut()
            .find(|entry| node.is_some() && entry.findings[0].node() == node);

        match node_entry {
            Some(entry) => entry.findings.push(problem),
            None => entries.push(Entry {
                findings: vec![problem],
            }),
        }
    }

    // The worst problem stays first. But a reader must learn early that the report has gaps.
    if let [_, further_entries @ ..] = &mut entries[..] {
        further_entries.sort_by_key(|entry| entry.findings[0].check != Check::PartialView);
    }
    entries
}

/// How much a finding says about the cause of a problem. The most informative variant sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum CausePrecision {
    Specific,
    Symptom,
    /// The problem comes and goes, and is absent at the moment.
    Absent,
}

fn cause_precision(finding: &Finding) -> CausePrecision {
    if finding.absent_since.is_some() {
        CausePrecision::Absent
    } else if finding.check.has_trait(CheckTrait::Symptom) {
        CausePrecision::Symptom
    } else {
        CausePrecision::Specific
    }
}

/// The sort key that picks the finding for an entry's first line. The fields are compared in this
/// order, and the lowest key wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LeadFindingRank {
    /// A problem that is absent ranks last, because the first line must describe the present.
    is_absent: bool,
    /// A finding about a voter ranks after a finding about a broker. On a combined node, the broker
    /// role is what clients notice.
    is_about_voter: bool,
    /// A finding that names a cause ranks before a finding that only names a symptom.
    precision: CausePrecision,
    /// A finding that affects partitions ranks first. Those partitions are printed below the first
    /// line, so that line should name their cause.
    lacks_effects: bool,
}

impl LeadFindingRank {
    fn of(finding: &Finding) -> Self {
        Self {
            is_absent: finding.absent_since.is_some(),
            is_about_voter: finding.brokers.is_empty(),
            precision: cause_precision(finding),
            lacks_effects: finding.effects.is_empty(),
        }
    }
}

impl<'a> Entry<'a> {
    /// The severity of the entry's worst finding, whether that problem is present or not.
    pub fn severity(&self) -> Severity {
        let severities = self.findings.iter().map(|finding| finding.severity);
        severities.min().expect("an entry has a finding")
    }

    /// The finding for the entry's first line. It is the finding that best describes what clients
    /// notice now.
    pub fn lead_finding(&self) -> &'a Finding {
        let findings = self.findings.iter().copied();
        let lead = findings.min_by_key(|finding| LeadFindingRank::of(finding));
        lead.expect("an entry has a finding")
    }

    /// What the entry's findings do to partitions, with the worst effect first.
    pub fn effects(&self) -> Vec<(&'a Finding, &'a Effect)> {
        let mut effects = Vec::new();
        for &finding in &self.findings {
            effects.extend(finding.effects.iter().map(|effect| (finding, effect)));
        }
        effects.sort_by_key(|(_, effect)| effect.condition as usize);
        effects
    }

    /// The findings other than [`Self::lead_finding`], with the most specific first.
    pub fn other_findings(&self) -> Vec<&'a Finding> {
        let lead = self.lead_finding();
        let mut others = self.findings.clone();
        others.retain(|finding| !std::ptr::eq(*finding, lead));
        others.sort_by_key(|finding| cause_precision(finding));
        others
    }

    /// The findings whose advice the entry shows. These are the findings that name a specific
    /// cause, or else the lead finding. The advice for a mere symptom is only a list of guesses.
    pub fn advising_findings(&self) -> Vec<&'a Finding> {
        let mut specific_findings = self.findings.clone();
        specific_findings.retain(|finding| cause_precision(finding) == CausePrecision::Specific);

        if specific_findings.is_empty() {
            vec![self.lead_finding()]
        } else {
            specific_findings
        }
    }

    /// The warnings of the findings whose advice the entry does not show. A warning protects data
    /// or the quorum, so it is shown even without the rest of its advice.
    pub fn warnings(&self) -> Vec<&'a str> {
        let warnings_of = |findings: &[&'a Finding]| {
            Vec::from_iter(findings.iter().flat_map(|found| found.advice.warnings()))
        };
        let shown_warnings = warnings_of(&self.advising_findings());

        let mut warnings = warnings_of(&self.findings);
        warnings.retain(|warning| !shown_warnings.contains(warning));
        warnings.dedup();
        warnings
    }

    pub fn findings(&self) -> &[&'a Finding] {
        &self.findings
    }
}
