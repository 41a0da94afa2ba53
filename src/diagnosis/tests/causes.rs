//! What kraftd has observed outranks what it infers.

use kraftd_common::reason::{CallStep, FailedCall, Reason};

use super::*;
use crate::facts::broker::{BrokerFacts, Replication};
use crate::remedies::Action;

fn three_brokers() -> Cluster {
    let mut cluster = Cluster::new("---");
    for (name, replicas) in [("a", [1, 2, 3]), ("b", [2, 3, 1]), ("c", [3, 1, 2])] {
        cluster.topic(name, &[&replicas]);
    }
    cluster
}

impl Cluster {
    fn broker(&mut self, id: i32) -> &mut BrokerFacts {
        self.facts.brokers.entry(NodeId(id)).or_default()
    }

    fn first(&self) -> Finding {
        self.verdict(Scope::Cluster).findings.remove(0)
    }
}

#[test]
fn failed_addresses_are_a_problem_unless_all_fail_as_behind_a_tunnel() {
    for (step, failing, severity, words) in [
        (CallStep::Connect, 1, Severity::Critical, "port mappings"),
        (CallStep::Name, 3, Severity::Unknown, "tunnel"),
        (CallStep::Tls, 3, Severity::Critical, "keystore"),
    ] {
        let mut cluster = three_brokers();
        for id in 1..=3 {
            let call = FailedCall {
                step,
                error: "no".to_owned(),
                address: format!("b{id}:9092"),
                tried: Vec::new(),
                is_expired: false,
                is_rejection: false,
                symptom: None,
            };
            cluster.broker(id).new_connection = match id <= failing {
                true => Fact::Missing(Reason::Failed(call)),
                false => Fact::Known(()),
            };
        }
        let found = cluster.first();
        assert_eq!(
            (found.severity, found.brokers),
            (severity, Vec::from_iter((1..=failing).map(NodeId)))
        );
        assert!(found.text.ends_with("b1:9092: no.") && found.advice.to_string().contains(words));
    }
}

#[test]
fn brokers_that_fail_alike_point_to_what_they_share() {
    let mut cluster = three_brokers();
    for (id, topic) in (1..).zip(["a", "b", "c"]) {
        assert!(!cluster.checks().contains(&"replication-broken"));
        cluster.isr(topic, &[id]);
        let progress = vec![facts::readings::Progress {
            broker: NodeId(id),
            lag: 5,
            is_stuck: true,
            epoch: cluster.image.broker(NodeId(id)).unwrap().epoch.0,
            ..Default::default()
        }];
        cluster.broker(id).replication = Fact::Known(Replication {
            progress,
            slowness: None,
        });
    }
    assert_eq!(cluster.first().check, Check::ReplicationBroken);
    assert!(
        cluster
            .finding("followers-lagging")
            .advice
            .to_string()
            .ends_with("Fix the cause (replication-broken) first, then check again.")
    );
}

#[test]
fn fenced_broker_that_fetches_is_not_started() {
    let mut cluster = three_brokers();
    cluster.change_broker(3, 1, 0);
    cluster.facts.quorum = QuorumView::new(None, Vec::new(), [member(3, 100)].into_iter());
    assert_eq!(
        cluster.first().remedies,
        [Action::StartBroker(NodeId(3)).into()]
    );
    cluster.wait(10);
    assert_eq!(
        cluster.first().remedies,
        [Action::Inspect(NodeId(3)).into()]
    );
}

#[test]
fn disk_is_replaced_only_if_the_broker_reports_its_failure() {
    let mut cluster = three_brokers();
    cluster.add(BrokerRegistrationChangeRecord {
        broker_id: 1,
        log_dirs: vec![Uuid::from_u128(501)],
        ..Default::default()
    });
    for (described, words) in [
        (None, "is mounted"),
        (Some(2), "replace"),
        (Some(1), "no failed"),
    ] {
        cluster.broker(1).directory_count = described;
        assert!(
            cluster.first().advice.to_string().contains(words),
            "{described:?}"
        );
    }
}

#[test]
fn flood_stays_the_possible_cause_of_a_death() {
    let mut cluster = three_brokers();
    for block in 1..100 {
        cluster.wait(1);
        cluster.add(ProducerIdsRecord {
            broker_id: 1,
            next_producer_id: block * 1_000,
            ..Default::default()
        });
    }
    cluster.change_broker(1, 1, 0);
    cluster.wait(600);
    assert!(!cluster.checks().contains(&"producer-flood"));
    assert!(
        cluster
            .finding("broker-down")
            .advice
            .to_string()
            .contains("new producers flooded")
    );
}

#[test]
fn topic_that_came_and_went_ends_the_range_of_a_digest() {
    let (mut cluster, mut digester) = (
        three_brokers(),
        facts::digest::TopicDigestTracker::default(),
    );
    let mut digest = |cluster: &Cluster| {
        let published = kraftd_core::node::PublishedState {
            image: cluster.image.clone(),
            end: cluster.end,
            is_current: true,
            ..kraftd_core::node::PublishedState::empty()
        };
        digester.update(&published).unwrap()
    };
    let first = digest(&cluster);
    cluster.isr("a", &[1]);
    assert_eq!(digest(&cluster).from, first.from);
    cluster.topic("brief", &[&[1]]);
    let topic_id = cluster.image.topic_by_name("brief").unwrap().id();
    cluster.add(RemoveTopicRecord {
        topic_id,
        ..Default::default()
    });
    let last = digest(&cluster);
    assert_eq!((last.sum, last.from), (first.sum, cluster.end));
}
