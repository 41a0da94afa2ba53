//! `can-stop`. `compat/advice/maintenance.rs` compares its forecast with real stops.

use std::collections::BTreeMap;
use std::sync::Arc;

use kraftd_common::reason::Reason;
use kraftd_core::node::Status;
use serde_json::{Value, json};

use super::*;
use crate::facts::broker::BrokerFacts;
use crate::facts::node::LocalNode;
use crate::health::LastApplied;
use crate::stop::{Evidence, Nodes, Question, fault_tolerance_sentence, restart_waves};

/// Brokers that fetch, the voters 11 to 13, and a minimum ISR of 2.
pub(super) fn cluster(racks: &str) -> Cluster {
    let mut cluster = Cluster::new(racks);
    cluster.set(configs::BROKER, "", MIN_ISR, "2");
    let voters = Vec::from([11, 12, 13].map(|id| member(id, 0)));
    let fetches = cluster.image.brokers().keys().map(|id| member(id.0, 100));
    cluster.facts.quorum = QuorumView::new(Some(NodeId(11)), voters, fetches);
    cluster
}

pub(super) fn question(ids: &[i32]) -> Question<'_> {
    Question {
        nodes: Nodes::Ids(Vec::from_iter(ids.iter().copied().map(NodeId)).leak()),
        is_permanent: false,
        allows_unavoidable: false,
        min_isr: None,
        lists_all: false,
    }
}

fn accepting(ids: &[i32]) -> Question<'_> {
    Question {
        allows_unavoidable: true,
        ..question(ids)
    }
}

impl Cluster {
    fn evidence(&self) -> Evidence<'_> {
        Evidence {
            image: &self.image,
            offset: self.end,
            facts: &self.facts,
            unreliable_reason: None,
        }
    }

    pub(super) fn json(&self, question: Question<'_>) -> Value {
        serde_json::from_slice(&question.answer(self.evidence()).unwrap().json().into_line())
            .unwrap()
    }

    /// The answer, `final`, the outcomes that occur, and the nodes to wait for.
    pub(super) fn brief(&self, question: Question<'_>) -> String {
        let json = self.json(question);
        let mut words = vec![json["answer"].as_str().unwrap()];
        words.extend((json["final"] == true).then_some("final"));
        let counts = json["counts"].as_object().unwrap().iter();
        words.extend(counts.filter(|it| *it.1 != 0).map(|it| it.0.as_str()));
        format!("{} {}", words.join(" "), json["waitFor"])
    }
}

#[test]
fn outcome_depends_on_replicas_isr_and_minimum() {
    type Ids = &'static [i32];
    let table: [(Ids, Ids, &str, Ids, &str); 13] = [
        (&[1, 2, 3], &[1, 2, 3], "1", &[1], "yes []"),
        (&[1, 2, 3], &[1, 2, 3], "2", &[1], "yes noReserve []"),
        (&[1, 2, 3], &[1, 2], "2", &[3], "yes noReserve []"),
        (&[1, 2, 3], &[1], "2", &[4], "yes []"),
        (&[1, 2, 3], &[1, 2], "2", &[2], "no stopsWrites [3]"),
        (&[1, 2, 3], &[1], "1", &[1], "no goesOffline [2,3]"),
        (&[1, 2, 3], &[1], "2", &[2], "no delaysRecovery [2,3]"),
        (&[1, 2, 3], &[1, 2], "1", &[1, 2], "no goesOffline [3]"),
        // The unavoidable loss of writes does not hide the outage.
        (&[1, 2], &[1], "2", &[1], "no goesOffline [2]"),
        (
            &[1, 2],
            &[1, 2],
            "2",
            &[1],
            "no final stopsWrites unavoidable []",
        ),
        (
            &[1, 2],
            &[1, 2],
            "3",
            &[1],
            "no final stopsWrites unavoidable []",
        ),
        (&[1], &[1], "2", &[1], "no final goesOffline unavoidable []"),
        (
            &[1, 2, 3],
            &[1, 2, 3],
            "2",
            &[1, 2],
            "no final stopsWrites unavoidable []",
        ),
    ];
    for (replicas, isr, minimum, ids, wanted) in table {
        let mut cluster = cluster("----");
        cluster.topic("t", &[replicas]);
        cluster.set(configs::TOPIC, "t", MIN_ISR, minimum);
        cluster.isr("t", isr);
        assert_eq!(
            cluster.brief(question(ids)),
            wanted,
            "{replicas:?} {isr:?} {ids:?}"
        );
        let accepted = wanted.replace("no final", "yes");
        assert_eq!(cluster.brief(accepting(ids)), accepted);
    }
}

