//! The state of the cluster: its cause in one line, and all findings.

use std::cmp::Reverse;

use super::checks::agreement;
use super::checks::cluster;
use super::checks::moves;
use super::checks::outages;
use super::checks::second_process;
use super::checks::table::Check;
use super::checks::topics;
use super::checks::trouble;
use super::facts::condition::Condition;
use super::facts::subject::Subject;
use super::facts::survey::{Listed, Scope};
use super::finding::{Finding, Severity};
use super::remedies::Shared;
use super::remedies::explain::{Explanation, explain};
use crate::image::FoundPartition;

pub struct Verdict {
    /// Never [`Severity::Advice`].
    pub severity: Severity,
    pub title: &'static str,
    /// The first problem and its worst effect; for a healthy cluster, `overview`. Has no age in it,
    /// so that screen readers announce it only when the state changes.
    pub summary: String,
    /// What works.
    pub overview: String,
    /// The worst first, and causes before their results.
    pub findings: Vec<Finding>,
    /// The partitions in each [`Condition`]; `None` without metadata.
    pub affected: Option<[Listed; Condition::ALL.len()]>,
    /// For the scope of a topic: its partitions that need attention, the worst first.
    pub explanations: Vec<Explanation>,
    /// The checks that lack their facts, each with the reason.
    pub unchecked: Vec<String>,
}

impl Verdict {
    /// Checks the metadata, if there is any. `findings` are those of the quorum and of the source.
    pub fn new(
        subject: Option<&Subject<'_>>,
        mut findings: Vec<Finding>,
        overview: String,
    ) -> Self {
        let (mut affected, mut explanations) = (None, Vec::new());
        if let Some(subject) = subject {
            let survey = subject.survey();
            findings.extend(trouble::findings(subject, &survey));
            findings.extend(topics::findings(subject, &survey));
            let others = moves::findings(subject, &survey).into_iter();
            let others = others
                .chain(cluster::findings(subject))
                .chain(outages::findings(subject));
            findings.extend(agreement::findings(subject));
            findings.extend(others.filter(|it| match subject.scope {
                Scope::Cluster => true,
                Scope::Topic(name) => it.topics.iter().any(|topic| **topic == *name),
                Scope::Broker(id) => it.brokers.contains(&id),
            }));
            second_process::add_findings(subject, &mut findings);
            affected = Some(survey.affected.clone());
            explanations = explain_topic(subject);
        }
        findings.sort_by_key(rank);
        let first = findings.first().filter(|it| it.is_problem());
        let severity = first.map_or(Severity::Healthy, |it| it.severity);
        let summary = first.map(|it| match it.effects.first() {
            Some(effect) => format!("{} {}", it.text, effect.text),
            None => it.text.clone(),
        });
        Self {
            severity,
            title: match first {
                Some(it) if it.check == Check::NoLeader => "No leader",
                _ => severity.title(),
            },
            summary: summary.unwrap_or_else(|| match subject.map(|it| it.scope) {
                Some(Scope::Topic(name)) => format!("Topic {name} has no problem."),
                Some(Scope::Broker(id)) => format!("Broker {id} has no problem."),
                Some(Scope::Cluster) | None => overview.clone(),
            }),
            overview,
            findings,
            affected,
            explanations,
            unchecked: subject.map(outages::unchecked).unwrap_or_default(),
        }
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

/// Of equally bad problems, those of the quorum stay first, because they make the others stale.
/// Then come a second process with a broker's id, the causes by their worst effect, and last the
/// replicas that merely lag.
fn rank(finding: &Finding) -> impl Ord + use<> {
    let effect = finding
        .effects
        .first()
        .map(|it| (it.condition as usize, Reverse(it.partitions.count)));
    let is_of_metadata = effect.is_some() || (finding.is_problem() && !finding.brokers.is_empty());
    let effect = effect.unwrap_or((usize::MAX, Reverse(0)));
    let loss = Check::LOSSES.iter().position(|loss| *loss == finding.check);
    (
        finding.severity,
        loss.unwrap_or(usize::MAX),
        is_of_metadata,
        finding.check != Check::SecondProcess,
        matches!(
            finding.check,
            Check::ReplicaLagging | Check::ReplicaStuck | Check::FollowersLagging
        ),
        effect,
    )
}

fn explain_topic(subject: &Subject<'_>) -> Vec<Explanation> {
    let Scope::Topic(name) = subject.scope else {
        return Vec::new();
    };
    let Some(topic) = subject.image().topic_by_name(name) else {
        return Vec::new();
    };
    let min_isr = subject.counts.min_isr(name);
    let worst = |it| Condition::ALL.iter().position(|c| c.applies(it, min_isr));
    let partitions = topic.partitions();
    let partitions = partitions.filter_map(|(index, state)| {
        Some((
            worst(state)?,
            FoundPartition {
                topic,
                index,
                state,
            },
        ))
    });
    let mut partitions = Vec::from_iter(partitions);
    partitions.sort_by_key(|(rank, _)| *rank);
    let first = partitions.into_iter().take(subject.listed_max());
    first.filter_map(|(_, it)| explain(subject, it)).collect()
}
