//! Lines for causes, audit records, and the commands that undo changes.

use kraftd_core::image::{Acl, Image, configs};
use kraftd_core::records::audit::Audit;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, ProducerIdsRecord, Record,
    RegisterBrokerRecord, RemoveAccessControlEntryRecord, RemoveTopicRecord,
};
use kraftd_core::types::{Epoch, Offset, Timestamp, Uuid};
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;

use crate::inspection::history::causes::{Causes, requester};
use crate::inspection::history::feed::{Event, Feed};
use crate::inspection::history::filter::Filter;
use crate::inspection::history::undo;
use crate::inspection::tree::tests::{config, quota, topic};

/// The events of batches that are 10 s apart, and the image after them.
pub(super) fn follow(only: Option<&str>, batches: &[Vec<Record>]) -> (Vec<Event>, Image) {
    let mut feed = Feed::new(Image::empty(), Offset::ZERO, Offset::ZERO, false);
    let mut events = Vec::new();
    for (at, records) in (1..).zip(batches) {
        let mut builder = BatchBuilder::data(feed.end(), Epoch(1), Timestamp(at * 10_000));
        for record in records {
            let version = match record {
                Record::BrokerRegistrationChange(_) => 1,
                Record::PartitionChange(_) => 2,
                _ => 0,
            };
            builder.push(None, Some(&record.clone().at(version).encode().unwrap()));
        }
        feed.apply_of(only, &builder.build(), &mut events);
    }
    (events, feed.image().clone())
}

fn lines(filter: &Filter, batches: &[Vec<Record>]) -> Vec<String> {
    let (events, _) = follow(filter.topic.as_deref(), batches);
    let lines = Causes::lines(filter, &events).into_iter();
    lines.map(|it| it.sentence.to_string()).collect()
}

/// The notes and commands, without the part that all commands have.
fn undone(listed: std::ops::RangeInclusive<i64>, batches: &[Vec<Record>]) -> Vec<String> {
    undone_on(&[1, 2], listed, batches)
}

/// In the end, `brokers` run.
fn undone_on(
    brokers: &[i32],
    listed: std::ops::RangeInclusive<i64>,
    batches: &[Vec<Record>],
) -> Vec<String> {
    let (events, mut image) = follow(None, batches);
    for &broker_id in brokers {
        let broker = RegisterBrokerRecord {
            broker_id,
            fenced: false,
            ..Default::default()
        };
        image.replay(&broker.into(), Offset::ZERO).unwrap();
    }
    let events = events.iter().rev();
    let events = events.filter(|it| listed.contains(&(it.time.0 / 10_000 - 1)));
    let steps = undo::steps(&image, &ReportedDefaults::default(), None, events).into_iter();
    let texts = steps.flat_map(|it| [it.notes.clone(), it.commands()].concat());
    Vec::from_iter(texts.map(|it| it.replace(".sh --bootstrap-server \"$BOOTSTRAP\"", "")))
}

pub(super) fn create(name: &str, id: u128, partitions: i32) -> Vec<Record> {
    let mut records = topic(name, id, partitions);
    for record in &mut records {
        if let Record::Partition(it) = record {
            it.directories.clear();
        }
    }
    records.insert(1, retention(name, "604800000"));
    records
}

fn retention(name: &str, value: &str) -> Record {
    config(configs::TOPIC, name, "retention.ms", value)
}

fn remove(id: u128) -> Record {
    let record = RemoveTopicRecord {
        topic_id: Uuid::from_u128(id),
        ..Default::default()
    };
    record.into()
}

fn elect(id: u128, partition_id: i32, leader: i32) -> Record {
    let record = PartitionChangeRecord {
        topic_id: Uuid::from_u128(id),
        partition_id,
        leader,
        // Broker 2 is in no ISR.
        leader_recovery_state: if leader == 2 { 1 } else { -1 },
        ..Default::default()
    };
    record.into()
}

fn fence(fenced: i8) -> Record {
    let record = BrokerRegistrationChangeRecord {
        broker_id: 1,
        fenced,
        ..Default::default()
    };
    record.into()
}

