//! Causes, their times, and explanations.

use super::*;
use crate::plan::{Goal, Plan, Request};

#[test]
fn dead_broker_is_one_finding_with_all_its_effects() {
    let mut cluster = Cluster::new("---");
    cluster.set(configs::BROKER, "", MIN_ISR, "2");
    cluster.topic("scratch", &[&[3]]);
    cluster.topic("clicks", &[&[1, 3]]);
    cluster.topic("orders", &[&[2, 1, 3]]);
    assert_eq!(cluster.verdict(Scope::Cluster).severity, Severity::Healthy);
    cluster.wait(9);
    cluster.take_offline("scratch", &[3], 3);
    cluster.isr("clicks", &[1]);
    cluster.isr("orders", &[2, 1]);
    cluster.change_broker(3, 1, 0);
    let verdict = cluster.verdict(Scope::Cluster);
    assert_eq!((verdict.title, verdict.problems().count()), ("Critical", 1));
    assert_eq!(
        verdict.summary,
        "Broker 3 stopped responding, and was fenced at 00:00:10 UTC. 1 partition is offline: \
         scratch-0."
    );
    let effects = verdict.findings[0].effects.iter().map(|it| &it.text);
    assert!(effects.skip(1).eq([
        "1 partition rejects acks=all: clicks-0 (1 in sync, 2 needed).",
        "1 more partition is under-replicated: orders-0.",
    ]));
    assert_eq!(cluster.verdict(Scope::Topic("orders")).title, "Degraded");
    assert_eq!(cluster.verdict(Scope::Broker(NodeId(2))).title, "Degraded");
    assert_eq!(
        cluster.explained("clicks"),
        [
            "clicks-0 rejects acks=all (1 in sync, 2 needed) since 00:00:10 UTC, after broker 3 \
             stopped responding.",
            "Broker 1 leads.",
            "Broker 3 is fenced.",
            "Start broker 3.",
        ]
    );
}

#[test]
fn broker_is_described_by_its_last_event() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1, 2]]);
    cluster.change_broker(2, 0, 1);
    cluster.isr("t", &[1]);
    let starts = |cluster: &Cluster, text| {
        assert!(cluster.summary().starts_with(text), "{}", cluster.summary())
    };
    starts(&cluster, "Broker 2 began to shut down at");
    cluster.change_broker(2, 1, 0);
    starts(&cluster, "Broker 2 was shut down at");
    cluster.change_broker(2, 1, 0);
    starts(&cluster, "Broker 2 was shut down at");
    cluster.register(2, '-', 29);
    starts(&cluster, "Broker 2 is not active yet: it began to start at");
    cluster.change_broker(2, -1, 0);
    starts(
        &cluster,
        "Broker 2 is running, but has replicas that are not in sync",
    );
    // It leads nothing, so the records do not show why.
    cluster.change_broker(2, 1, 0);
    starts(&cluster, "Broker 2 was fenced at");
    cluster.wait(59);
    cluster.end = cluster.end.next();
    cluster.add(NoOpRecord::default());
    starts(&cluster, "Broker 2 is fenced since at least 00:01:00 UTC.");
    assert_eq!(
        cluster.explained("t")[0],
        "t-0 is under-replicated since at least 00:01:00 UTC."
    );
    cluster.add(UnregisterBrokerRecord {
        broker_id: 2,
        ..Default::default()
    });
    assert_eq!(cluster.checks()[0], "broker-unregistered");
}

#[test]
fn offline_partition_lists_the_safest_remedy_first() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.change_broker(2, 1, 0);
    cluster.wait(9);
    cluster.take_offline("t", &[3], 3);
    cluster.change_broker(3, 1, 0);
    assert_eq!(
        cluster.explained("t"),
        [
            "t-0 is offline since 00:00:10 UTC, after broker 3 stopped responding.",
            "Broker 1 is running. It may lack messages, so only an unclean election can choose it.",
            "Broker 2 is fenced. It may lack messages, so only an unclean election can choose it.",
            "Broker 3 is fenced. It was in sync until the partition went offline, so it can lead; \
             a crash may have lost its last messages.",
            "Start broker 3 with its data; its last messages may be lost.",
            "Start broker 2 with its data for an unclean election, which can lose messages.",
            "As a last resort, let `kraftd elect` find and elect the most complete replica; the \
             metadata suggests broker 1. Messages that it lacks are lost.",
            "kraftd elect --bootstrap-server b1:9092 --topic t --partition 0 --execute",
        ]
    );
    assert_eq!(
        cluster.verdict(Scope::Cluster).findings[0].brokers,
        [NodeId(3)]
    );
    cluster.take_offline("t", &[], 3);
    assert!(cluster.explained("t")[3].contains("It was the last leader"));
    cluster.change_broker(2, -1, 0);
    cluster.change_broker(3, -1, 0);
    assert_eq!(cluster.checks()[0], "no-candidate");
}

