//! Findings that do not change the verdict.

use kraftd_core::types::{BrokerNote, NoteKind};

use super::*;

const NOTHING: [&str; 0] = [];

#[test]
fn weaknesses_of_a_topic_follow_its_replicas_and_racks() {
    type Partitions = &'static [&'static [i32]];
    let rows: [(&str, Partitions, &str, &[&str]); 12] = [
        ("abc", &[&[1, 2, 3]], "2", &[]),
        ("-", &[&[1]], "2", &[]),
        ("--", &[&[1]], "2", &["single-replica"]),
        ("--", &[&[1, 2]], "2", &["no-restart"]),
        (
            "--",
            &[&[1, 2]],
            "3",
            &["no-restart", "min-isr-above-replicas"],
        ),
        ("---", &[&[1, 2, 3]], "1", &["weak-min-isr"]),
        ("---", &[&[1, 2, 3]], "", &[]),
        ("---", &[&[1, 2, 3], &[2, 3]], "", &["uneven-replicas"]),
        ("aab", &[&[1, 2, 3]], "2", &["rack-loss"]),
        ("aab", &[&[1, 2]], "1", &["rack-spread", "rack-loss"]),
        ("aabc", &[&[1, 2, 3]], "", &["rack-spread"]),
        ("ab-", &[&[1, 2, 3]], "2", &["rack-missing"]),
    ];
    for (racks, partitions, min_isr, checks) in rows {
        let mut cluster = Cluster::new(racks);
        cluster.topic("t", partitions);
        if !min_isr.is_empty() {
            cluster.set(configs::TOPIC, "t", MIN_ISR, min_isr);
        }
        assert_eq!(cluster.checks(), checks, "{racks} {partitions:?} {min_isr}");
        assert_eq!(cluster.verdict(Scope::Cluster).title, "Healthy");
    }
}

#[test]
fn advice_that_lowers_durability_has_its_cost() {
    let mut cluster = Cluster::new("---");
    cluster.topic("tight", &[&[1, 2, 3]]);
    cluster.set(configs::TOPIC, "tight", MIN_ISR, "3");
    cluster.topic("uneven", &[&[1, 2, 3], &[2, 3]]);

    for (check, cost) in [
        ("no-restart", remedies::LOWER_MIN_ISR_WARNING),
        ("uneven-replicas", remedies::FEWER_REPLICAS_WARNING),
    ] {
        assert!(
            cluster.finding(check).advice.to_string().ends_with(cost),
            "{check}"
        );
    }
}

#[test]
fn min_isr_is_assumed_only_for_a_partition_in_trouble_without_a_known_value() {
    let is_assumed = |cluster: &Cluster| cluster.checks().contains(&"min-isr-assumed");
    let mut cluster = Cluster::new("---");
    for name in ["own", "inherits"] {
        cluster.topic(name, &[&[1, 2, 3]]);
    }
    cluster.isr("own", &[1, 2]);
    assert!(is_assumed(&cluster));

    cluster.set(configs::TOPIC, "own", MIN_ISR, "2");
    assert!(!is_assumed(&cluster));

    cluster.isr("inherits", &[1, 2]);
    assert!(is_assumed(&cluster));

    // Only the leader's value counts.
    cluster.set(configs::BROKER, "2", MIN_ISR, "2");
    assert!(is_assumed(&cluster));
    cluster.set(configs::BROKER, "1", MIN_ISR, "2");
    assert!(!is_assumed(&cluster));
}

#[test]
fn min_isr_of_a_topic_in_trouble_is_never_changed() {
    let mut cluster = Cluster::new("---");
    cluster.set(configs::BROKER, "", MIN_ISR, "1");
    cluster.topic("t", &[&[1, 2, 3]]);
    assert_eq!(cluster.commands("weak-min-isr").len(), 1);
    cluster.take_offline("t", &[1], 1);
    assert_eq!(cluster.commands("weak-min-isr"), NOTHING);
}

