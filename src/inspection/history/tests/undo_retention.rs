//! The undo of a retention that hides a default of the brokers, or that has given way to one.

use kraftd_common::layers::{Layer, Layers, Place};
use kraftd_core::image::configs;
use kraftd_core::records::{ConfigRecord, Record, RegisterBrokerRecord};
use kraftd_core::types::{NodeId, Offset};
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;

use super::events::{create, follow};
use crate::inspection::history::undo;

const HOURS: &str = "log.retention.hours";
const MS: &str = "log.retention.ms";

/// What a broker reports: a line of its static config, and the dynamic config that it applies.
#[derive(Clone, Copy)]
struct Report {
    line: (&'static str, &'static str),
    dynamic: Option<(&'static str, &'static str)>,
}

const fn file(key: &'static str, value: &'static str) -> Report {
    Report {
        line: (key, value),
        dynamic: None,
    }
}

const WEEK: Report = file(HOURS, "168");

impl Report {
    const fn applying(self, key: &'static str, value: &'static str) -> Self {
        Self {
            dynamic: Some((key, value)),
            ..self
        }
    }

    fn layers(self) -> Layers {
        let dynamic = self.dynamic.map(|line| (line, Place::Cluster));
        let mut layers = Layers::new();
        for ((key, value), place) in dynamic.into_iter().chain([(self.line, Place::File)]) {
            layers.entry(key.to_owned()).or_default().push(Layer {
                key: key.to_owned(),
                value: value.to_owned(),
                place,
            });
        }
        layers
    }
}

/// `a/retention.ms=5` sets a config of topic a, `1/...` one of broker 1, and `/...` one of all
/// brokers. Without a value, the config is removed.
fn record(text: &str) -> Record {
    let (name, line) = text.split_once('/').unwrap();
    let (key, value) = line.split_once('=').unwrap_or((line, ""));
    let record = ConfigRecord {
        resource_type: if name == "a" {
            configs::TOPIC
        } else {
            configs::BROKER
        },
        resource_name: name.to_owned(),
        name: key.to_owned(),
        value: (!value.is_empty()).then(|| value.to_owned()),
        ..Default::default()
    };
    record.into()
}

/// The ends of the commands that undo `changes`. Brokers 1 and 2 have the replicas of topic a.
fn script(before: &[&str], changes: &[&str], reports: &[Report]) -> Vec<String> {
    let mut start = create("a", 7, 1);
    start.push(record("a/retention.ms"));
    start.extend(before.iter().map(|text| record(text)));
    let changes = changes.iter().map(|text| record(text)).collect();
    let (events, mut image) = follow(None, &[start, changes]);

    for broker_id in [1, 2] {
        let broker = RegisterBrokerRecord {
            broker_id,
            fenced: false,
            ..Default::default()
        };
        image.replay(&broker.into(), Offset::ZERO).unwrap();
    }
    let mut defaults = ReportedDefaults::default();
    for (id, report) in (1..).zip(reports) {
        defaults.add(NodeId(id), &report.layers(), &report.layers());
    }

    let listed = events
        .iter()
        .rev()
        .filter(|event| event.time > events[0].time);
    let steps = undo::steps(&image, &defaults, None, listed);
    let commands = steps.iter().flat_map(undo::Step::commands);
    let shorten = |command: String| {
        let mark = if command.starts_with('#') { "# " } else { "" };
        format!("{mark}{}", command.rsplit_once(" --").unwrap().1)
    };
    commands.map(shorten).collect()
}

const SHORT: &[&str] = &["a/retention.ms=7200000"];
const REMOVAL: &str = "delete-config retention.ms";
const COMMENT: &str = "# delete-config retention.ms";
const UNLIMITED: &str = "add-config retention.ms=-1";

#[test]
fn removal_is_active_if_every_broker_keeps_at_least_as_much() {
    for other in [WEEK, file(HOURS, "2"), file(HOURS, "-1"), file(MS, "-1")] {
        assert_eq!(script(&[], SHORT, &[WEEK, other]), [REMOVAL]);
    }

    let dynamic = file(HOURS, "1").applying(MS, "9000000");
    let before = ["/log.retention.ms=9000000"];
    assert_eq!(script(&before, SHORT, &[dynamic; 2]), [REMOVAL]);
}

#[test]
fn short_retention_gets_the_longest_default_if_one_broker_keeps_less() {
    let hour = file("log.retention.minutes", "60");
    let week = "add-config retention.ms=604800000";
    assert_eq!(script(&[], SHORT, &[hour, WEEK]), [week, COMMENT]);
    assert_eq!(
        script(&[], SHORT, &[hour, file(HOURS, "-1")]),
        [UNLIMITED, COMMENT]
    );

    let before = ["2/log.retention.ms=5"];
    let reports = [WEEK, WEEK.applying(MS, "5")];
    assert_eq!(script(&before, SHORT, &reports), [week, COMMENT]);
}

