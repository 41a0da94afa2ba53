//! The problems of one node as one entry, for people. JSON and metrics keep the single findings.

use super::checks::table::Trait;
use super::finding::{Effect, Finding, Severity};

/// The problems of one node, or one problem that concerns no single node.
pub struct Entry<'a> {
    /// Present problems first, and otherwise in the order of the verdict. Never empty.
    findings: Vec<&'a Finding>,
}

/// Each entry has the position of its first problem.
pub(super) fn group<'a>(problems: impl Iterator<Item = &'a Finding>) -> Vec<Entry<'a>> {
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

/// How much a finding says about the cause, the most first.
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
    } else if finding.check.has(Trait::Symptom) {
        Precision::Symptom
    } else {
        Precision::Specific
    }
}

/// Decides which finding leads an entry. The fields count in this order, and the lowest rank wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LeadRank {
    /// The first line must describe the present.
    is_absent: bool,
    /// Clients talk to the broker of a combined node, and not to its voter.
    is_of_voter: bool,
    /// A cause says more than its symptom.
    precision: Precision,
    /// The affected partitions follow the first line, so it should name their cause.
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
    /// That of its worst finding, present or not.
    pub fn severity(&self) -> Severity {
        let severities = self.findings.iter().map(|finding| finding.severity);
        severities.min().expect("an entry has a finding")
    }

    /// The finding for the first line: the one that says best what clients notice now.
    pub fn lead(&self) -> &'a Finding {
        let findings = self.findings.iter().copied();
        let lead = findings.min_by_key(|finding| LeadRank::of(finding));
        lead.expect("an entry has a finding")
    }

    /// What all its findings do to partitions, the worst first.
    pub fn effects(&self) -> Vec<(&'a Finding, &'a Effect)> {
        let mut effects = Vec::new();
        for &finding in &self.findings {
            effects.extend(finding.effects.iter().map(|effect| (finding, effect)));
        }
        effects.sort_by_key(|(_, effect)| effect.condition as usize);
        effects
    }

    /// The findings beside [`Self::lead`], the most specific first.
    pub fn others(&self) -> Vec<&'a Finding> {
        let lead = self.lead();
        let mut others = self.findings.clone();
        others.retain(|finding| !std::ptr::eq(*finding, lead));
        others.sort_by_key(|finding| precision(finding));
        others
    }

    /// The findings whose advice the entry gives. The advice for a symptom is a list of guesses, so
    /// it counts only if nothing more specific is known.
    pub fn advisers(&self) -> Vec<&'a Finding> {
        let mut specific = self.findings.clone();
        specific.retain(|finding| precision(finding) == Precision::Specific);

        if specific.is_empty() {
            vec![self.lead()]
        } else {
            specific
        }
    }

    /// The warnings in the advice that the entry leaves out. They guard data or the quorum, so they
    /// stay.
    pub fn warnings(&self) -> Vec<&'static str> {
        let mut warnings = Vec::from_iter(self.findings.iter().filter_map(|found| found.warning));
        let advisers = self.advisers();
        warnings.retain(|warning| advisers.iter().all(|found| found.warning != Some(warning)));
        warnings.dedup();
        warnings
    }

    pub fn findings(&self) -> &[&'a Finding] {
        &self.findings
    }
}