#[test]
fn names_are_quoted_and_internal_topics_come_first() {
    let mut cluster = Cluster::new("-");
    cluster.topic("$(a b)", &[&[1]]);
    cluster.topic("__consumer_offsets", &[&[1]]);
    cluster.set(configs::BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
    let finding = cluster.finding("unclean-election");
    assert_eq!(
        finding.topics,
        ["__consumer_offsets", "$(a b)"].map(Into::into)
    );
    assert!(cluster.commands("unclean-election")[1].contains(" --entity-name '$(a b)' "));
    cluster.set(configs::TOPIC, "$(a b)", UNCLEAN_ELECTION_CONFIG, "false");
    assert_eq!(cluster.finding("unclean-election").topics.len(), 1);
}

#[test]
fn unclean_election_counts_the_config_of_the_active_controller() {
    let mut cluster = Cluster::new("--");
    cluster.topic("inherits", &[&[1, 2]]);
    cluster.topic("forbids", &[&[1, 2]]);
    cluster.topic("allows", &[&[1, 2]]);
    cluster.set(configs::TOPIC, "forbids", UNCLEAN_ELECTION_CONFIG, "false");
    cluster.set(configs::TOPIC, "allows", UNCLEAN_ELECTION_CONFIG, "true");
    let named = |cluster: &Cluster| cluster.finding("unclean-election").topics.join(" ");

    let enabled = [(UNCLEAN_ELECTION_CONFIG.to_owned(), "true".to_owned())];
    cluster
        .facts
        .controller_settings
        .insert(NodeId(9), enabled.into());
    cluster.facts.quorum.leader = Some(NodeId(8));
    assert_eq!(named(&cluster), "allows");
    cluster.facts.quorum.leader = Some(NodeId(9));
    assert_eq!(named(&cluster), "allows inherits");

    cluster.set(configs::BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
    cluster.set(configs::BROKER, "9", UNCLEAN_ELECTION_CONFIG, "false");
    assert_eq!(named(&cluster), "allows");
}

#[test]
fn unclean_election_names_the_early_fencing_only_where_it_is_on() {
    let key = kraftd_core::keys::CRASH_DETECTION;
    let names_key = |cluster: &Cluster| {
        cluster
            .finding("unclean-election")
            .advice
            .to_string()
            .contains(key)
    };
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1, 2]]);
    cluster.set(configs::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "true");
    assert!(!names_key(&cluster));
    cluster.facts.quorum.leader = Some(NodeId(9));
    assert!(!names_key(&cluster));
    cluster.facts.quorum.broker_notes = vec![BrokerNote::setting(key, "true")];
    assert!(names_key(&cluster));
    cluster.facts.quorum.broker_notes = vec![BrokerNote::setting(key, "false")];
    assert!(!names_key(&cluster));
    cluster.set(configs::BROKER, "", key, "true");
    assert!(names_key(&cluster));
    cluster.facts.quorum.java_voters = vec![NodeId(9)];
    assert!(!names_key(&cluster));
}

#[test]
fn skew_is_measured_within_a_rack() {
    let mut cluster = Cluster::new("aab");
    cluster.topic("even", &[&[1, 3][..], &[2, 3], &[3, 1], &[3, 2]].repeat(3));
    assert_eq!(cluster.checks(), NOTHING);
    cluster.topic("more", &[&[1, 3][..]; 4]);
    assert_eq!(cluster.checks(), ["replica-skew", "leader-skew"]);
    let text = "Replicas are uneven: broker 1 has 10, broker 2 has 6.";
    assert_eq!(cluster.finding("replica-skew").text, text);
    cluster.change("even", |it| it.leader = 3);
    assert_eq!(
        cluster.finding("leaders-not-preferred").brokers,
        [NodeId(1)]
    );
}