#[test]
fn each_condition_has_its_own_start() {
    let mut cluster = Cluster::new("---");
    cluster.set(configs::BROKER, "", MIN_ISR, "2");
    cluster.topic("t", &[&[1, 2, 3]]);
    for (isr, since) in [
        (&[1, 2][..], "00:00:11"),
        (&[1], "00:00:21"),
        (&[1, 3], "00:00:11"),
        (&[1], "00:00:41"),
    ] {
        cluster.wait(10);
        cluster.isr("t", isr);
        let text = cluster.explained("t").remove(0);
        assert!(text.ends_with(&format!(" since {since} UTC.")), "{text}");
    }
    cluster.isr("t", &[1, 2]);
    cluster.wait(10);
    cluster.set(configs::TOPIC, "t", MIN_ISR, "3");
    let end = "since at least 00:00:51 UTC, after min.insync.replicas changed.";
    assert!(cluster.explained("t")[0].ends_with(end));
}

#[test]
fn reassignment_of_one_replica_can_block_writes() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1]]);
    cluster.set(configs::TOPIC, "t", MIN_ISR, "2");
    cluster.wait(9);
    cluster.reassign("t", &[2, 1], 2);
    let finding = cluster.finding("reassignment-blocks-writes");
    assert_eq!(finding.severity, Severity::Critical);
    assert_eq!(finding.since, Some(Since::exactly(Timestamp(10_000))));
}

#[test]
fn offline_directory_is_the_cause() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1, 2]]);
    cluster.wait(9);
    cluster.add(BrokerRegistrationChangeRecord {
        broker_id: 2,
        log_dirs: vec![Uuid::from_u128(501)],
        ..Default::default()
    });
    cluster.isr("t", &[1]);
    assert_eq!(cluster.checks(), ["directory-offline", "min-isr-assumed"]);
    assert!(cluster.explained("t")[0].ends_with("after broker 2 lost a log directory."));
}

#[test]
fn last_replica_in_sync_must_not_return_on_an_empty_disk() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1, 2]]);
    cluster.take_offline("t", &[1], 1);
    cluster.change_broker(1, 1, 0);
    let advice = |cluster: &Cluster| cluster.finding("broker-down").advice.to_string();
    assert!(advice(&cluster).contains("on a new disk, this broker can be elected and erase"));
    cluster.register(1, '-', 29);
    assert!(cluster.explained("t")[3].starts_with("Wait until broker 1"));
    cluster.add(RegisterBrokerRecord {
        broker_id: 1,
        log_dirs: vec![Uuid::from_u128(777)],
        ..Default::default()
    });
    assert!(advice(&cluster).starts_with("Stop broker 1 now"));
    let lines = cluster.explained("t");
    assert_eq!(lines[3], "Stop broker 1 now, before it becomes leader.");
    assert!(lines[4].contains("the metadata suggests broker 2."));
    cluster.set(configs::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "true");
    assert!(cluster.explained("t")[0].contains("will elect broker 2 by itself"));
}

#[test]
fn leader_without_any_follower_is_the_cause() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[3, 1, 2]]);
    cluster.isr("t", &[3]);
    assert_eq!(cluster.finding("followers-lagging").brokers, [NodeId(3)]);
    cluster.isr("t", &[3, 1]);
    assert_eq!(cluster.finding("replica-lagging").brokers, [NodeId(2)]);
}

#[test]
fn broker_that_stops_fetching_is_reported_before_it_is_fenced() {
    let mut cluster = Cluster::new("--");
    let fetches = [(1, 60_000), (1, 100), (2, 6_000), (77, 6_000)];
    let fetches = fetches.into_iter().map(|(id, ms)| member(id, ms));
    cluster.facts.quorum = QuorumView::new(None, Vec::new(), fetches);
    assert_eq!(cluster.checks(), ["broker-silent"]);
    assert_eq!(cluster.finding("broker-silent").brokers, [NodeId(2)]);

    // Clients fail there too, which the user has not accepted.
    cluster.topic("t", &[&[2, 1]]);
    let reason = kraftd_common::reason::Reason::NoListener("OUTSIDE".into());
    cluster
        .facts
        .brokers
        .entry(NodeId(2))
        .or_default()
        .new_connection = Fact::Missing(reason);
    for (rules, first) in [
        ("", Check::BrokerSilent),
        ("broker-silent", Check::ListenerUnreachable),
    ] {
        let verdict = diagnose(&cluster.subject(Scope::Cluster), &rules.parse().unwrap());
        assert_eq!(
            Vec::from_iter(verdict.problems().map(|found| found.check)),
            [first]
        );
    }
}