pub(super) fn incident() -> Vec<Vec<Record>> {
    let broker = RegisterBrokerRecord {
        broker_id: 1,
        fenced: false,
        ..Default::default()
    };
    let ids = ProducerIdsRecord {
        next_producer_id: 1_000,
        ..Default::default()
    };
    vec![
        vec![broker.into(), ids.into()],
        [create("a", 7, 2), create("b", 8, 1)].concat(),
        vec![retention("a", "3600000"), elect(7, 0, 1)],
        vec![elect(7, 0, 2), elect(7, 1, -1), elect(8, 0, -1), fence(1)],
        vec![fence(-1), elect(8, 0, 1)],
        vec![elect(7, 1, 1)],
        vec![remove(7)],
    ]
}

#[test]
fn each_cause_is_one_line_without_noise() {
    let all = [
        "broker 1 registered, epoch 0, unfenced",
        "a created (2 partitions, 2 replicas, retention.ms=7 d)",
        "b created (1 partition, 2 replicas, retention.ms=7 d)",
        "a: retention.ms 7 d -> 1 h",
        "broker 1 fenced: 1 leader moved, 2 partitions offline, 1 unclean election",
        "broker 1 unfenced: 1 leader elected",
        "a-1: leader 1 elected, had none",
        "a deleted (2 partitions, 2 replicas, retention.ms=1 h)",
    ];
    assert_eq!(lines(&Filter::default(), &incident()), all);
    let (mut topic, mut kind, mut broker) = <(Filter, Filter, Filter)>::default();
    (topic.topic, kind.kinds) = (Some("b".to_owned()), vec!["broker".to_owned()]);
    broker.broker = Some(3);
    let of_topic = [all[2], "broker 1 fenced: 1 partition offline", all[5]];
    assert_eq!(lines(&topic, &incident()), of_topic);
    assert_eq!(lines(&kind, &incident()), [all[0], all[4], all[5]]);
    assert!(lines(&broker, &incident()).is_empty());
}