#[test]
fn throttles_are_leftovers_only_without_a_reassignment() {
    let mut cluster = Cluster::new("---");
    cluster.set(configs::BROKER, "", MIN_ISR, "1");
    cluster.topic("t", &[&[1, 2]]);
    cluster.set(configs::TOPIC, "t", THROTTLED_REPLICAS_KEYS[0], "0:1");
    cluster.set(
        configs::BROKER,
        "2",
        "leader.replication.throttled.rate",
        "20000",
    );
    assert_eq!(cluster.checks(), ["topic-throttle", "broker-throttle"]);
    cluster.reassign("t", &[1, 2, 3], 3);
    assert_eq!(cluster.checks(), ["reassigning"]);
    assert_eq!(
        cluster.finding("reassigning").text,
        "1 partition is being reassigned since 00:00:01 UTC, with a throttle of 20,000 \
         bytes/s: t-0."
    );
    cluster.change_broker(3, 1, 0);
    assert_eq!(cluster.checks(), ["broker-down", "reassignment-stuck"]);
}

#[test]
fn default_throttle_applies_only_to_brokers_without_their_own() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1]]);
    cluster.set(configs::TOPIC, "t", THROTTLED_REPLICAS_KEYS[0], "0:1");
    cluster.reassign("t", &[1, 2], 2);
    let rate = "leader.replication.throttled.rate";
    cluster.set(configs::BROKER, "", rate, "1000");

    cluster.set(configs::BROKER, "1", rate, "20000");
    let text = cluster.finding("reassigning").text;
    assert!(text.contains("throttle of 1,000 bytes/s"), "{text}");

    cluster.set(configs::BROKER, "2", rate, "30000");
    let text = cluster.finding("reassigning").text;
    assert!(text.contains("throttle of 20,000 bytes/s"), "{text}");
}

#[test]
fn throttle_belongs_to_its_topic_and_is_removed_only_from_a_running_broker() {
    let mut cluster = Cluster::new("---");
    cluster.set(configs::BROKER, "", MIN_ISR, "1");
    cluster.topic("old", &[&[1, 2]]);
    cluster.set(configs::TOPIC, "old", THROTTLED_REPLICAS_KEYS[0], "*");
    cluster.set(
        configs::BROKER,
        "2",
        "leader.replication.throttled.rate",
        "9",
    );
    cluster.change_broker(2, 1, 0);
    assert_eq!(cluster.commands("broker-throttle"), NOTHING);
    cluster.change_broker(2, -1, 0);
    cluster.topic("t", &[&[1, 2]]);
    cluster.reassign("t", &[1, 2, 3], 3);
    assert_eq!(cluster.finding("topic-throttle").topics, ["old".into()]);
    assert!(!cluster.finding("reassigning").text.contains("throttle"));
}

#[test]
fn no_advice_gives_a_right_to_clients_without_a_login() {
    for kind in [NoteKind::QueryDenied, NoteKind::Unidentified] {
        let mut cluster = Cluster::new("--");
        cluster.topic("t", &[&[1, 2]]);
        let (broker, sentence) = (NodeId(1), "t".to_owned());
        cluster
            .facts
            .quorum
            .broker_notes
            .push(BrokerNote::plain(broker, kind, sentence));
        let advice = format!("{:?}", cluster.finding("comparison-blind"));
        assert!(advice.contains("their own credentials") && advice.contains("kraftd protections"));
        assert!(!advice.contains("ANONYMOUS"), "{advice}");
    }
}

#[test]
fn cordon_migration_and_unclean_election_are_named() {
    let mut cluster = Cluster::new("--");
    for name in ["other", "t"] {
        cluster.topic(name, &[&[1, 2]]);
    }
    cluster.change("t", |it| (it.leader, it.leader_recovery_state) = (1, 1));
    let text = cluster.finding("recent-unclean-election").text;
    assert!(text.ends_with("was for t-0 at 00:00:01 UTC."), "{text}");
    assert!(cluster.verdict(Scope::Topic("other")).findings.is_empty());
    cluster.wait(24 * 3_600);
    assert_eq!(cluster.checks(), NOTHING);
    for (count, checks) in [(1, &[][..]), (2, &["broker-cordoned"])] {
        cluster.add(BrokerRegistrationChangeRecord {
            broker_id: 2,
            cordoned_log_dirs: Some([DIRECTORY, Uuid::from_u128(501)][..count].to_vec()),
            ..Default::default()
        });
        assert_eq!(cluster.checks(), checks);
    }
    cluster.add(ZkMigrationStateRecord {
        zk_migration_state: 1,
        ..Default::default()
    });
    assert!(
        cluster
            .finding("migration-unfinished")
            .text
            .contains("not finalized")
    );
}

