//! One entry for each node, with advice that fits what was observed.

use kraftd_common::reason::PortSymptom;
use kraftd_core::raft::VoterView;

use super::*;
use crate::facts::broker::SlowResponse;
use crate::facts::members::{Controller, Quorum};
use crate::facts::report;

fn checks(findings: &[&Finding]) -> Vec<&'static str> {
    Vec::from_iter(findings.iter().map(|finding| finding.check.name()))
}

#[test]
fn specific_cause_replaces_the_advice_for_a_symptom_of_the_same_node() {
    let mut cluster = Cluster::new("---");
    cluster.topic("a", &[&[1, 2]]);
    cluster.topic("b", &[&[1, 3]]);
    cluster.wait(60);
    cluster.isr("a", &[1]);
    cluster.isr("b", &[1]);
    let slow = SlowResponse {
        response_ms: 5_000,
        peer_median_response_ms: 1,
    };
    cluster
        .facts
        .brokers
        .entry(NodeId(3))
        .or_default()
        .slow_response = Fact::Known(Some(slow));

    let verdict = cluster.verdict(Scope::Cluster);
    assert_eq!(verdict.problems().count(), 3);
    let [third, second] = &verdict.entries()[..] else {
        panic!("one entry for each broker");
    };
    assert_eq!(checks(&second.advising_findings()), ["replica-lagging"]);
    assert_eq!(third.lead_finding().check, Check::BrokerUnresponsive);
    assert_eq!(third.effects().len(), 1);
    assert_eq!(checks(&third.other_findings()), ["replica-lagging"]);
    assert_eq!(checks(&third.advising_findings()), ["broker-unresponsive"]);
}

#[test]
fn combined_node_leads_with_its_broker_and_keeps_the_warning_for_its_voter() {
    let voter = Finding {
        controller: Some(NodeId(3)),
        ..Finding::with_severity(Check::Unreachable, Severity::Critical, "", "")
            .with_warning("Read its log first.")
    };
    let broker = Finding {
        brokers: vec![NodeId(3)],
        ..Finding::new(Check::BrokerDown, "", "")
    };

    let entries = entry::group_by_node([&voter, &broker].into_iter());
    assert_eq!(entries.len(), 1);
    assert_eq!(entries[0].severity(), Severity::Critical);
    assert_eq!(entries[0].lead_finding().check, Check::BrokerDown);
    assert_eq!(checks(&entries[0].advising_findings()), ["broker-down"]);
    assert_eq!(entries[0].warnings(), ["Read its log first."]);

    // Alone, the finding gives its whole advice, which has the warning.
    assert!(
        entry::group_by_node([&voter].into_iter())[0]
            .warnings()
            .is_empty()
    );
}

#[test]
fn fenced_broker_is_to_be_started_only_if_its_port_refuses() {
    let rows = [
        (
            Some(PortSymptom::Refuses),
            "Start broker 2 (b2:9092).",
            "start-broker",
        ),
        (
            Some(PortSymptom::Silent),
            "The port of broker 2 (b2:9092) accepts",
            "inspect-broker",
        ),
        (
            Some(PortSymptom::Unreachable),
            "No connection to broker 2",
            "start-broker",
        ),
        (None, "If broker 2 (b2:9092) has stopped,", "start-broker"),
    ];
    for (port, advice, action) in rows {
        let mut cluster = Cluster::new("--");
        cluster.change_broker(2, 1, 0);
        let broker = cluster.facts.brokers.entry(NodeId(2)).or_default();
        broker.port_symptom = port;
        broker.measured_for_ms = 1;
        // The fact reaches a command through the leader's report.
        let reported = report::encode(&cluster.facts.brokers, 90);
        cluster.facts.brokers = report::decode(&reported);

        let found = cluster.finding("broker-down");
        assert!(
            found.advice.to_string().starts_with(advice),
            "{}",
            found.advice
        );
        assert_eq!(found.remedies[0].action.name(), action);
    }
}

#[test]
fn combined_node_is_offered_for_unregistering_only_after_minutes() {
    let mut cluster = Cluster::new("--");
    let is_offered = |cluster: &Cluster| {
        cluster
            .finding("broker-down")
            .advice
            .to_string()
            .contains("unregister")
    };
    cluster.facts.quorum.voters = vec![member(2, 0)];

    cluster.change_broker(2, 1, 0);
    cluster.wait(299);
    assert!(!is_offered(&cluster));
    cluster.wait(1);
    assert!(is_offered(&cluster));

    // The broker has started, and recovers its logs.
    cluster.register(2, '-', 29);
    cluster.wait(1_000);
    assert!(!is_offered(&cluster));
}

#[test]
fn warning_of_a_lagging_voter_stays_beside_a_more_specific_finding() {
    let progress = MetadataReplica {
        lag: Some(50),
        caught_up_age_ms: Some(6_000),
        ..member(3, 0)
    };
    let voters = [VoterView {
        key: progress.key,
        endpoint: None,
        silent_ms: None,
    }];
    let quorum = Quorum {
        answers: &[],
        cluster_id: None,
        views: Vec::new(),
        voters: &voters,
        members: vec![Controller {
            id: NodeId(3),
            voter: Some(&voters[0]),
            address: None,
            error: None,
            answer: None,
            view: None,
            progress: Some(progress),
            silent_ms: None,
            phase: facts::phase::NodePhase::Running,
        }],
        observers: Vec::new(),
        is_outside_network: false,
    };
    let mut findings = checks::quorum::compare_controllers(&quorum, None);
    findings.push(Finding {
        brokers: vec![NodeId(3)],
        ..Finding::new(Check::BrokerDown, "", "")
    });

    let entries = entry::group_by_node(findings.iter());
    assert_eq!(checks(entries[0].findings()), ["lag", "broker-down"]);
    assert_eq!(checks(&entries[0].advising_findings()), ["broker-down"]);
    assert_eq!(entries[0].warnings(), ["Stop no other voter now."]);
}

#[test]
fn lead_is_present_then_of_a_broker_then_specific_then_with_effects() {
    let of_broker = |check| Finding {
        brokers: vec![NodeId(3)],
        ..Finding::new(check, "", "")
    };
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 3]]);
    cluster.change_broker(3, 1, 0);
    cluster.isr("t", &[1]);

    let worst_lead_first = [
        Finding {
            absent_since: Some(Timestamp(0)),
            ..cluster.finding("broker-down")
        },
        Finding {
            controller: Some(NodeId(3)),
            ..Finding::new(Check::SlowDisk, "", "")
        },
        of_broker(Check::BrokerSilent),
        of_broker(Check::DiskFilling),
        cluster.finding("broker-down"),
    ];
    for (last, expected) in worst_lead_first.iter().enumerate() {
        let entries = entry::group_by_node(worst_lead_first[..=last].iter());
        assert!(std::ptr::eq(entries[0].lead_finding(), expected), "{last}");
    }
}
