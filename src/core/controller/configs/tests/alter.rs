//! Changes of configurations.

use super::*;

#[test]
fn append_and_subtract_work_on_long_lists() {
    let mut world = with_topic();
    let key = "leader.replication.throttled.replicas";
    let list = |first: usize| {
        let items: Vec<String> = (first..first + 4_000).map(|at| format!("{at}:1")).collect();
        items.join(",")
    };
    let (old, new) = (list(0), list(1));
    world.config(2, "t", key, &old);
    let grown = alter(&mut world, change(2, "t", &[(key, APPEND, Some(&new))]));
    assert_eq!(grown, [format!("{key} {old},4000:1")]);
    let shrunk = alter(&mut world, change(2, "t", &[(key, SUBTRACT, Some(&new))]));
    assert_eq!(shrunk, [format!("{key} 0:1")]);
}

#[test]
fn subtract_removes_one_equal_item_per_item() {
    let mut world = with_topic();
    let key = "leader.replication.throttled.replicas";
    world.config(2, "t", key, "1:1,2:2,1:1,3:3,1:1");
    for (named, left) in [
        ("1:1", "2:2,1:1,3:3,1:1"),
        ("1:1,1:1", "2:2,3:3,1:1"),
        ("1:1,1:1,1:1,1:1", "2:2,3:3"),
        ("4:4,2:2", "1:1,1:1,3:3,1:1"),
    ] {
        let found = alter(&mut world, change(2, "t", &[(key, SUBTRACT, Some(named))]));
        assert_eq!(found, [format!("{key} {left}")]);
    }
    let found = alter(
        &mut world,
        change(2, "t", &[(key, APPEND, Some("4:4,1:1,4:4"))]),
    );
    assert_eq!(found, [format!("{key} 1:1,2:2,1:1,3:3,1:1,4:4")]);
}

/// A broker accepts any key, and each change checks all of them.
#[test]
fn number_of_keys_is_limited() {
    let mut world = World::with_brokers(&[2]);
    let names: Vec<String> = (0..2_001).map(|at| format!("key-{at}")).collect();
    let sets: Vec<_> = names
        .iter()
        .map(|name| (name.as_str(), SET, Some("1")))
        .collect();
    let found = alter(&mut world, change(4, "2", &sets));
    assert!(
        found[0].starts_with("44: A resource can have at most 2000"),
        "{found:?}"
    );
    assert_eq!(alter(&mut world, change(4, "2", &sets[1..])).len(), 2_000);
    // More keys from an existing log are kept, and can be deleted.
    for name in &names {
        world.config(4, "2", name, "1");
    }
    let found = alter(&mut world, change(4, "2", &[("key-7", DELETE, None)]));
    assert_eq!(found, ["key-7 deleted"]);
    let found = alter(&mut world, change(4, "2", &[("key-7", SET, Some("2"))]));
    assert_eq!(found, ["key-7 2"]);
    let many = vec![("a", SET, Some("1")); 10_001];
    let found = world.decide(1, change(4, "2", &many)).unwrap_err();
    assert_eq!(found.code, ErrorCode::PolicyViolation);
}

#[test]
fn list_operations_start_from_the_value_or_the_default() {
    let key = "cleanup.policy";
    // Stored value, operation, items, records.
    let cases: &[(Option<&str>, i8, &str, &[&str])] = &[
        (None, APPEND, "compact", &["cleanup.policy delete,compact"]),
        (None, APPEND, "delete", &["cleanup.policy delete"]),
        (None, SUBTRACT, "delete", &["cleanup.policy "]),
        (Some("compact"), APPEND, "compact", &[]),
        (
            Some("compact"),
            APPEND,
            "delete,compact",
            &["cleanup.policy compact,delete"],
        ),
        (
            Some("compact,delete"),
            SUBTRACT,
            "compact",
            &["cleanup.policy delete"],
        ),
        (Some("compact"), SUBTRACT, "nosuch", &[]),
        (Some("compact"), APPEND, ",", &[]),
    ];
    for (set, operation, items, expected) in cases {
        let mut world = with_topic();
        if let Some(set) = set {
            world.config(2, "t", key, set);
        }
        let request = change(2, "t", &[(key, *operation, Some(items))]);
        assert_eq!(
            alter(&mut world, request),
            *expected,
            "{set:?} {operation} {items}"
        );
    }
}