#[test]
fn each_unavoidable_outage_is_named_with_and_without_the_flag() {
    let mut cluster = cluster("abc");
    cluster.topic("t", &[&[1]]);
    let ids = [1, 11, 12];

    for (question, answer) in [(question(&ids), "no"), (accepting(&ids), "yes")] {
        let json = cluster.json(question);
        assert_eq!(json["answer"], answer);
        for words in ["The quorum would have no leader", "would go offline: t-0"] {
            assert!(json["text"].to_string().contains(words), "{json}");
        }
    }
}

#[test]
fn leader_without_a_successor_does_not_change() {
    let mut cluster = cluster("abc");
    cluster.topic("t", &[&[1]]);
    let yes = cluster.json(accepting(&[1]));
    assert_eq!(yes["text"][0], "The cluster can let node 1 stop.");
}

#[test]
fn sentences_name_the_partitions_and_the_broker_to_wait_for() {
    let mut cluster = cluster("abc");
    cluster.topic("t", &[&[1, 2, 3], &[3, 2, 1]]);
    let yes = cluster.json(question(&[1]));
    assert_eq!(
        yes["text"][0],
        "The cluster can let node 1 stop; 1 leader would change."
    );
    assert_eq!(
        yes["changes"][0],
        json!({"partition": "t-0", "leader": 2, "isr": [2, 3]})
    );
    cluster.isr("t", &[1, 2]);
    let rack = |name| Question {
        nodes: Nodes::Rack(name),
        ..question(&[])
    };
    let wanted = [
        "1 partition would reject acks=all: t-0.",
        "Wait for broker 3, which is in sync on 1 of 2 partitions.",
    ];
    assert_eq!(cluster.json(rack("b"))["text"], json!(wanted));
    let error = |it: Question<'_>| it.answer(cluster.evidence()).err().unwrap().text;
    assert_eq!(
        error(rack("d")),
        "No broker is in rack 'd'; the racks are a, b, c."
    );
    assert_eq!(
        error(question(&[1, 9])),
        "The cluster has no broker or controller 9."
    );
}

#[test]
fn unclean_election_is_never_accepted() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1, 2]]);
    cluster.set(configs::BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
    assert_eq!(cluster.brief(accepting(&[1, 2])), "no final losesData []");
    cluster.isr("t", &[1]);
    assert_eq!(cluster.brief(accepting(&[1])), "no losesData [2]");
    cluster.set(configs::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "false");
    assert_eq!(cluster.brief(accepting(&[1])), "no goesOffline [2]");
}

#[test]
fn unclean_elections_in_the_config_of_the_active_controller_count() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1, 2]]);
    let enabled = BTreeMap::from([(UNCLEAN_ELECTION_CONFIG.to_owned(), "true".to_owned())]);

    // The static config of a standby decides no election.
    let settings = &mut cluster.facts.controller_settings;
    settings.insert(NodeId(12), enabled.clone());
    assert_eq!(
        cluster.brief(accepting(&[1, 2])),
        "yes goesOffline unavoidable []"
    );

    cluster
        .facts
        .controller_settings
        .insert(NodeId(11), enabled);
    assert_eq!(cluster.brief(accepting(&[1, 2])), "no final losesData []");

    // Each dynamic layer overrides those below it.
    cluster.set(configs::BROKER, "", UNCLEAN_ELECTION_CONFIG, "false");
    assert_eq!(
        cluster.brief(accepting(&[1, 2])),
        "yes goesOffline unavoidable []"
    );
    cluster.set(configs::BROKER, "11", UNCLEAN_ELECTION_CONFIG, "true");
    assert_eq!(cluster.brief(accepting(&[1, 2])), "no final losesData []");
    cluster.set(configs::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "false");
    assert_eq!(
        cluster.brief(accepting(&[1, 2])),
        "yes goesOffline unavoidable []"
    );
}

