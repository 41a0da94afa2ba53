//! Groups the problems of one node into one entry, for human readers. JSON and metrics keep the
//! single findings.

use super::checks::table::CheckTrait;
use super::finding::{Effect, Finding, Severity};

/// The problems of one node, or one problem that concerns no single node.
pub struct Entry<'a> {
    /// The findings, of which there is at least one. Present problems come first; otherwise they
    /// have the order of the verdict.
    findings: Vec<&'a Finding>,
}

/// Groups the problems into entries. Each entry takes the position of its first problem.
pub(super) fn group_by_node<'a>(problems: impl Iterator<Item = &'a Finding>) -> Vec<Entry<'a>> {
    // A recurring problem that is absent now must not hide a present one, even if it is worse. It
    // still precedes a lack of evidence, because the sort is stable.
    let mut problems = Vec::from_iter(problems);
    problems.sort_by_key(|problem| {
        problem.absent_since.is_some() || problem.severity == Severity::Unknown
    });

    let mut entries = Vec::<Entry<'_>>::new();
    for problem in problems {
        let node = problem.node();
        let of_same_node = entries
            .iter_mut()
            .find(|entry| node.is_some() && entry.findings[0].node() == node);

        match of_same_node {
            Some(entry) => entry.findings.push(problem),
            None => entries.push(Entry {
                findings: vec![problem],
            }),
        }
    }
    entries
}

/// How much a finding says about the cause of a problem. The most informative comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precision {
    Specific,
    Symptom,
    /// The problem comes and goes, and is absent at the moment.
    Absent,
}

fn precision(finding: &Finding) -> Precision {
    if finding.absent_since.is_some() {
        Precision::Absent
    } else if finding.check.has(CheckTrait::Symptom) {
        Precision::Symptom
    } else {
        Precision::Specific
    }
}

/// Decides which finding leads an entry. The fields count in this order, and the lowest rank wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LeadRank {
    /// A problem that is absent ranks last, because the first line must describe the present.
    is_absent: bool,
    /// A finding about a voter ranks after one about a broker, because clients talk to the broker
    /// of a combined node.
    is_of_voter: bool,
    /// A cause ranks before its symptom, because it says more.
    precision: Precision,
    /// A finding with effects ranks first, because the affected partitions follow the first line,
    /// which should name their cause.
    lacks_effects: bool,
}

impl LeadRank {
    fn of(finding: &Finding) -> Self {
        Self {
            is_absent: finding.absent_since.is_some(),
            is_of_voter: finding.brokers.is_empty(),
            precision: precision(finding),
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

    /// The finding for the first line: the one that says best what clients notice now.
    pub fn lead_finding(&self) -> &'a Finding {
        let findings = self.findings.iter().copied();
        let lead = findings.min_by_key(|finding| LeadRank::of(finding));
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
        others.sort_by_key(|finding| precision(finding));
        others
    }

    /// The findings whose advice the entry gives. The advice for a symptom is a list of guesses, so
    /// it counts only if nothing more specific is known.
    pub fn advising_findings(&self) -> Vec<&'a Finding> {
        let mut specific = self.findings.clone();
        specific.retain(|finding| precision(finding) == Precision::Specific);

        if specific.is_empty() {
            vec![self.lead_finding()]
        } else {
            specific
        }
    }

    /// The warnings from the findings whose advice the entry leaves out. They guard data or the
    /// quorum, so they are shown all the same.
    pub fn warnings(&self) -> Vec<&'static str> {
        let mut warnings =
            Vec::from_iter(self.findings.iter().filter_map(|finding| finding.warning));
        let advisers = self.advising_findings();
        warnings.retain(|warning| {
            advisers
                .iter()
                .all(|finding| finding.warning != Some(warning))
        });
        warnings.dedup();
        warnings
    }

    pub fn findings(&self) -> &[&'a Finding] {
        &self.findings
    }
}