#[test]
fn brokers_are_unknown_until_they_fetch_from_a_new_leader() {
    let mut cluster = Cluster::new("--");
    cluster.facts.quorum = QuorumView::new(None, Vec::new(), [member(1, 100)].into_iter());
    cluster.facts.quorum.lists_all_observers = true;
    assert_eq!(cluster.checks(), [""; 0]);
    cluster.wait(1);
    cluster
        .timeline
        .note_quorum_election(kraftd_core::types::Epoch(2), cluster.now);
    assert_eq!(cluster.finding("broker-unconfirmed").brokers, [NodeId(2)]);
}

#[test]
fn time_of_an_acl_survives_a_gap() {
    let (mut timeline, id) = (Timeline::default(), Uuid::from_u128(900));
    let acl = AccessControlEntryRecord {
        id,
        ..Default::default()
    };
    timeline.add(&acl.into(), Offset(3), Timestamp(5));
    timeline.add(&NoOpRecord::default().into(), Offset(9), Timestamp(8));
    assert_eq!(timeline.acl_added_at(id), Some(Timestamp(5)));
    assert_eq!(timeline.start(), Some((Offset(9), Timestamp(8))));
}

#[test]
fn crash_loop_and_notes_of_the_leader_are_findings() {
    use kraftd_core::types::{BrokerNote, NoteKind};
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    for _ in 0..3 {
        assert!(!cluster.checks().contains(&"broker-restarting"));
        cluster.register(3, '-', 29);
        cluster.change_broker(3, -1, 0);
    }
    cluster.facts.quorum.broker_notes = vec![
        BrokerNote::setting("kraftd.max.partitions", "1"),
        BrokerNote::plain(NodeId(2), NoteKind::Unwatched, "b2:9092"),
    ];
    cluster.facts.quorum.java_voters = vec![NodeId(11)];
    let checks = cluster.checks();
    for check in [
        "broker-restarting",
        "partition-limit",
        "crash-detection-blind",
        "ignored-by-java",
    ] {
        assert!(checks.contains(&check), "{check}: {checks:?}");
    }
    cluster.change_broker(3, 1, 0);
    let down = cluster.verdict(Scope::Cluster).findings.remove(0);
    assert!(
        down.advice
            .to_string()
            .starts_with("It has started 4 times"),
        "{down:?}"
    );
}

#[test]
fn dead_broker_names_what_has_taken_its_place() {
    let advice = |cluster: &Cluster| {
        cluster
            .verdict(Scope::Cluster)
            .findings
            .remove(0)
            .advice
            .to_string()
    };
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1, 2]]);
    cluster.isr("t", &[1]);
    cluster.change_broker(2, 1, 0);
    assert_eq!(
        advice(&cluster),
        "If broker 2 (b2:9092) has stopped, start it. Its log has the cause."
    );
    cluster.add(RegisterBrokerRecord {
        broker_id: 7,
        end_points: vec![Endpoint {
            name: "B".into(),
            host: "b2".into(),
            port: 9092,
            ..Default::default()
        }],
        ..Default::default()
    });
    cluster.change_broker(7, -1, 0);
    assert!(advice(&cluster).contains("Broker 7 now has its address"));
    assert!(cluster.checks().contains(&"listener-missing"));
    assert!(!cluster.checks().contains(&"listener-shared"));
    cluster.change_broker(2, -1, 0);
    assert_eq!(
        cluster.finding("listener-shared").brokers,
        [2, 7].map(NodeId)
    );
}