#[test]
fn broker_without_replicas_becomes_a_ghost_after_an_hour() {
    let mut cluster = Cluster::new("--");
    cluster.change_broker(2, 1, 0);
    assert_eq!(cluster.checks(), ["broker-down"]);
    cluster.wait(3_600);
    let command = "kafka-cluster.sh unregister --bootstrap-server b1:9092 --id 2";
    assert_eq!(cluster.commands("ghost-broker"), [command]);
    assert_eq!(cluster.verdict(Scope::Cluster).severity, Severity::Healthy);
}

#[test]
fn flapping_blames_the_follower_or_the_shared_leader() {
    for (shrunk, culprit) in [(&[1, 2][..], 3), (&[1], 1)] {
        let mut cluster = Cluster::new("---");
        cluster.topic("t", &[&[1, 2, 3]]);
        // The first exit is missed: the ISR before it is unknown.
        for _ in 0..4 {
            assert_eq!(cluster.checks(), NOTHING);
            cluster.wait(60);
            cluster.isr("t", shrunk);
            cluster.isr("t", &[1, 2, 3]);
        }
        assert_eq!(cluster.checks(), ["flapping"]);
        assert_eq!(cluster.finding("flapping").brokers, [NodeId(culprit)]);
        cluster.wait(3_600);
        assert_eq!(cluster.checks(), NOTHING);
    }
}

#[test]
fn upgrade_names_the_blocking_node_or_the_command() {
    let mut cluster = Cluster::new("--");
    cluster.register(1, '-', 33);
    assert_eq!(
        cluster.finding("upgrade-blocked").text,
        "The upgrade of metadata.version from 4.2-IV1 to 4.4-IV2 is blocked by broker 2 (4.2-IV1)."
    );
    cluster.register(2, '-', 33);
    cluster.change_broker(1, -1, 0);
    assert!(cluster.commands("upgrade-available").is_empty());
    cluster.change_broker(2, -1, 0);
    assert_eq!(cluster.checks(), ["upgrade-available"]);
    assert!(cluster.commands("upgrade-available")[0].ends_with("metadata.version=33"));
    cluster.facts.quorum.voters = vec![member(9, 0)];
    assert_eq!(cluster.checks(), ["few-voters", "upgrade-unknown"]);
    // A node with both roles is one node.
    cluster.add(RegisterControllerRecord {
        controller_id: 1,
        features: vec![SupportedFeature {
            name: METADATA_VERSION.into(),
            max_supported_version: 33,
            ..Default::default()
        }],
        ..Default::default()
    });
    let text = cluster.finding("upgrade-unknown").text;
    assert!(text.starts_with("All 2 registered nodes "), "{text}");
}

#[test]
fn deleted_offsets_are_reported_for_a_day() {
    const NAME: &str = "__consumer_offsets";
    let delete = |cluster: &mut Cluster, name| {
        let topic_id = cluster.image.topic_by_name(name).unwrap().id();
        cluster.add(RemoveTopicRecord {
            topic_id,
            ..Default::default()
        });
    };
    for (has_creation, words) in [(true, "was deleted at"), (false, "may have been deleted")] {
        let mut cluster = Cluster::new("-");
        cluster.timeline = Timeline::default();
        cluster.topic("other", &[&[1]]);
        delete(&mut cluster, "other");
        cluster.topic(NAME, &[&[1]]);
        assert_eq!(cluster.checks(), NOTHING);
        if !has_creation {
            cluster.timeline = Timeline::default();
        }
        delete(&mut cluster, NAME);
        cluster.topic(NAME, &[&[1]]);
        assert!(
            cluster
                .finding("internal-topic-deleted")
                .text
                .contains(words)
        );
        cluster.wait(24 * 3_600);
        assert_eq!(cluster.checks(), NOTHING);
    }
}