#[test]
fn short_retention_is_raised_only_to_a_value_that_it_had() {
    assert_eq!(script(&[], SHORT, &[]), [COMMENT]);
    let week = "add-config retention.ms=604800000";
    assert_eq!(script(&[], SHORT, &[WEEK]), [week, COMMENT]);

    // Broker 2 has not applied the cluster-wide default.
    let before = ["/log.retention.ms=9000000"];
    let reports = [WEEK.applying(MS, "9000000"), file(HOURS, "1")];
    let of_cluster = "add-config retention.ms=9000000";
    assert_eq!(script(&before, SHORT, &reports), [of_cluster, COMMENT]);
    assert_eq!(script(&before, SHORT, &[]), [of_cluster, COMMENT]);
}

#[test]
fn retention_above_the_defaults_is_not_raised() {
    for long in ["a/retention.ms=2592000000", "a/retention.ms=-1"] {
        assert_eq!(script(&[], &[long], &[WEEK; 2]), [COMMENT]);
        assert_eq!(script(&[], &[long], &[]), [COMMENT]);
    }
}

#[test]
fn removed_long_retention_returns_if_it_exceeds_every_default() {
    let before = ["a/retention.ms=2592000000"];
    let undo = |reports| script(&before, &["a/retention.ms"], reports);
    let comment = "# add-config retention.ms=2592000000";

    assert_eq!(undo(&[WEEK; 2]), [&comment[2..]]);
    assert_eq!(undo(&[]), [comment]);
    let reports = [WEEK, file(MS, "3000000000")];
    assert_eq!(
        undo(&reports),
        ["add-config retention.ms=3000000000", comment]
    );
}

#[test]
fn retention_of_brokers_is_judged_by_the_value_below_it() {
    let removal = "delete-config log.retention.ms";
    let comment = format!("# {removal}");
    let short = WEEK.applying(MS, "168");

    let of_cluster = ["/log.retention.ms=168"];
    assert_eq!(script(&[], &of_cluster, &[short; 2]), [removal]);
    let week = "add-config log.retention.ms=604800000";
    assert_eq!(script(&[], &of_cluster, &[short]), [week, &comment]);

    // Only that broker counts, and the cluster-wide default hides its static config.
    let of_broker = ["1/log.retention.ms=168"];
    assert_eq!(script(&[], &of_broker, &[short]), [removal]);
    assert_eq!(
        script(&["/log.retention.ms=5"], &of_broker, &[short]),
        [&*comment]
    );
}

#[test]
fn topic_gets_the_default_that_the_script_restores() {
    let changes = ["/log.retention.ms=5", "a/retention.ms=168"];
    let expected = [
        "add-config retention.ms=604800000",
        "delete-config log.retention.ms",
        COMMENT,
    ];
    assert_eq!(
        script(&[], &changes, &[WEEK.applying(MS, "5"); 2]),
        expected
    );
}

#[test]
fn other_configs_that_delete_follow_the_same_rule() {
    // The change, and the brokers' default.
    for (line, default) in [
        ("retention.bytes=100", file("log.retention.bytes", "-1")),
        (
            "delete.retention.ms=24",
            file("log.cleaner.delete.retention.ms", "1000"),
        ),
        (
            "cleanup.policy=delete",
            file("log.cleanup.policy", "delete"),
        ),
    ] {
        let change = format!("a/{line}");
        let (key, _) = line.split_once('=').unwrap();
        let removal = format!("delete-config {key}");
        assert_eq!(script(&[], &[&change], &[default; 2]), [&*removal]);
        assert_eq!(script(&[], &[&change], &[]), [format!("# {removal}")]);
    }

    let deletes = file("log.cleanup.policy", "delete");
    let commands = script(&[], &["a/cleanup.policy=compact"], &[deletes; 2]);
    assert_eq!(commands, ["# delete-config cleanup.policy"]);
}

#[test]
fn local_retention_returns_after_the_retention_is_long_enough_for_it() {
    let before = ["/log.retention.ms=-1", "a/local.retention.ms=3600000"];
    let changes = [
        "a/local.retention.ms=100",
        "a/local.retention.bytes=100",
        "a/retention.ms=168",
    ];
    let expected = [
        UNLIMITED,
        "delete-config local.retention.bytes",
        "add-config local.retention.ms=3600000",
        COMMENT,
    ];
    assert_eq!(script(&before, &changes, &[]), expected);
}