#[test]
fn shrinking_onto_a_dead_broker_is_stuck_and_schemas_need_compaction() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1, 2]]);
    cluster.isr("t", &[1]);
    cluster.change_broker(2, 1, 0);
    cluster.change("t", |it| it.removing_replicas = Some(vec![1]));
    let checks = cluster.checks();
    assert!(checks.contains(&"reassignment-stuck"), "{checks:?}");
    assert!(!checks.contains(&"not-compacted") && !checks.contains(&"listener-missing"));
    cluster.topic("_schemas", &[&[1]]);
    assert!(cluster.commands("not-compacted").is_empty());
    cluster.topic("__consumer_offsets", &[&[1]]);
    cluster.set(
        configs::TOPIC,
        "__consumer_offsets",
        "cleanup.policy",
        "delete",
    );
    let commands = cluster.commands("not-compacted");
    assert!(matches!(&commands[..], [only] if only.contains("__consumer_offsets")));
}

#[test]
fn move_is_cancelled_only_if_an_old_replica_is_in_sync() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1]]);
    cluster.change("t", |change| {
        (change.replicas, change.adding_replicas) = (Some(vec![2, 3, 1]), Some(vec![2, 3]));
    });
    cluster.change_broker(3, 1, 0);
    cluster.isr("t", &[1, 2]);
    assert_eq!(cluster.finding("reassignment-stuck").remedies.len(), 1);
    cluster.change("t", |change| {
        (change.leader, change.isr) = (2, Some(vec![2]))
    });
    assert_eq!(cluster.finding("reassignment-stuck").remedies, []);
}

#[test]
fn partition_starts_anew_only_after_its_broker_is_unregistered() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[2]]);
    cluster.take_offline("t", &[2], 2);
    let is_offered = |cluster: &Cluster| {
        cluster
            .explained("t")
            .concat()
            .contains("recreate the partition empty")
    };
    let broker_epoch = cluster.image.broker(NodeId(2)).unwrap().epoch.0;
    cluster.add(BrokerRegistrationChangeRecord {
        broker_id: 2,
        broker_epoch,
        log_dirs: vec![Uuid::from_u128(501)],
        ..Default::default()
    });
    assert!(cluster.checks().contains(&"directory-offline") && !is_offered(&cluster));
    cluster.change_broker(2, 1, 0);
    cluster.wait(7_200);
    assert!(!is_offered(&cluster));
    cluster.unregister(2);
    assert!(is_offered(&cluster));
}

#[test]
fn full_disk_is_no_lost_replica() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[2, 3]]);
    cluster.take_offline("t", &[2], 2);
    cluster.unregister(3);
    let broker_epoch = cluster.image.broker(NodeId(2)).unwrap().epoch.0;
    cluster.add(BrokerRegistrationChangeRecord {
        broker_id: 2,
        broker_epoch,
        log_dirs: vec![Uuid::from_u128(501)],
        ..Default::default()
    });
    cluster.wait(300);
    assert!(
        cluster
            .explained("t")
            .concat()
            .contains("recreate the partition empty")
    );
    let full = facts::readings::Disk {
        broker: NodeId(2),
        ..Default::default()
    };
    cluster
        .facts
        .brokers
        .entry(NodeId(2))
        .or_default()
        .nearly_full_disks = vec![full];
    assert!(
        !cluster
            .explained("t")
            .concat()
            .contains("recreate the partition empty")
    );
}

#[test]
fn drain_is_printed_only_if_it_moves_a_replica() {
    let mut cluster = Cluster::new("--");
    cluster.topic("single", &[&[2]]);
    cluster.take_offline("single", &[2], 2);
    cluster.change_broker(2, 1, 0);
    cluster.wait(3_600);
    let expect = |cluster: &Cluster, commands: usize, text: &str| {
        let advice = cluster.finding("broker-down").advice.to_string();
        assert!(advice.contains(text), "{advice}");
        assert_eq!(cluster.commands("broker-down").len(), commands);
    };
    expect(&cluster, 0, "#a-broker-is-dead-for-good");
    cluster.topic("t", &[&[1, 2]]);
    cluster.isr("t", &[1]);
    expect(&cluster, 0, "#a-broker-is-dead-for-good");
    cluster.register(3, '-', 29);
    cluster.change_broker(3, -1, 0);
    expect(&cluster, 2, "move its replicas");
}

