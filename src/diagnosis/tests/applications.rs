//! Findings about the coordinators' topics name the applications that depend on them.

use super::*;
use crate::elect::{Options, PartitionElection, Report, RestoreResult};
use crate::facts::listed::LISTED_MAX;

/// Each topic with its applications, what it can lose, and the section with the repair.
const TOPICS: [[&str; 4]; 3] = [
    [
        "__consumer_offsets",
        "consumer groups",
        "committed offsets",
        "#lost-offsets",
    ],
    [
        "__transaction_state",
        "transactional producers",
        "state of transactions",
        "#free-hanging-transactions",
    ],
    [
        "__share_group_state",
        "share groups",
        "acknowledgements",
        "#lost-offsets",
    ],
];

/// Broker 1 is down, and the only partition of each topic is offline.
fn outage(topics: &[&str]) -> Cluster {
    let mut cluster = Cluster::new("---");
    for topic in topics {
        cluster.topic(topic, &[&[1, 2]]);
        cluster.take_offline(topic, &[1], 1);
    }
    cluster.change_broker(1, 1, 0);
    cluster
}

/// So many other topics that each list is cut before `topic`, which comes first here.
fn among_many(topic: &str) -> Vec<String> {
    let others = (0..=LISTED_MAX).map(|number| format!("t{number}"));
    [topic.to_owned()].into_iter().chain(others).collect()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn outage_and_election_name_the_applications_even_if_the_lists_are_cut() {
    for [topic, applications, content, section] in TOPICS {
        let names = among_many(topic);
        let mut cluster = outage(&Vec::from_iter(names.iter().map(String::as_str)));

        for scope in [
            Scope::Cluster,
            Scope::Topic(topic),
            Scope::Broker(NodeId(1)),
        ] {
            let verdict = cluster.verdict(scope);
            let counted = format!("1 partition of {topic}");
            assert_has(&verdict.summary, &[&counted, applications]);
            assert_has(&verdict.findings[0].advice.to_string(), &[content, section]);
        }
        let other = cluster.verdict(Scope::Topic("t0"));
        assert!(
            !other.summary.contains(topic) && !other.findings[0].advice.to_string().contains(topic)
        );

        let subject = cluster.subject(Scope::Cluster);
        let offline = cluster.image.partitions_without_leader();
        let cases = offline
            .map(|found| PartitionElection::new(&subject, found, Options::default(), |_| None));
        let preview = Report {
            elections: cases.collect(),
            restore_result: RestoreResult::default(),
            is_executed: false,
            topic: None,
            partition: None,
            restore_file: String::new(),
        };
        let warning = format!("Warning for {topic}-0: ");
        assert_has(
            &preview.lines(false).concat(),
            &[&warning, content, section],
        );
        let json = String::from_utf8(preview.json().into_line()).unwrap();
        assert_eq!(json.matches(section).count(), 1);

        for name in &names {
            cluster.wait(1);
            cluster.change(name, |change| {
                change.leader = 2;
                change.isr = Some(vec![2]);
                change.leader_recovery_state = 1;
            });
        }
        let advice = cluster
            .finding("recent-unclean-election")
            .advice
            .to_string();
        assert_has(&advice, &[topic, content, section]);
    }
}

#[test]
fn minimum_isr_stops_applications_and_under_replication_does_not() {
    for [topic, applications, _, section] in TOPICS {
        let mut cluster = outage(&["orders"]);
        cluster.topic(topic, &[&[2, 1]]);
        cluster.isr(topic, &[2]);
        let effects = cluster.finding("broker-down").effects;
        assert!(!effects[1].text.contains(applications));

        // Only the worst effect is printed in full.
        cluster.set(configs::TOPIC, topic, MIN_ISR, "2");
        let found = cluster.finding("broker-down");
        assert_has(&found.effects[1].text, &[applications, "cannot"]);
        assert_has(&found.effects[1].count_text, &[applications, "cannot"]);
        assert!(!found.advice.to_string().contains(section));
    }
}