/// The order is that of Java's hash map with these keys, as `jshell` prints it.
#[test]
fn first_error_is_the_one_that_java_reports() {
    let mut world = with_topic();
    let unknown = [
        "nothing.of.this.name",
        "zz.top",
        "b",
        "a.key",
        "no.such.key",
    ];
    let set = unknown.map(|key| (key, SET, Some("1")));
    for (kind, name) in [(2, "t"), (16, "m"), (32, "g")] {
        let found = alter(&mut world, change(kind, name, &set));
        assert!(found[0].ends_with(": b"), "{found:?}");
    }
    let lists = ["segment.ms", "retention.ms", "flush.ms"].map(|key| (key, APPEND, Some("1")));
    let found = alter(&mut world, change(2, "t", &lists));
    assert!(found[0].contains("to key flush.ms because"), "{found:?}");
}

#[test]
fn unchanged_values_are_written_for_brokers_only() {
    let mut world = with_topic();
    world.config(2, "t", "retention.ms", "5");
    world.config(4, "2", "log.cleaner.threads", "5");
    let same = change(
        2,
        "t",
        &[
            ("retention.ms", SET, Some("5")),
            ("segment.ms", DELETE, None),
        ],
    );
    assert!(alter(&mut world, same).is_empty());
    let same = change(4, "2", &[("log.cleaner.threads", SET, Some("5"))]);
    assert_eq!(alter(&mut world, same), ["log.cleaner.threads 5"]);
}

#[test]
fn legacy_change_deletes_all_other_keys() {
    let mut world = with_topic();
    world.config(2, "t", "retention.ms", "5");
    world.config(2, "t", "segment.ms", "6");
    let config = km::alter_configs_request::AlterableConfig::default()
        .with_name("segment.ms".into())
        .with_value(Some("7".into()));
    let resource = km::alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("t".into())
        .with_configs(vec![config]);
    let request = km::AlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(
        alter(&mut world, Request::AlterConfigs(request)),
        ["segment.ms 7", "retention.ms deleted"]
    );
}

#[test]
fn min_isr_change_clears_elr_and_is_for_all_brokers_only() {
    let key = "min.insync.replicas";
    let mut world = with_topic();
    let set = |kind, name, value| change(kind, name, &[(key, SET, value)]);
    let own = "min.insync.replicas 2";
    assert_eq!(alter(&mut world, set(2, "t", Some("2"))), [own, "CLEAR t"]);
    assert_eq!(alter(&mut world, set(4, "", Some("2"))), [own, "CLEAR "]);
    let found = alter(&mut world, set(4, "2", Some("2")));
    assert!(found[0].starts_with("40: Broker-level"), "{found:?}");
    let found = alter(&mut world, change(4, "", &[(key, DELETE, None)]));
    assert!(found[0].starts_with("40: Cluster-level"), "{found:?}");

    // Without the feature there are no special rules.
    let mut world = World::at_level(21);
    world.broker(2, &[]);
    assert_eq!(alter(&mut world, set(4, "2", Some("2"))), [own]);
    assert_eq!(
        alter(&mut world, change(4, "", &[(key, DELETE, None)])),
        [format!("{key} deleted")]
    );
}

#[test]
fn cordoned_dirs_grow_only_through_a_broker() {
    let key = "cordoned.log.dirs";
    let mut world = with_topic();
    let set = |value| change(4, "2", &[(key, SET, Some(value))]);
    let found = alter(&mut world, set("/a"));
    assert!(
        found[0].starts_with("40: When updating cordoned.log.dirs"),
        "{found:?}"
    );
    world.context.forwarded = true;
    assert_eq!(alter(&mut world, set("/a,/b")), ["cordoned.log.dirs /a,/b"]);
    world.context.forwarded = false;
    world.config(4, "2", key, "/a, /b");
    assert_eq!(alter(&mut world, set(" /b ")), ["cordoned.log.dirs  /b "]);
    assert_eq!(alter(&mut world, set("")), ["cordoned.log.dirs "]);
    let mut world = World::at_level(29);
    world.broker(2, &[]);
    let found = alter(&mut world, change(4, "2", &[(key, DELETE, None)]));
    assert!(
        found[0].contains("metadata.version >= 4.3-IV0"),
        "{found:?}"
    );
}

