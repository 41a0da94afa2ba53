//! The advice and the plans from the loss of a broker or a zone back to full strength.
//! `compat/advice/zone.rs` follows them with real brokers.

use super::plan::plan;
use super::stop::question;
use super::*;
use crate::plan::Goal;
use crate::stop::Question;

/// Brokers 1 to 3 have all replicas of the topic `t`.
fn cluster(racks: &str) -> Cluster {
    let mut cluster = Cluster::new(racks);
    cluster.topic("t", &[&[1, 2, 3][..], &[2, 3, 1], &[3, 1, 2]].repeat(4));
    cluster
}

impl Cluster {
    /// Fences broker 3, which leaves the ISR of partition 0.
    fn lose_broker_3(&mut self) {
        self.change_broker(3, 1, 0);
        self.isr("t", &[1, 2]);
    }

    /// Starts to move partition 0 from broker 3 to broker 4.
    fn move_from_3_to_4(&mut self) {
        self.reassign("t", &[1, 2, 4, 3], 4);
        self.change("t", |change| change.removing_replicas = Some(vec![3]));
    }

    /// The target replicas of each reassignment, sorted.
    fn planned(&self, goal: Goal<'_>) -> Vec<Vec<i32>> {
        let reassignments = plan(&self.image, goal).reassignments.into_iter();
        let mut lists = Vec::from_iter(reassignments.map(|planned| planned.replicas.to_vec()));
        lists.iter_mut().for_each(|list| list.sort_unstable());
        lists
    }
}

#[test]
fn balance_is_advised_only_while_it_can_move_all_replicas() {
    let is_advised = |cluster: &Cluster| cluster.checks().contains(&"replica-skew");
    assert!(is_advised(&cluster("----")));

    let obstacles: [fn(&mut Cluster); 4] = [
        Cluster::lose_broker_3,
        Cluster::move_from_3_to_4,
        |cluster| cluster.unregister(3),
        |cluster| {
            cluster.add(BrokerRegistrationChangeRecord {
                broker_id: 3,
                cordoned_log_dirs: Some(vec![DIRECTORY, Uuid::from_u128(501)]),
                ..Default::default()
            });
        },
    ];
    for obstacle in obstacles {
        let mut cluster = cluster("----");
        obstacle(&mut cluster);
        assert!(!is_advised(&cluster), "{:?}", cluster.checks());
    }
}

#[test]
fn drain_of_a_fenced_broker_is_named_if_an_empty_broker_can_replace_it() {
    let drain = "Broker 4 has no replicas: if it replaces broker 3, `kraftd plan --drain 3`";
    let rack_obstacle = "cannot plan the reassignment yet: t-0 cannot move all replicas without \
        using fewer racks";
    for (racks, outcome) in [
        ("abcc", Some("plans the reassignment.")),
        ("abca", Some(rack_obstacle)),
        ("abc", None),
    ] {
        let mut cluster = cluster(racks);
        cluster.lose_broker_3();
        let advice = cluster.finding("broker-down").advice.to_string();
        match outcome {
            Some(words) => assert!(advice.contains(&format!("{drain} {words}")), "{advice}"),
            None => assert!(!advice.contains("--drain"), "{advice}"),
        }
        assert_eq!(cluster.commands("broker-down"), [""; 0]);
    }
}

#[test]
fn drained_broker_that_is_down_can_be_unregistered() {
    let mut cluster = Cluster::new("----");
    cluster.topic("t", &[&[1, 2, 4]]);
    cluster.lose_broker_3();

    let advice = cluster.finding("broker-down").advice.to_string();
    assert!(
        advice.contains("if it was retired, unregister it"),
        "{advice}"
    );
}

