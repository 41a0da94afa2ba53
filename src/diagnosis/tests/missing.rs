//! The table of checks names all facts that a rule reads. Each verdict of the other tests is
//! repeated without each kind of fact.

use kraftd_core::types::ErrorCode;

use super::*;
use crate::facts::broker::BrokerFacts;
use crate::facts::needs::Need;
use crate::facts::source::SourceKind;

fn at_brokers(facts: &mut ClusterFacts, remove: fn(&mut BrokerFacts)) {
    facts.brokers.values_mut().for_each(remove);
}

/// Takes the facts of one need away. A new need does not compile without its branch.
fn remove(need: Need, facts: &mut ClusterFacts, timeline: &mut Timeline) {
    let mut view = facts.source.broker_view().cloned().unwrap_or_default();
    match need {
        Need::Metadata => facts.source.kind = SourceKind::Nothing,
        Need::History => *timeline = Timeline::default(),
        Need::Log | Need::AllTopics | Need::Moves | Need::TopicSettings => {
            view.hidden_topic_counts
                .retain(|_, _| need != Need::AllTopics);
            view.describe_quorum_error =
                (need == Need::Moves).then_some(ErrorCode::ClusterAuthorizationFailed);
            view.unreadable_config_topic_count = usize::from(need == Need::TopicSettings);
            facts.source.kind = SourceKind::Brokers(view);
        }
        Need::Leader => facts.quorum = QuorumView::default(),
        Need::Voters | Need::OwnViews | Need::Storage | Need::VoterSettings => {
            (facts.answers, facts.controller_settings) = Default::default();
        }
        Need::Samples => facts.suspected_brokers = Fact::default(),
        Need::Disks => at_brokers(facts, |own| own.disks = Fact::default()),
        Need::LogEnds | Need::Delays => at_brokers(facts, |own| own.replication = Fact::default()),
        Need::Responses => at_brokers(facts, |own| own.slow_response = Fact::default()),
        Need::Settings => at_brokers(facts, |own| {
            (
                own.settings,
                own.has_authorizer,
                own.controllers_property_if_cut_off,
            ) = Default::default();
        }),
        Need::ControllerLists => facts.address_tests.clear(),
        Need::Effective => at_brokers(facts, |own| own.config_differences = Fact::default()),
        Need::Entrance => at_brokers(facts, |own| {
            (own.new_connection, own.disks) = Default::default()
        }),
        Need::Certificates => at_brokers(facts, |own| own.certificate = Fact::default()),
        Need::Coordinators => at_brokers(facts, |own| own.stalled_coordinators = Fact::default()),
        Need::Transactions => at_brokers(facts, |own| own.hanging_transactions = Fact::default()),
    }
}

impl Cluster {
    pub(super) fn assert_vanished_findings_are_unchecked(&self, scope: Scope<'_>, whole: &Verdict) {
        for &need in Need::ALL.iter().filter(|_| !whole.findings.is_empty()) {
            let (mut facts, mut timeline) = (self.facts.clone(), self.timeline.clone());
            remove(need, &mut facts, &mut timeline);
            let subject = Subject {
                facts: &facts,
                timeline: &timeline,
                ..self.subject(scope)
            };
            let partial = diagnose(&subject, &Default::default());
            for check in whole.findings.iter().map(|found| found.check) {
                let remains = partial.findings.iter().any(|found| found.check == check);
                assert!(
                    remains || partial.unchecked.contains(&check),
                    "{check} vanishes without {need:?}"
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