#[test]
fn value_has_at_most_32767_bytes() {
    let mut world = with_topic();
    for (length, expected) in [(32_767, 0), (32_768, ErrorCode::InvalidConfig.code())] {
        let value = "x".repeat(length);
        let request = change(4, "2", &[("metric.reporters", SET, Some(&value))]);
        let Reply::IncrementalAlterConfigs(reply) = world.decide(1, request).unwrap().reply else {
            unreachable!()
        };
        assert_eq!(reply.responses[0].error_code, expected, "{length}");
    }
}

#[test]
fn too_many_items_or_requested_keys_are_rejected() {
    let mut world = with_topic();
    let items = ",x".repeat(20_000);
    for operation in [APPEND, SUBTRACT] {
        let found = alter(
            &mut world,
            change(2, "t", &[("cleanup.policy", operation, Some(&items))]),
        );
        assert!(
            found[0].contains("exceeds the maximum value size"),
            "{found:?}"
        );
    }
    let resource = km::describe_configs_request::DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".into())
        .with_configuration_keys(Some(vec!["k".into(); 10_000]));
    let request = km::DescribeConfigsRequest::default().with_resources(vec![resource]);
    let error = describe::describe(
        &world.image,
        &world.settings,
        &Loggers::default(),
        Requester::of(&world.context),
        &request,
    )
    .unwrap_err();
    assert_eq!(error.code, ErrorCode::PolicyViolation);
}

/// A node has hundreds of keys, and six bytes request all of them.
#[test]
fn too_large_response_is_rejected() {
    let world = with_topic();
    for (times, is_accepted) in [(100, true), (10_000, false)] {
        let resource = km::describe_configs_request::DescribeConfigsResource::default()
            .with_resource_type(4)
            .with_resource_name("1".into())
            .with_configuration_keys(None);
        let request = km::DescribeConfigsRequest::default()
            .with_include_synonyms(true)
            .with_resources(vec![resource; times]);
        let requester = Requester::of(&world.context);
        let (image, settings, loggers) = (&world.image, &world.settings, &Loggers::default());
        match describe::describe(image, settings, loggers, requester, &request) {
            Ok(answer) => assert!(is_accepted && answer.results.len() == times),
            Err(error) => assert!(
                !is_accepted && error.code == ErrorCode::PolicyViolation,
                "{error:?}"
            ),
        }
    }
}

#[test]
fn group_inherits_the_first_assignor_and_internal_keys() {
    let mut world = with_topic();
    let (assignor, internal) = ("streams.assignor.name", "streams.num.warmup.replicas");
    assert_eq!(described(&world, assignor).as_deref(), Some("sticky"));
    assert_eq!(described(&world, internal), None);
    let file = &mut world.settings.static_configs;
    file.insert("group.streams.assignors".into(), "own,sticky".into());
    file.insert("group.streams.num.warmup.replicas".into(), "3".into());
    assert_eq!(described(&world, assignor).as_deref(), Some("own"));
    assert_eq!(described(&world, internal).as_deref(), Some("3"));
}

#[test]
fn brokers_controllers_and_voters_can_be_configured() {
    let mut world = with_topic();
    world.settings.static_voters.insert(crate::types::NodeId(3));
    for (name, known) in [
        ("1", true),
        ("2", true),
        ("3", true),
        ("4", false),
        ("", true),
    ] {
        let found = alter(
            &mut world,
            change(4, name, &[("num.io.threads", SET, Some("9"))]),
        );
        assert_eq!(found == ["num.io.threads 9"], known, "{name}: {found:?}");
    }
}