#[test]
fn running_drain_is_neither_finished_nor_missing() {
    let mut cluster = Cluster::new("----");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.lose_broker_3();
    cluster.move_from_3_to_4();

    let advice = cluster.finding("broker-down").advice.to_string();
    assert!(advice.contains("All its replicas are leaving"), "{advice}");
    let advice = cluster.finding("reassigning").advice.to_string();
    assert!(advice.ends_with("with kafka-configs.sh."), "{advice}");

    let unfinished = "1 partition (t-0) must still finish a running reassignment";
    let drain = plan(&cluster.image, Goal::Drain(&[3]));
    assert!(drain.failure_messages[0].starts_with(unfinished));
    let same_factor = plan(&cluster.image, Goal::ReplicationFactor(3));
    assert_eq!(same_factor.failure_messages, [""; 0]);

    let removal = |cluster: &Cluster| {
        let question = Question {
            is_permanent: true,
            ..question(&[3])
        };
        cluster.json(question)["text"].to_string()
    };
    let text = removal(&cluster);
    assert!(text.contains("1 replica is leaving") && !text.contains("--drain"));
    cluster.topic("new", &[&[1, 3]]);
    assert!(removal(&cluster).contains("--drain 3` plans the others' reassignment"));

    let mut growing = Cluster::new("--");
    growing.topic("t", &[&[1]]);
    growing.reassign("t", &[1, 2], 2);
    let higher_factor = plan(&growing.image, Goal::ReplicationFactor(2));
    assert!(higher_factor.failure_messages[0].starts_with(unfinished));
}

#[test]
fn plan_has_a_throttle_for_the_running_brokers_only_if_one_is_down() {
    let mut cluster = cluster("abcca");
    cluster.topic("unaffected", &[&[5]]);
    assert_eq!(plan(&cluster.image, Goal::Drain(&[3])).throttle, None);

    cluster.lose_broker_3();
    let throttle = plan(&cluster.image, Goal::Drain(&[3])).throttle;
    let commands = remedies::commands(throttle.as_slice(), remedies::Bootstrap::Variable);
    let tool = r#"xargs -n 1 kafka-configs.sh --bootstrap-server "$BOOTSTRAP" --alter"#;
    assert_eq!(
        Vec::from_iter(commands),
        [
            format!(
                "printf '%s\\n' 1 2 4 | {tool} --add-config \
                 leader.replication.throttled.rate=50000000,\
                 follower.replication.throttled.rate=50000000 --entity-type brokers --entity-name"
            ),
            format!(
                "printf '%s\\n' t | {tool} --add-config 'leader.replication.throttled.replicas=*,\
                 follower.replication.throttled.replicas=*' --entity-type topics --entity-name"
            ),
        ]
    );
}

#[test]
fn partitions_that_share_a_rack_are_named_and_repaired_with_one_copy() {
    let mut cluster = Cluster::new("aabbcc");
    cluster.topic("t", &[&[1, 3, 5], &[4, 6, 2], &[5, 1, 3], &[6, 5, 4]]);
    cluster.set(configs::TOPIC, "t", MIN_ISR, "2");

    for check in ["rack-spread", "rack-loss"] {
        let finding = cluster.finding(check);
        assert!(finding.text.ends_with(": t. They include t-3."));
        assert_eq!(finding.partitions.len(), 1);
    }
    assert!(
        cluster
            .finding("rack-spread")
            .advice
            .to_string()
            .contains("--balance")
    );
    assert_eq!(cluster.planned(Goal::Balance), [[2, 4, 6]]);
}

#[test]
fn balance_is_not_advised_for_a_rack_without_a_running_broker() {
    let mut cluster = Cluster::new("aabc");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.change_broker(4, 1, 0);

    assert!(
        !cluster
            .finding("rack-spread")
            .advice
            .to_string()
            .contains("--balance")
    );
    assert!(cluster.planned(Goal::Balance).is_empty());
}

#[test]
fn drain_repairs_racks_only_with_the_replicas_that_it_copies() {
    // The emptiest broker, 3, is in the crowded rack.
    let mut cluster = Cluster::new("aaabc");
    cluster.topic("t", &[&[1, 2, 4], &[5], &[5]]);
    assert_eq!(cluster.planned(Goal::Drain(&[1])), [[2, 4, 5]]);
    assert_eq!(cluster.planned(Goal::Drain(&[4])), [[1, 2, 5]]);
}