#[test]
fn offline_partition_awaits_an_unclean_election_that_a_static_config_enables() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1, 2]]);
    cluster.take_offline("t", &[1], 1);
    cluster.change_broker(1, 1, 0);
    let outlook = "will elect broker 2 by itself";
    assert!(!cluster.explained("t")[0].contains(outlook));

    let enabled = BTreeMap::from([(UNCLEAN_ELECTION_CONFIG.to_owned(), "true".to_owned())]);
    cluster
        .facts
        .controller_settings
        .insert(NodeId(11), enabled);
    assert!(cluster.explained("t")[0].contains(outlook));
}

#[test]
fn reassignment_raises_the_minimum_and_can_end_an_outage() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1]]);
    cluster.reassign("t", &[2, 1], 2);
    cluster.change("t", |it| it.removing_replicas = Some(vec![1]));
    assert_eq!(cluster.brief(accepting(&[1])), "no goesOffline [2]");
    assert_eq!(cluster.brief(accepting(&[2])), "no delaysRecovery [2]");
}

#[test]
fn reassignment_that_waits_for_a_change_keeps_the_minimum() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1, 2]]);
    cluster.isr("t", &[1]);
    cluster.change("t", |it| it.removing_replicas = Some(vec![2]));
    assert_eq!(cluster.brief(question(&[2])), "no delaysRecovery [2]");
}

#[test]
fn broker_counts_only_while_it_fetches() {
    let mut cluster = cluster("----");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.facts.quorum.fetch_ages_ms.remove(&NodeId(4));
    assert_eq!(cluster.brief(question(&[1])), "yes noReserve []");
    cluster.facts.quorum.fetch_ages_ms.remove(&NodeId(3));
    assert_eq!(cluster.brief(question(&[1])), "unknown noReserve [3]");
    cluster.facts.quorum.fetch_ages_ms.insert(NodeId(3), 2_500);
    assert_eq!(cluster.brief(question(&[1])), "no stopsWrites [3]");
    assert_eq!(cluster.brief(question(&[3])), "yes noReserve []");
    // A broker that is starting is needed; a stopped one can stop, whatever its partitions lack.
    cluster.isr("t", &[1]);
    cluster.change_broker(2, 1, 0);
    assert_eq!(cluster.brief(question(&[2])), "no delaysRecovery [2,3]");
    cluster.facts.quorum.fetch_ages_ms.insert(NodeId(2), 2_500);
    assert_eq!(cluster.brief(question(&[2])), "yes []");
}

#[test]
fn missing_evidence_is_no_yes() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    assert_eq!(cluster.brief(question(&[1])), "unknown final []");
    let stated = Question {
        min_isr: Some(2),
        ..question(&[1])
    };
    assert_eq!(cluster.brief(stated), "yes noReserve []");
    let doubtful = Evidence {
        unreliable_reason: Some("It lags."),
        ..cluster.evidence()
    };
    let line = stated.answer(doubtful).unwrap().json().into_line();
    let json: Value = serde_json::from_slice(&line).unwrap();
    assert_eq!([&json["answer"], &json["text"][0]], ["unknown", "It lags."]);
}

#[test]
fn broker_cannot_stop_while_the_quorum_cannot_commit() {
    let mut cluster = cluster("---");
    cluster.facts.quorum.voters[1] = member(12, 2_500);
    assert_eq!(cluster.brief(question(&[1])), "yes []");
    cluster.facts.quorum.voters[2] = member(13, 2_500);
    assert_eq!(cluster.brief(question(&[1])), "unknown []");
}

#[test]
fn failed_disk_and_unfinished_start_are_named() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.isr("t", &[1, 3]);
    cluster.add(BrokerRegistrationChangeRecord {
        broker_id: 2,
        log_dirs: vec![Uuid::from_u128(501)],
        ..Default::default()
    });
    let text = |cluster: &Cluster, id| cluster.json(question(&[id]))["text"].to_string();
    assert!(text(&cluster, 1).contains("Repair the offline log directory of broker 2"));
    cluster.register(2, '-', 29);
    assert!(text(&cluster, 2).contains("Broker 2 has not finished starting"));
}