#[test]
fn settings_without_effect_are_named() {
    let mut cluster = Cluster::new("-");
    cluster.set(configs::BROKER, "", "log.retention.ms", "60d");
    cluster.set(configs::BROKER, "1", "log.retention.hours", "1440");
    assert_eq!(cluster.checks(), ["setting-invalid", "setting-not-dynamic"]);
    let text = cluster.finding("setting-invalid").text;
    assert!(text.contains("log.retention.ms=") && text.contains("60d"));
    cluster.set(configs::BROKER, "", "log.retention.ms", "60");
    assert_eq!(cluster.checks(), ["setting-not-dynamic"]);
}

#[test]
fn own_default_blocks_the_tool_only_beside_kafka_3() {
    let mut cluster = Cluster::new("-");
    cluster.set(configs::BROKER, "", "kraftd.shutdown.guard.ms", "0");
    assert_eq!(cluster.checks(), ["guard-off"]);
    cluster.register(2, '-', 21);
    for check in ["configs-tool-blocked", "guard-off"] {
        let start = "kafka-configs.sh --bootstrap-controller HOST:PORT --alter --entity-type \
                     brokers --entity-default ";
        assert!(cluster.commands(check)[0].starts_with(start), "{check}");
    }
}

#[test]
fn move_that_only_adds_is_turned_back_before_kafka_3_cancels_it() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[2, 1]]);
    cluster.register(3, '-', 29);
    cluster.reassign("t", &[2, 1, 3], 3);
    let cancel = cluster.commands("reassignment-stuck");
    cluster.register(3, '-', 21);
    let commands = cluster.commands("reassignment-stuck");
    assert!(commands[0].contains("[2,1]") && commands[1].contains("--execute"));
    assert_eq!(commands[2..], cancel);
}

#[test]
fn newer_controller_alone_causes_no_advice_to_upgrade() {
    for racks in ["", "--"] {
        let mut cluster = Cluster::new(racks);
        cluster.add(RegisterControllerRecord {
            controller_id: 9,
            features: vec![SupportedFeature {
                name: METADATA_VERSION.into(),
                max_supported_version: 33,
                ..Default::default()
            }],
            ..Default::default()
        });
        assert_eq!(cluster.checks(), NOTHING);
    }
}

#[test]
fn throttle_between_disks_is_a_leftover_but_explains_no_lag() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1, 2]]);
    cluster.isr("t", &[1]);
    cluster.set(configs::TOPIC, "t", THROTTLED_REPLICAS_KEYS[0], "*");
    cluster.set(configs::BROKER, "2", THROTTLE_RATE_KEYS[2], "9");
    assert!(cluster.commands("broker-throttle")[0].ends_with(THROTTLE_RATE_KEYS[2]));
    assert_eq!(cluster.commands("replica-lagging"), NOTHING);
}

#[test]
fn accepted_topics_leave_the_finding_of_the_others() {
    let mut cluster = Cluster::new("--");
    for name in ["orders", "scratch-1", "scratch-2"] {
        cluster.topic(name, &[&[1]]);
    }
    let rule = "single-replica:topic=scratch-*".parse().unwrap();
    let verdict = diagnose(&cluster.subject(Scope::Cluster), &rule);
    let left = verdict
        .findings
        .iter()
        .find(|found| found.check == Check::SingleReplica)
        .unwrap();
    assert_eq!(left.topics, ["orders".into()]);
    assert_eq!(
        verdict.accepted[0].topics,
        ["scratch-1", "scratch-2"].map(Into::into)
    );
    for (rules, accepted, why) in [
        ("single-replica:topic=scratch-*,single-replica", 1, None),
        ("single-replica:until=1970-01-01", 0, Some("has expired")),
        (
            "single-replica:topic=scratch-.*",
            0,
            Some("matches none of its topics; only * is a wildcard"),
        ),
    ] {
        let (subject, rules) = (cluster.subject(Scope::Cluster), rules.parse().unwrap());
        let verdict = diagnose(&subject, &rules);
        let note = why.map(|why| format!("the rule for single-replica {why}"));
        assert_eq!(
            rules
                .ineffective_rule_notes(&verdict, subject.now)
                .pop_first(),
            note
        );
        assert_eq!(verdict.accepted.len(), accepted);
    }
}