#[test]
fn tiered_storage_rules_are_checked_in_order() {
    let on = ("remote.storage.enable", "true");
    // The changes of a topic, and a part of the error.
    type Case<'a> = (&'a [(&'a str, &'a str)], Option<&'a str>);
    let cases: &[Case<'_>] = &[
        (&[on], None),
        (&[on, ("cleanup.policy", "")], None),
        (
            &[on, ("cleanup.policy", "compact,delete")],
            Some("only supports topics with"),
        ),
        (
            &[on, ("local.retention.ms", "-1")],
            Some("Value must not be -1 as retention.ms"),
        ),
        (
            &[on, ("retention.ms", "5"), ("local.retention.ms", "6")],
            Some("must not be more than retention.ms property value: 5"),
        ),
        (
            &[on, ("retention.ms", "-1"), ("local.retention.ms", "6")],
            None,
        ),
        (&[on, ("local.retention.bytes", "9")], None),
        (
            &[on, ("retention.bytes", "5"), ("local.retention.bytes", "9")],
            Some("must not be more than retention.bytes property value: 5"),
        ),
        (
            &[on, ("retention.ms", "5"), ("remote.copy.lag.ms", "6")],
            Some("must not exceed local.retention.ms (effective value: 5)"),
        ),
        (&[on, ("remote.copy.lag.bytes", "6")], None),
        (
            &[
                on,
                ("remote.log.copy.disable", "true"),
                ("local.retention.ms", "5"),
            ],
            Some("`local.retention.ms` and `retention.ms` must be set to the identical"),
        ),
        (&[on, ("remote.log.copy.disable", "true")], None),
    ];
    for (set, part) in cases {
        let mut world = with_topic();
        let system = "remote.log.storage.system.enable".to_owned();
        world.settings.static_configs.insert(system, "true".into());
        let operations: Vec<_> = set
            .iter()
            .map(|(key, value)| (*key, SET, Some(*value)))
            .collect();
        let found = alter(&mut world, change(2, "t", &operations));
        match part {
            Some(part) => assert!(found[0].contains(part), "{set:?}: {found:?}"),
            None => assert!(!found[0].starts_with("40"), "{set:?}: {found:?}"),
        }
    }
}

#[test]
fn remote_storage_is_disabled_only_with_its_data() {
    let mut world = with_topic();
    world.config(2, "t", "remote.storage.enable", "true");
    let off = ("remote.storage.enable", SET, Some("false"));
    let found = alter(&mut world, change(2, "t", &[off]));
    assert!(
        found[0].contains("It is invalid to disable remote storage"),
        "{found:?}"
    );
    let with_data = ("remote.log.delete.on.disable", SET, Some("true"));
    let found = alter(&mut world, change(2, "t", &[off, with_data]));
    assert_eq!(found.len(), 2);
}

#[test]
fn cross_checks_use_effective_values() {
    let mut world = with_topic();
    let max = "log.cleaner.max.compaction.lag.ms";
    let request = || change(2, "t", &[("min.compaction.lag.ms", SET, Some("10"))]);
    assert_eq!(alter(&mut world, request()), ["min.compaction.lag.ms 10"]);
    world.settings.static_configs.insert(max.into(), "5".into());
    assert!(alter(&mut world, request())[0].contains("(10) > max.compaction.lag.ms (5)"));
    world.config(4, "", max, "20");
    assert_eq!(alter(&mut world, request()), ["min.compaction.lag.ms 10"]);
    world.config(4, "1", max, "7");
    assert!(alter(&mut world, request())[0].contains("(10) > max.compaction.lag.ms (7)"));
    // Invalid values of broker keys are stored and ignored.
    for malformed in ["soon", "0"] {
        world.config(4, "1", max, malformed);
        assert_eq!(alter(&mut world, request()), ["min.compaction.lag.ms 10"]);
        world.config(4, "", max, "7");
        assert!(alter(&mut world, request())[0].contains("(10) > max.compaction.lag.ms (7)"));
        world.config(4, "", max, "20");
    }
}