#[test]
fn ready_voters_must_be_a_majority_of_all() {
    let mut cluster = cluster("---");
    assert_eq!(cluster.brief(question(&[11])), "yes []");
    assert_eq!(cluster.brief(question(&[11, 12])), "no final []");
    assert_eq!(cluster.brief(accepting(&[11, 12])), "yes []");
    cluster.facts.quorum.voters[2] = member(13, 2_500);
    assert_eq!(cluster.brief(accepting(&[12])), "no [13]");
    assert_eq!(cluster.brief(accepting(&[11, 12])), "no [13]");
    assert_eq!(cluster.brief(question(&[13])), "yes []");
    // A node with both roles that is no ready voter is no broker either.
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.facts.quorum.voters[2].key.id = NodeId(3);
    assert_eq!(cluster.brief(question(&[1])), "no stopsWrites [3]");
}

#[test]
fn node_can_leave_once_nothing_names_it() {
    let mut cluster = cluster("----");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.change_broker(3, 1, 0);
    let first = |id| {
        let ids = [id];
        let removal = Question {
            is_permanent: true,
            ..question(&ids)
        };
        cluster.json(removal)["text"][0].take()
    };
    assert_eq!(first(3), "Broker 3 has 1 replica.");
    assert_eq!(first(12), "The quorum still has voter 12.");
    assert_eq!(first(4), "The cluster can let node 4 leave.");
}

#[test]
fn waves_follow_the_replicas_and_end_with_the_leader() {
    let mut cluster = cluster("abcabc");
    cluster.topic("t", &[&[1, 2, 3], &[4, 5, 6], &[1, 5, 3], &[4, 2, 6]]);
    let of = |cluster: &Cluster, max| {
        let waves = restart_waves(&cluster.image, &cluster.facts.quorum, max);
        serde_json::to_string(&waves).unwrap()
    };
    assert_eq!(of(&cluster, 9), "[[12,2,5],[13,3,6],[11,1,4]]");
    assert_eq!(of(&cluster, 2), "[[12,4],[13,2],[5],[3,6],[11,1]]");
    cluster.topic("u", &[&[1, 4]]);
    assert!(!of(&cluster, 9).contains("1,4"));
}

#[test]
fn survival_names_the_weakest_failure() {
    let mut cluster = cluster("aabc");
    for (name, replicas, end) in [
        ("a", &[1, 3, 4][..], "if any one broker or rack fails."),
        ("b", &[1, 2, 3], "but not if a rack does."),
        ("c", &[1, 3], "stop accepting writes if one broker fails."),
    ] {
        cluster.topic(name, &[replicas]);
        assert!(
            fault_tolerance_sentence(&cluster.subject(Scope::Cluster)).ends_with(end),
            "{name}"
        );
    }
    for (voters, start) in [
        (&[1, 2, 3][..], "If rack a fails"),
        (&[4], "If broker 4 fails"),
    ] {
        cluster.facts.quorum.voters = voters.iter().map(|id| member(*id, 0)).collect();
        let text = fault_tolerance_sentence(&cluster.subject(Scope::Cluster));
        assert!(text.starts_with(start), "{text}");
    }
}

#[test]
fn unknown_min_isr_advises_only_what_is_left_to_do() {
    let mut cluster = cluster("---");
    cluster.add(ConfigRecord {
        resource_type: configs::BROKER,
        name: MIN_ISR.into(),
        value: None,
        ..Default::default()
    });
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.isr("t", &[1, 2]);
    let advice = |cluster: &Cluster| {
        let answer = cluster.json(question(&[2]));
        assert_eq!(answer["answer"], "unknown");
        answer["text"].to_string()
    };

    // A command cannot read the static config of a controller, so it does not ask for that.
    assert!(advice(&cluster).contains("value: pass --min-isr or --bootstrap-server."));

    let just_started = BrokerFacts {
        settings: Fact::Missing(Reason::Unanswered),
        ..Default::default()
    };
    cluster
        .facts
        .merge_broker_measurements([(NodeId(3), just_started)].into());
    let text = advice(&cluster);
    assert!(text.contains("Broker 3 has not reported its value (no response yet)."));
    assert!(text.contains("value: pass --min-isr."), "{text}");

    for (is_observer, words) in [
        (true, "value: pass --min-isr to `kraftd observe`."),
        (false, "in this controller's server.properties."),
    ] {
        cluster.facts.local_node = Some(LocalNode {
            status: Arc::new(Status {
                is_observer,
                ..Default::default()
            }),
            last_applied: LastApplied {
                offset: cluster.end,
                time: cluster.now,
            },
            expiring_certificates: Vec::new(),
        });
        assert!(advice(&cluster).contains(words), "{words}");
    }
}
