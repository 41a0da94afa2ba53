//! The table of checks names all facts that a rule reads. Each verdict of the other tests is
//! repeated without each kind of fact.

use kraftd_core::types::ErrorCode;

use super::*;
use crate::facts::broker_view::BrokerView;
use crate::facts::source::SourceKind;

type Removal = fn(&mut ClusterFacts, &mut Timeline);

const REMOVALS: &[Removal] = &[
    |_, timeline| *timeline = Timeline::default(),
    |facts, _| facts.source.kind = SourceKind::Nothing,
    |facts, _| facts.source.kind = SourceKind::Brokers(BrokerView::default()),
    |facts, _| {
        facts.source.kind = SourceKind::Brokers(BrokerView {
            refusal: Some(ErrorCode::ClusterAuthorizationFailed),
            topics_without_settings: 1,
            ..BrokerView::default()
        })
    },
    |facts, _| facts.quorum = QuorumView::default(),
    |facts, _| (facts.answers, facts.controller_settings) = Default::default(),
    |facts, _| facts.brokers.clear(),
    |facts, _| {
        facts
            .brokers
            .values_mut()
            .for_each(|broker| broker.disks = Fact::default())
    },
    |facts, _| {
        facts
            .brokers
            .values_mut()
            .for_each(|broker| broker.replication = Fact::default())
    },
    |facts, _| {
        facts
            .brokers
            .values_mut()
            .for_each(|broker| broker.settings = Fact::default())
    },
];

impl Cluster {
    pub(super) fn assert_vanished_findings_are_unchecked(&self, scope: Scope<'_>, whole: &Verdict) {
        for (number, remove) in REMOVALS
            .iter()
            .enumerate()
            .filter(|_| !whole.findings.is_empty())
        {
            let (mut facts, mut timeline) = (self.facts.clone(), self.timeline.clone());
            remove(&mut facts, &mut timeline);
            let partial = diagnose(
                &Subject {
                    facts: &facts,
                    timeline: &timeline,
                    ..self.subject(scope)
                },
                &Default::default(),
            );
            for check in whole.findings.iter().map(|found| found.check) {
                let remains = partial.findings.iter().any(|found| found.check == check);
                assert!(
                    remains || partial.unchecked.contains(&check),
                    "{check} vanishes with removal {number}"
                );
            }
        }
    }
}

#[test]
fn first_line_says_that_checks_could_not_run() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    let verdict = cluster.verdict(Scope::Cluster);
    assert_eq!(verdict.severity, Severity::Healthy);
    assert!(
        verdict
            .summary
            .ends_with("online. Some checks could not run.")
    );
    assert!(verdict.unchecked.contains(&Check::DiskFilling));
    assert!(!verdict.unchecked.contains(&Check::BrokerDown));
}
