//! Facts that contradict "Healthy" or "yes", and so change the answer.

use kraftd_common::layers::{Layer, Place};
use kraftd_common::reason::{Permission, Reason};
use kraftd_core::image::Acl;

use super::*;
use crate::facts::broker::BrokerFacts;
use crate::facts::settings;
use crate::stop::Question;

fn reporting_min_isr(value: &str) -> BrokerFacts {
    let layer = Layer {
        key: MIN_ISR.to_owned(),
        value: value.to_owned(),
        place: Place::File,
    };
    let layers = [(MIN_ISR.to_owned(), vec![layer])].into_iter().collect();
    BrokerFacts::with_settings(Fact::Known(settings::broker_settings_from(&layers)))
}

/// Three brokers without a dynamic `min.insync.replicas`, as is usual with Kafka 3.9.
fn without_dynamic_min_isr(replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[replicas]);
    let voters = Vec::from([11, 12, 13].map(|id| member(id, 0)));
    let fetches = [1, 2, 3].map(|id| member(id, 100));
    cluster.facts.quorum = QuorumView::new(Some(NodeId(11)), voters, fetches.into_iter());
    cluster
}

#[test]
fn stated_min_isr_never_lowers_what_a_broker_reports() {
    let mut cluster = without_dynamic_min_isr(&[1, 2]);
    let stating = |value| Question {
        min_isr: Some(value),
        ..stop::question(&[2])
    };
    assert!(cluster.brief(stating(1)).starts_with("yes"));

    cluster.facts.brokers = [(NodeId(1), reporting_min_isr("2"))].into();
    assert!(
        cluster
            .brief(stating(1))
            .starts_with("no final stopsWrites")
    );

    cluster.facts.brokers = [1, 2, 3]
        .map(|id| (NodeId(id), reporting_min_isr("1")))
        .into();
    assert!(
        cluster
            .brief(stating(2))
            .starts_with("no final stopsWrites")
    );
}

#[test]
fn wait_goes_on_until_a_restarted_broker_has_reported_its_min_isr() {
    let mut cluster = without_dynamic_min_isr(&[1, 2, 3]);
    let brief = |cluster: &Cluster| cluster.brief(stop::question(&[2]));
    assert_eq!(brief(&cluster), "unknown final []", "no broker is asked");

    cluster.facts.brokers = [2, 3].map(|id| (NodeId(id), reporting_min_isr("2"))).into();
    assert_eq!(
        brief(&cluster),
        "unknown []",
        "broker 1 was fenced at the query"
    );

    for (reason, expected) in [
        (Reason::Unanswered, "unknown []"),
        (
            Reason::Denied(Permission::DescribeConfigs),
            "unknown final []",
        ),
    ] {
        let facts = BrokerFacts::with_settings(Fact::Missing(reason));
        cluster.facts.brokers.insert(NodeId(1), facts);
        assert_eq!(brief(&cluster), expected);
    }

    cluster
        .facts
        .brokers
        .insert(NodeId(1), reporting_min_isr("2"));
    assert_eq!(brief(&cluster), "yes noReserve []");
}

#[test]
fn former_broker_role_of_a_voter_is_told_to_unregister() {
    let mut cluster = stop::cluster("--");
    cluster.register(11, '-', 30);
    let advice = |cluster: &Cluster| {
        let question = Question {
            is_permanent: true,
            ..stop::question(&[11])
        };
        cluster.json(question)["text"].to_string()
    };
    assert!(
        advice(&cluster).contains("unregister --id 11"),
        "{}",
        advice(&cluster)
    );

    cluster.topic("t", &[&[1, 11]]);
    assert!(
        !advice(&cluster).contains("unregister"),
        "{}",
        advice(&cluster)
    );
}

#[test]
fn cluster_without_brokers_is_not_healthy() {
    let cluster = stop::cluster("");
    assert_eq!(
        cluster.finding("no-broker-registered").severity,
        Severity::Degraded
    );
    assert!(
        !stop::cluster("-")
            .checks()
            .contains(&"no-broker-registered")
    );
}

#[test]
fn acl_without_a_principal_type_is_a_problem_of_its_topics() {
    let mut cluster = stop::cluster("---");
    for name in ["orders eu", "other"] {
        cluster.topic(name, &[&[1, 2, 3]]);
    }
    let acl = |principal: &str| Acl {
        resource_type: 2,
        resource_name: "orders ".to_owned(),
        pattern_type: 4,
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    };
    cluster.add(acl("User:billing").record(Uuid::from_u128(1)));
    assert!(!cluster.checks().contains(&"acl-invalid"));

    cluster.add(acl("billing").record(Uuid::from_u128(2)));
    let found = cluster.finding("acl-invalid");
    assert!(
        found.is_problem() && found.topics == ["orders eu".into()],
        "{found:?}"
    );
    let command = "--remove --force --topic 'orders ' --resource-pattern-type prefixed";
    assert!(
        found.advice.to_string().contains(command),
        "{}",
        found.advice
    );
}