#[test]
fn audit_record_names_only_the_records_of_its_request() {
    let audit = Audit {
        principal: "User:a\n\"b".to_owned(),
        address: "10.0.0.7".to_owned(),
        request: "CreateTopics".to_owned(),
        records: 3,
    };
    let first = [vec![audit.record()], create("a", 7, 1), create("b", 8, 1)].concat();
    let batches = [first, vec![audit.record()], vec![remove(7)]];
    let (events, _) = follow(None, &batches);
    let named = events.iter().filter(|it| it.by.is_some());
    let paths = Vec::from_iter(named.map(|it| it.change.path()));
    assert_eq!(paths, ["topics/byName/a", "configs/TOPIC:a/retention.ms"]);
    let json: serde_json::Value = serde_json::from_str(events[0].line()).unwrap();
    let keys = ["principal", "address", "request", "type"].map(|key| &json[key]);
    assert_eq!(
        keys,
        [&audit.principal, "10.0.0.7", "CreateTopics", "topic"]
    );
    assert_eq!(requester(&audit), r#"User:a\n"b from 10.0.0.7"#);
    let (of_topic, _) = follow(Some("a"), &batches);
    assert_eq!(
        [0, 1].map(|at| of_topic[at].line()),
        [0, 1].map(|at| events[at].line())
    );
}

#[test]
fn deleted_topic_is_created_with_its_oldest_values() {
    let expected = [
        "The topic will be empty: its messages do not come back.",
        "kafka-topics --create --topic a --replica-assignment 2:1,2:1 --config \
         retention.ms=604800000",
    ];
    assert_eq!(undone(2..=9, &incident()), expected);
    let (events, _) = follow(None, &incident());
    let (event, definition) = undo::deletion("a", events.iter().rev()).unwrap();
    assert_eq!((event.time.0, definition.partitions), (70_000, 2));
    assert!(undo::deletion("b", events.iter().rev()).is_none());
    // The same name and value, but another topic.
    let again = vec![create("a", 9, 1), vec![retention("a", "3600000")]];
    let notes = undone(2..=6, &[incident(), again].concat());
    assert_eq!(notes.len(), 2);
    assert!(notes.iter().all(|it| it.starts_with("Not undone")));
}

#[test]
fn secrets_and_later_changes_are_named_and_get_no_command() {
    let acl = |name: &str| Acl {
        resource_type: 3,
        resource_name: name.to_owned(),
        pattern_type: 3,
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    };
    let password = |value| config(configs::BROKER, "1", "ssl.key.password", value);
    let rate = |value| quota(&[("user", None)], "request_percentage", value);
    let removal = RemoveAccessControlEntryRecord {
        id: Uuid::from_u128(1),
        ..Default::default()
    };
    let record = |name, id| acl(name).record(Uuid::from_u128(id)).into();
    let batches = [
        vec![password("old"), record("g", 1), rate(1.0)],
        vec![password("new"), removal.into(), rate(2.0), record("g ", 2)],
        vec![record("g", 3), rate(2.5)],
    ];
    let expected = [
        "Cannot be restored: Kafka's tools cannot express this name.",
        "Not undone: it has changed again since; it is now 2.5.",
        "Already undone: the ACL was added again.",
        "Cannot be restored: the value is a secret.",
    ];
    assert_eq!(undone(1..=1, &batches), expected);
    let all = undone(1..=2, &batches);
    assert_eq!(all.len(), 3, "the ACL is back, and the quota changes once");
    assert!(all[1].ends_with("users --entity-default --add-config request_percentage=1"));
    let batches = [vec![
        Acl {
            operation: 4,
            ..acl("g")
        }
        .record(Uuid::from_u128(1))
        .into(),
    ]];
    assert!(undone(0..=0, &batches)[0].ends_with("refuses this operation on this resource."));
}

#[test]
fn no_entry_takes_a_value_on_the_way() {
    let purge = [
        vec![retention("a", "1000")],
        vec![retention("a", "604800000")],
    ];
    let scratch = [
        create("b", 8, 1),
        vec![retention("b", "1")],
        vec![remove(8)],
    ];
    let mut batches = [&[create("a", 7, 1)][..], &purge, &scratch].concat();
    assert_eq!(undone(1..=2, &batches), [""; 0]);
    batches.push(vec![retention("a", "5")]);
    let [note, command] = &undone(1..=9, &batches)[..] else {
        panic!("not one command");
    };
    assert!(note.ends_with("the command that recreates it."), "{note}");
    assert!(command.ends_with("a --add-config retention.ms=604800000"));
    let [note, command] = &undone(2..=2, &batches[..6])[..] else {
        panic!("not one command with a note");
    };
    assert!(note.starts_with("Undoing this change can delete messages. To accept"));
    assert!(command.starts_with("# kafka-configs ") && command.ends_with("retention.ms=1000"));
}

#[test]
fn command_that_the_cluster_would_refuse_is_changed_or_left_out() {
    let deleted = |partitions| [create("a", 7, partitions), vec![remove(7)]];
    let moved = undone_on(&[1, 3], 1..=1, &deleted(1));
    assert!(
        moved[2].contains("--partitions 1 --replication-factor 2"),
        "{moved:?}"
    );
    let few = undone_on(&[1], 1..=1, &deleted(1));
    assert_eq!(
        few,
        ["Not undone: the topic needs 2 brokers, but only 1 can take new replicas."]
    );
    assert!(undone(1..=1, &deleted(9_999))[0].contains("at most 10,000 records"));
    let batches = [vec![config(configs::BROKER, "3", "max.connections", "9")]];
    assert!(undone(0..=0, &batches)[0].contains("node 3 is not a running broker"));
    assert!(undone_on(&[3], 0..=0, &batches)[0].starts_with("kafka-configs "));
}

#[test]
fn no_command_harms_another_topic_or_the_eligible_leaders() {
    // Only the change of the configuration is listed, and its value is that of the new topic.
    let change = vec![retention("a", "1")];
    let batches = [
        create("a", 7, 1),
        change,
        vec![remove(7)],
        create("a", 9, 1),
        vec![retention("a", "1")],
    ];
    assert!(undone(1..=1, &batches)[0].ends_with("the topic was deleted."));

    let elr = kraftd_core::records::FeatureLevelRecord {
        name: kraftd_core::types::features::ELR_VERSION.into(),
        feature_level: 1,
        ..Default::default()
    };
    let offline = PartitionChangeRecord {
        topic_id: Uuid::from_u128(7),
        partition_id: 0,
        eligible_leader_replicas: Some(vec![1]),
        ..Default::default()
    };
    let minimum = config(configs::TOPIC, "a", "min.insync.replicas", "2");
    let batches = [
        create("a", 7, 1),
        vec![elr.into()],
        vec![minimum],
        vec![offline.into()],
    ];
    assert!(undone(2..=2, &batches[..3])[1].contains("--delete-config"));
    let refusal = undone(2..=2, &batches).concat();
    assert!(refusal.contains("would clear the ELR"), "{refusal}");

    let acl = |name: &str, id| {
        let (principal, host) = ("User:a".to_owned(), "*".to_owned());
        let acl = Acl {
            resource_type: 2,
            resource_name: name.into(),
            pattern_type: 3,
            principal,
            host,
            operation: 3,
            permission_type: 3,
        };
        acl.record(Uuid::from_u128(id)).into()
    };
    let (events, image) = follow(Some("a"), &[vec![acl("a", 1), acl("*", 2)]]);
    let steps = undo::steps(&image, &ReportedDefaults::default(), Some("a"), &events);
    assert_eq!(
        Vec::from_iter(steps.iter().map(|it| it.commands().len())),
        [1, 0]
    );
}

#[test]
fn lower_min_isr_is_a_comment_with_its_cost() {
    let of_topic = |value| config(configs::TOPIC, "a", "min.insync.replicas", value);
    let of_cluster = |value| config(configs::BROKER, "", "min.insync.replicas", value);

    // The state at first, the change to undo, and whether the undo can lower the minimum.
    for (first, change, is_lower) in [
        (of_topic("1"), of_topic("2"), true),
        (of_topic("2"), of_topic("1"), false),
        (of_cluster("1"), of_topic("2"), true),
        (of_cluster("2"), of_topic("2"), false),
        (of_cluster("1"), of_cluster("2"), true),
        (retention("a", "1"), of_topic("2"), true),
        (retention("a", "1"), of_topic("1"), false),
    ] {
        let lines = undone(2..=2, &[create("a", 7, 1), vec![first], vec![change]]);
        let has_cost = lines[0].contains("can lose acknowledged messages");
        assert_eq!(has_cost, is_lower, "{lines:?}");
        let start = if is_lower {
            "# kafka-configs"
        } else {
            "kafka-configs"
        };
        assert!(lines.last().unwrap().starts_with(start), "{lines:?}");
    }
}

#[test]
fn config_that_widens_access_or_delays_an_fsync_is_a_comment() {
    // The resource, the config, its old and its new value, and whether the undo is a comment.
    for (kind, name, key, old, new, is_comment) in [
        (configs::TOPIC, "a", "flush.messages", "1000", "1", true),
        (configs::TOPIC, "a", "flush.messages", "1", "1000", false),
        (
            configs::BROKER,
            "",
            "log.flush.interval.ms",
            "1000",
            "1",
            true,
        ),
        (
            configs::BROKER,
            "",
            "kraftd.protected.topics",
            "a",
            "a,b",
            true,
        ),
        (
            configs::BROKER,
            "",
            "kraftd.protected.topics",
            "a,b",
            "a",
            false,
        ),
        (
            configs::BROKER,
            "1",
            "listener.name.x.ssl.client.auth",
            "none",
            "required",
            true,
        ),
        (configs::BROKER, "", "num.io.threads", "8", "16", false),
    ] {
        let set = |value| vec![config(kind, name, key, value)];
        let lines = undone(2..=2, &[create("a", 7, 1), set(old), set(new)]);
        let is_active = lines.iter().any(|line| line.starts_with("kafka-configs"));
        assert_eq!(is_active, !is_comment, "{key}: {lines:?}");
    }
}

#[test]
fn only_acl_commands_that_narrow_access_are_active() {
    const DENY: i8 = 2;
    const ALLOW: i8 = 3;
    let add = |id: u128, permission_type| -> Record {
        let acl = Acl {
            resource_type: 2,
            resource_name: "a".into(),
            pattern_type: 3,
            principal: format!("User:{id}"),
            host: "*".to_owned(),
            operation: 3,
            permission_type,
        };
        acl.record(Uuid::from_u128(id)).into()
    };
    let removal = RemoveAccessControlEntryRecord {
        id: Uuid::from_u128(2),
        ..Default::default()
    };

    // The permission type, the batch to undo (1 adds the ACL, 2 removes it), and the result.
    for (permission, last, start) in [
        (ALLOW, 1, "kafka-acls --remove"),
        (ALLOW, 2, "# kafka-acls --add"),
        (DENY, 1, "# kafka-acls --remove"),
        (DENY, 2, "kafka-acls --add"),
    ] {
        let batches = [
            vec![add(1, ALLOW)],
            vec![add(2, permission)],
            vec![removal.clone().into()],
        ];
        let lines = undone(last..=last, &batches[..=last as usize]);
        assert!(lines.last().unwrap().starts_with(start), "{lines:?}");
    }
}

#[test]
fn trust_in_a_disk_is_restored_only_by_a_comment() {
    let set = |value| vec![config(4, "", kraftd_core::keys::TRUSTED_DISKS, value)];
    let lines = undone(1..=1, &[set("3"), set("")]);
    assert!(
        lines[0].contains("an empty disk become leader"),
        "{lines:?}"
    );
    assert!(lines[1].starts_with("# kafka-configs"), "{lines:?}");
}

#[test]
fn first_and_last_acl_of_a_resource_are_only_comments() {
    // A dot ends a prefix.
    let add = |id: u128, name: &str| -> Record {
        let acl = Acl {
            resource_type: 2,
            resource_name: name.into(),
            pattern_type: if name.ends_with('.') { 4 } else { 3 },
            principal: format!("User:{id}"),
            host: "*".to_owned(),
            operation: 3,
            permission_type: 3,
        };
        acl.record(Uuid::from_u128(id)).into()
    };
    let removal = RemoveAccessControlEntryRecord {
        id: Uuid::from_u128(2),
        ..Default::default()
    };
    // The pattern of an ACL that stays, that of the changed one, and whether the first covers it.
    for (stays, changes, is_covered) in [
        ("a", "a", true),
        ("a", "b", false),
        ("*", "a.", true),
        ("a.", "a.b", true),
        ("a.", "a.b.", true),
        ("a.b.", "a.", false),
        ("a", "*", false),
    ] {
        let changed = [vec![add(2, changes)], vec![removal.clone().into()]];
        let batches = [&[vec![add(1, stays)]], &changed[..]].concat();
        for (last, harm) in [
            (1, "is open to every user"),
            (2, "locks all other users out"),
        ] {
            let lines = undone(last..=last, &batches[..=last as usize]);
            assert_eq!(lines[0].contains(harm), !is_covered, "{lines:?}");
            let is_comment = lines.last().unwrap().starts_with("# kafka-acls");
            assert!(is_comment || is_covered, "{lines:?}");
        }
    }
    let both = undone(0..=0, &[vec![add(1, "a"), add(2, "a")]]);
    assert!(
        both[1].starts_with('#') && both[3].starts_with('#'),
        "{both:?}"
    );
}

#[test]
fn undo_names_each_setting_that_it_does_not_restore() {
    let keys = ["segment.bytes", "message.timestamp.difference.max.ms", "x"];
    let settings = keys.map(|key| config(configs::TOPIC, "t", key, "1000"));
    let script = undone(
        2..=2,
        &[create("t", 7, 1), settings.into(), vec![remove(7)]],
    );
    let notes = script.iter().filter(|it| it.starts_with("Not restored"));
    assert_eq!(notes.count(), keys.len(), "{script:?}");
    assert!(
        script
            .last()
            .unwrap()
            .ends_with(" --config retention.ms=604800000")
    );
    let default = |value| vec![config(configs::BROKER, "", "log.retention.ms", value)];
    assert_eq!(
        undone(1..=1, &[default("60d"), default("60")]),
        ["Not undone: the brokers do not accept the old value."]
    );
}

#[test]
fn reassignment_and_its_throttles_are_one_line_each() {
    use kraftd_diagnosis::{THROTTLE_RATE_KEYS, THROTTLED_REPLICAS_KEYS};
    let assign = |id, replicas: &[i32], adding: &[i32]| {
        Record::from(PartitionChangeRecord {
            topic_id: Uuid::from_u128(id),
            partition_id: 0,
            replicas: Some(replicas.to_vec()),
            adding_replicas: Some(adding.to_vec()),
            directories: Some(vec![Uuid::nil(); replicas.len()]),
            ..Default::default()
        })
    };
    let lists = ["a", "b"]
        .map(|it| THROTTLED_REPLICAS_KEYS.map(|key| config(configs::TOPIC, it, key, "*")));
    let rates =
        ["1", "3"].map(|it| THROTTLE_RATE_KEYS.map(|key| config(configs::BROKER, it, key, "9")));
    let batches = [
        [create("a", 7, 1), create("b", 8, 1)].concat(),
        [lists.concat(), rates.concat()].concat(),
        vec![assign(7, &[2, 1, 3], &[3]), assign(8, &[2, 1, 3], &[3])],
        vec![assign(7, &[2, 1, 3], &[]), assign(8, &[2, 1], &[])],
    ];
    assert_eq!(
        lines(&Filter::default(), &batches)[2..],
        [
            "throttles of 9 bytes/s set on brokers 1, 3 and topics a, b",
            "2 reassignments began (replicas of topics a, b)",
            "1 reassignment completed, 1 reassignment cancelled (replicas of topics a, b)",
        ]
    );
}

#[test]
fn no_retention_meets_the_wrong_policy_between_two_commands() {
    let policy = |value| config(configs::TOPIC, "a", "cleanup.policy", value);
    let of_cluster = |value| config(configs::BROKER, "", "log.retention.ms", value);
    let cluster_policy = |value| config(configs::BROKER, "", "log.cleanup.policy", value);
    let limit = config(configs::TOPIC, "a", "retention.bytes", "-1");
    let cluster_limit = |value| config(configs::BROKER, "", "log.retention.bytes", value);

    // The state at first, the two changes to undo, and the ends of the commands.
    for (first, older, newer, expected) in [
        (
            policy("delete"),
            retention("a", "1000"),
            policy("compact"),
            ["retention.ms=604800000", "cleanup.policy=delete"],
        ),
        (
            policy("compact"),
            policy("delete"),
            retention("a", "-1"),
            ["cleanup.policy=compact", "retention.ms=604800000"],
        ),
        (
            cluster_limit("9000"),
            cluster_limit("1000"),
            limit,
            [
                "log.retention.bytes=9000",
                "--delete-config retention.bytes",
            ],
        ),
        (
            cluster_policy("delete"),
            cluster_policy("compact"),
            policy("delete"),
            [
                "log.cleanup.policy=delete",
                "--delete-config cleanup.policy",
            ],
        ),
        (
            of_cluster("1000"),
            retention("a", "-1"),
            of_cluster("9000"),
            ["retention.ms=604800000", "log.retention.ms=1000"],
        ),
    ] {
        let batches = [create("a", 7, 1), vec![first], vec![older], vec![newer]];
        let mut lines = undone(2..=3, &batches);
        lines.retain(|line| line.contains("kafka-configs"));
        assert_eq!(lines.len(), expected.len(), "{lines:#?}");
        for (line, end) in lines.iter().zip(expected) {
            assert!(line.ends_with(end), "{lines:#?}");
        }
    }
}