/// Only the invalid key of a dynamic layer is ignored, and the next layer counts for it.
#[test]
fn invalid_dynamic_value_falls_back_to_the_next_layer() {
    let mut world = with_topic();
    let file = &mut world.settings.static_configs;
    file.insert("log.retention.hours".into(), "2".into());
    let shown = |world: &World, kind: i8, name: &str, key: &str| {
        let entry = described_entry(world, kind, name, key).unwrap();
        let value = entry.value.as_ref().map(ToString::to_string);
        (value.unwrap_or_default(), entry.config_source)
    };
    let topic = |world: &World, key: &str| shown(world, 2, "t", key);
    assert_eq!(topic(&world, "retention.ms"), ("7200000".into(), 5));
    world.config(4, "", "log.retention.ms", "1000");
    world.config(4, "1", "log.retention.ms", "x");
    world.config(4, "1", "message.max.bytes", "5");
    assert_eq!(topic(&world, "retention.ms"), ("1000".into(), 3));
    assert_eq!(topic(&world, "max.message.bytes"), ("5".into(), 2));
    let node = |world: &World, key: &str| shown(world, 4, "1", key);
    assert_eq!(node(&world, "log.retention.ms"), ("1000".into(), 3));
    // A dynamic value hides the file's value in another unit.
    assert_eq!(node(&world, "log.retention.hours").0, "168");
    world.config(4, "", "log.retention.ms", "y");
    assert_eq!(topic(&world, "retention.ms"), ("7200000".into(), 5));
    assert_eq!(node(&world, "log.retention.hours"), ("2".into(), 4));
    world.config(4, "", "message.max.bytes", "7");
    world.config(4, "1", "message.max.bytes", "-1");
    assert_eq!(topic(&world, "max.message.bytes"), ("7".into(), 3));
    assert_eq!(node(&world, "message.max.bytes"), ("7".into(), 3));
}

#[test]
fn topic_defaults_equal_those_of_java() {
    let text = include_str!("../../../../../fixtures/4.4.0/config/decisions.txt");
    let mut compared = 0;
    for block in text.split("\n\n") {
        let mut file = BTreeMap::new();
        let mut names = Vec::new();
        let mut answers = Vec::new();
        for line in block.lines() {
            if let Some((key, value)) = line
                .strip_prefix("config| ")
                .and_then(|it| it.split_once('='))
            {
                file.insert(key.to_owned(), value.to_owned());
            } else if let Some(name) = line.strip_prefix("? ") {
                names.push(name);
            } else if let Some(answer) = line.strip_prefix("= ") {
                answers.push(answer);
            } else if line == "=" {
                answers.push("");
            }
        }
        let world = {
            let mut world = World::at_level(33);
            world.settings.static_configs = file;
            world
        };
        for (name, answer) in names.iter().zip(answers) {
            if let Some(key) = name.strip_prefix("topic:") {
                let effective = topic::effective_configs(
                    topic::Layers::stored(&world.image, &world.settings),
                    |_| None,
                );
                let entry = effective.iter().find(|entry| entry.definition.name == key);
                let used = entry.unwrap().parsed_value().unwrap().unwrap();
                // With eligible leader replicas the value of all brokers takes precedence.
                if key != "min.insync.replicas" {
                    assert_eq!(used.to_string(), answer, "{block}");
                }
                compared += 1;
            }
        }
    }
    assert!(compared >= 20, "{compared}");
}

#[test]
fn stored_key_of_another_release_blocks_nothing_and_can_be_deleted() {
    for (kind, known) in [
        (2, "retention.ms"),
        (16, "interval.ms"),
        (32, "consumer.session.timeout.ms"),
    ] {
        let mut world = with_topic();
        world.config(kind, "t", "later.key", "7");
        let mut result = |operation| alter(&mut world, change(kind, "t", &[operation])).join("");
        let changed = result((known, SET, Some("50000")));
        assert_eq!(changed, format!("{known} 50000"));
        assert_eq!(result(("later.key", SET, Some("7"))), "");
        assert!(result(("later.key", SET, Some("8"))).contains("Unknown"));
        assert_eq!(result(("later.key", DELETE, None)), "later.key deleted");
    }
}
