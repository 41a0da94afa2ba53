//! A fenced broker that still runs. `compat/commands/rejected_brokers.rs` has real brokers.

use kraftd_common::reason::{Permission, PortSymptom, Reason};

use super::stop::{cluster, question};
use super::*;
use crate::facts::broker::{BrokerFacts, Service};

/// The brokers 1 and 2 are fenced, and `t-0` is offline. Broker 3 has no replica.
fn outage() -> Cluster {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1, 2]]);
    cluster.take_offline("t", &[1, 2], 1);
    for id in [1, 2] {
        cluster.change_broker(id, 1, 0);
        cluster
            .facts
            .quorum
            .fetch_ages_ms
            .insert(NodeId(id), 60_000);
    }
    cluster
}

fn responding(service: Fact<Service>) -> BrokerFacts {
    BrokerFacts {
        service,
        controllers_property_if_cut_off: Some(String::new()),
        ..BrokerFacts::default()
    }
}

/// A broker that takes broker 1 for the leader of `t-0`, and itself for in sync.
fn serving() -> BrokerFacts {
    let partition = PartitionName {
        topic: "t".into(),
        index: 0,
    };
    responding(Fact::Known([(1, partition)].into()))
}

fn with_port(symptom: PortSymptom) -> BrokerFacts {
    BrokerFacts {
        port_symptom: Some(symptom),
        ..BrokerFacts::default()
    }
}

#[test]
fn fenced_broker_can_stop_only_if_it_serves_nobody() {
    let idle = || responding(Fact::Known(Service::new()));
    let unasked = || responding(Fact::default());
    let denying = || {
        responding(Fact::Partial(
            Service::new(),
            Reason::Denied(Permission::DescribeTopics),
        ))
    };
    let dead = || with_port(PortSymptom::Refuses);
    let hung = || with_port(PortSymptom::Silent);

    // The facts of the leader and of the follower, and whether each of them can stop.
    for (leader, follower, expected) in [
        (serving(), serving(), ["no", "no"]),
        (serving(), dead(), ["no", "yes"]),
        (serving(), hung(), ["no", "yes"]),
        (dead(), serving(), ["yes", "yes"]),
        (idle(), serving(), ["yes", "yes"]),
        (unasked(), serving(), ["unknown", "no"]),
        (denying(), idle(), ["unknown", "yes"]),
    ] {
        let mut cluster = outage();
        cluster.facts.brokers = [(NodeId(1), leader), (NodeId(2), follower)].into();
        let answers = [1, 2].map(|id| cluster.json(question(&[id]))["answer"].clone());
        assert_eq!(answers, expected, "{:?}", cluster.facts.brokers);
    }
}

#[test]
fn broker_whose_partitions_have_other_leaders_can_stop() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[2, 3, 1]]);
    cluster.isr("t", &[2, 3]);
    cluster.change_broker(1, 1, 0);
    cluster.facts.quorum.fetch_ages_ms.insert(NodeId(1), 60_000);
    cluster.facts.brokers = [(NodeId(1), responding(Fact::default()))].into();
    assert_eq!(cluster.brief(question(&[1])), "yes []");
}

#[test]
fn lost_quorum_replaces_the_step_but_keeps_the_warning_of_an_empty_disk() {
    let mut finding = outage().finding("broker-down");
    crate::context::frozen::put_quorum_first_in_advice(&mut finding);

    let advice = finding.advice.to_string();
    assert!(advice.starts_with("Restore the quorum first"), "{advice}");
    assert!(advice.contains("first elect another replica"), "{advice}");
}