#[test]
fn shrunk_cluster_is_led_to_fewer_replicas() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.isr("t", &[1, 2]);
    cluster.unregister(3);

    let advice = cluster.finding("broker-unregistered").advice.to_string();
    let step = "If it was retired, `kraftd plan --drain 3` cannot plan the reassignment yet: t-0 \
        cannot move all replicas: too few other brokers are usable; add a broker, or first plan \
        fewer replicas with --replication-factor.";
    assert!(advice.ends_with(step), "{advice}");

    // The advised plan drops the lost broker's replica, which ends the finding.
    let request = Request {
        goal: Goal::ReplicationFactor(2),
        includes_topic: &|_| true,
        ignores_racks: false,
        min_isr: None,
        silent_brokers: &[],
        quorum: &cluster.facts.quorum,
    };
    let plan = Plan::new(&cluster.image, request).unwrap();
    let replicas = plan.reassignments[0].replicas.to_vec();
    drop(plan);
    cluster.change("t", |change| change.replicas = Some(replicas));
    assert!(!cluster.checks().contains(&"broker-unregistered"));
}

#[test]
fn shared_command_touches_only_the_partitions_that_it_names() {
    let shared = |lists: &[&[i32]]| {
        let mut cluster = Cluster::new("---");
        cluster.topic("t", lists);
        for index in (0..).take(lists.len()) {
            cluster.change("t", |it| {
                (it.partition_id, it.leader, it.isr) = (index, -1, Some(vec![2]))
            });
        }
        cluster.unregister(2);
        let verdict = cluster.verdict(Scope::Topic("t"));
        let all = verdict.shared_remedies().into_iter();
        String::from_iter(all.filter_map(|it| it.command(remedies::Bootstrap::Variable)))
    };
    assert_eq!(shared(&[&[2]]), "");
    assert!(shared(&[&[2, 1], &[2, 1]]).ends_with("--topic t --execute"));
    let mixed = shared(&[&[2], &[2], &[2, 1], &[2, 1]]);
    let counts = ["replicas", ".sh ", "kraftd elect"].map(|it| mixed.matches(it).count());
    assert_eq!(counts, [2, 3, 0], "{mixed}");
    assert!(mixed.contains("[1]") && mixed.contains("[3]"), "{mixed}");
}

/// The leaders that a new active controller elects by itself, if its file demotes these brokers.
fn elected_by_the_controller(cluster: &Cluster, demoted: &str) -> Vec<i32> {
    use kraftd_core::controller::{Settings, SoftState, View, periodic};
    let settings = Settings {
        // No broker answers here.
        log_comparison_ms: 0,
        ..Settings::read([(kraftd_core::keys::DEMOTED.into(), demoted.into())].into())
    };
    let view = View {
        image: &cluster.image,
        committed: &cluster.image,
        settings: &settings,
        now: kraftd_core::types::Now::default(),
        next_offset: Offset(1_000),
        kraft_version: 0,
        voters: &[],
        held_nodes: &[],
    };
    let mut soft = SoftState::new(&settings, view.image, view.now, 1);
    let records = periodic::run(&view, &mut soft).into_iter();
    Vec::from_iter(records.filter_map(|written| match written.record {
        Record::PartitionChange(change) => Some(change.leader),
        _ => None,
    }))
}

#[test]
fn predicted_leader_follows_a_demotion_in_the_leaders_file() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.take_offline("t", &[1], 1);
    cluster.change_broker(1, 1, 0);
    cluster.set(configs::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "true");
    cluster.demote_in_file(2);
    assert!(cluster.explained("t")[0].contains("will elect broker 3 by itself"));

    assert_eq!(elected_by_the_controller(&cluster, "2"), [3]);

    (
        cluster.facts.quorum.leader,
        cluster.facts.quorum.java_voters,
    ) = (Some(NodeId(9)), vec![NodeId(9)]);
    assert!(cluster.explained("t")[0].contains("will elect broker 2 by itself"));
}

#[test]
fn list_has_the_first_partitions_in_any_order_of_visits() {
    let mut cluster = Cluster::new("abc");
    for name in ["b", "__own", "a"] {
        cluster.topic(name, &[&[1], &[2]]);
    }
    let sorted = ["a-0", "a-1", "b-0", "b-1", "__own-0", "__own-1"];
    let mut rng = kraftd_core::types::SplitMix::new(1);
    for limit in (0..8).cycle().take(400) {
        let mut rest = Vec::from_iter(cluster.subject(Scope::Cluster).image().partitions());
        let mut listed = PartitionList::default();
        while !rest.is_empty() {
            listed.add(limit, rest.remove(rng.below(rest.len() as u64) as usize));
        }
        let names = Vec::from_iter(listed.names().map(|name| name.to_string()));
        assert_eq!(names, sorted[..limit.min(6)]);
        assert_eq!((listed.count, listed.is_cut()), (6, limit < 6));
        assert_eq!(listed.topics().len(), names.len().div_ceil(2));
    }
}
