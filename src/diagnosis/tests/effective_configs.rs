//! The effective configs of a broker, beside those of the log. The broker answers what real brokers
//! have answered in the scenarios of `compat/broker_metadata/diverged.rs`.

use std::collections::BTreeSet;

use kraftd_common::layers::{Description, Layer, Layers, Place, Question};
use kraftd_common::reason::Reason;

use super::*;
use crate::facts::poller::BrokerPoller;
use crate::facts::poller::job::{Outcome, PollerOptions, TICK_MS, Task};
use crate::facts::report;

const DIVERGED: &str = "setting-diverged";

/// The broker's file keeps messages for 30 days, and rolls segments after 20, both in hours.
const INHERITED: [&str; 2] = [
    include_str!("../../../fixtures/3.9.2/diverged/inherited.tsv"),
    include_str!("../../../fixtures/4.4.0/diverged/inherited.tsv"),
];
/// The broker has Kafka's defaults, and has refused all cluster-wide configs.
const REFUSED: [&str; 2] = [
    include_str!("../../../fixtures/3.9.2/diverged/refused.tsv"),
    include_str!("../../../fixtures/4.4.0/diverged/refused.tsv"),
];
/// The broker's file keeps messages for 30 days, and a removed retention of 14 days is back.
const RETURNED: &str = include_str!("../../../fixtures/4.4.0/diverged/returned.tsv");
const RECORDED_BROKER: &str = "11";

struct Watch {
    cluster: Cluster,
    poller: BrokerPoller,
    now: Instant,
    /// What broker 1 answers, and what any other broker does.
    answers: String,
    other_answers: String,
    /// The records that the broker has not applied.
    lag: i64,
    topics_read: usize,
}

/// From `SOURCE NAME VALUE`.
fn layer(field: &str) -> Option<Layer> {
    let [source, key, value] = Vec::from_iter(field.splitn(3, ' '))[..] else {
        panic!("not a config: {field}");
    };
    let place = match source {
        "1" => Place::Topic,
        "2" => Place::Broker,
        "3" => Place::Cluster,
        "4" => Place::File,
        _ => Place::Default,
    };
    (value != "null").then(|| Layer {
        key: key.to_owned(),
        value: value.to_owned(),
        place,
    })
}

fn layers(answers: &str, resource: &str, with_synonyms: bool) -> Layers {
    let rows = answers.lines().map(|line| Vec::from_iter(line.split('\t')));
    let configs = rows.filter(|row| row[0] == resource).map(|row| {
        let name = row[1].split(' ').nth(1).unwrap();
        let has_synonyms = with_synonyms && row.len() > 2;
        let shown = if has_synonyms { &row[2..] } else { &row[1..2] };
        (
            name.to_owned(),
            shown.iter().copied().filter_map(layer).collect(),
        )
    });
    configs.collect()
}

impl Watch {
    /// The topic has its only replica on broker 1.
    fn new(answers: &str, topic: &str) -> Self {
        let mut cluster = Cluster::new("-");
        cluster.topic(topic, &[&[1]]);
        Self {
            cluster,
            poller: BrokerPoller::new(PollerOptions::default(), BTreeSet::new()),
            now: Instant(0),
            answers: answers.to_owned(),
            other_answers: String::new(),
            lag: 0,
            topics_read: 0,
        }
    }

    fn describe(&mut self, broker: i32, question: &Question) -> Description {
        self.topics_read += question.topics.len();
        let answers = if broker == 1 {
            &self.answers
        } else {
            &self.other_answers
        };
        let of = |resource: &str| layers(answers, resource, question.with_synonyms);
        let topics = question.topics.iter();
        Description {
            offset: self.cluster.end.0 - 1 - self.lag,
            broker: of(RECORDED_BROKER),
            topics: topics.map(|name| (name.clone(), Ok(of(name)))).collect(),
        }
    }

    /// The options of each command, from the type of the entity on.
    fn await_commands(&mut self) -> Vec<String> {
        assert!(self.run(8), "no finding");
        self.commands()
    }

    fn commands(&self) -> Vec<String> {
        let shorten = |line: &String| {
            let (start, rest) = line.split_once("kafka-configs.sh").unwrap();
            format!("{start}{}", rest.split_once("--entity-type ").unwrap().1)
        };
        self.cluster
            .commands(DIVERGED)
            .iter()
            .map(shorten)
            .collect()
    }

    fn advice(&self) -> String {
        self.cluster.finding(DIVERGED).advice.to_string()
    }

    /// Returns whether the finding has appeared in that time. The facts pass the leader's report.
    fn run(&mut self, seconds: u64) -> bool {
        let mut has_appeared = false;
        self.cluster.facts.source.offset = Some(self.cluster.end.prev());
        for _ in 0..seconds * 1_000 / TICK_MS {
            self.now = self.now.plus_ms(TICK_MS);
            for job in self.poller.start_due_jobs(self.cluster.present(self.now)) {
                let outcome = match &job.task {
                    Task::DescribeConfigs(question) => {
                        Outcome::Configs(Ok(self.describe(job.broker.0, question)))
                    }
                    _ => Outcome::Disks(Err(Reason::Unanswered)),
                };
                self.poller
                    .handle_outcome(job, outcome, self.cluster.present(self.now));
            }
            let facts = self.poller.facts(self.cluster.present(self.now));
            self.cluster.facts.brokers = report::decode(&report::encode(&facts, 90));
            has_appeared |= self.has_finding();
        }
        has_appeared
    }

    fn has_finding(&self) -> bool {
        let verdict = diagnose(&self.cluster.subject(Scope::Cluster), &Default::default());
        verdict
            .problems()
            .any(|found| found.check == Check::SettingDiverged)
    }

    fn is_checked(&self) -> bool {
        let unchecked = self.cluster.verdict(Scope::Cluster).unchecked;
        !unchecked.contains(&Check::SettingDiverged)
    }
}

#[test]
fn inherited_configs_get_the_brokers_own_defaults_in_one_command() {
    for answers in INHERITED {
        let mut watch = Watch::new(answers, "orders");
        assert_eq!(
            watch.await_commands(),
            [
                "printf '%s\\n' leader.replication.throttled.replicas= retention.bytes=-1 \
                 retention.ms=2592000000 segment.ms=1728000000 | \
                 topics --entity-name orders --add-config-file /dev/stdin",
                "topics --entity-name orders --delete-config \
                 leader.replication.throttled.replicas,retention.bytes,retention.ms,segment.ms"
            ]
        );
        let found = watch.cluster.finding(DIVERGED);
        assert_eq!(found.brokers, [NodeId(1)]);
        assert_eq!(found.topics, ["orders".into()]);

        watch.answers.clear();
        watch.run(11);
        assert!(!watch.has_finding() && watch.is_checked());
    }
}

#[test]
fn no_command_shortens_a_retention_or_changes_a_cleanup_policy() {
    for answers in INHERITED {
        let mut longer = Watch::new(answers, "longer");
        assert_eq!(longer.await_commands(), [""; 0]);
        assert!(
            longer
                .advice()
                .contains("retention.ms would become 2592000000")
        );

        let mut compacted = Watch::new(answers, "compacted");
        assert_eq!(
            compacted.await_commands(),
            [
                "topics --entity-name compacted --add-config retention.ms=2592000000",
                "topics --entity-name compacted --delete-config retention.ms"
            ]
        );
        assert!(
            compacted
                .advice()
                .contains("cleanup.policy would become delete")
        );
    }
}

#[test]
fn retention_is_unlimited_between_the_commands_if_another_brokers_default_is_unread() {
    let mut watch = Watch::new(INHERITED[1], "other");
    watch.cluster = Cluster::new("--");
    watch.cluster.topic("compacted", &[&[1, 2]]);
    let commands = watch.await_commands();
    assert!(
        commands[0].ends_with("--add-config retention.ms=-1"),
        "{commands:?}"
    );
}

#[test]
fn kafkas_default_never_stands_in_for_one_that_the_broker_has_not_shown() {
    let lines = INHERITED[1].split_inclusive('\n');
    let answers = String::from_iter(lines.filter(|line| !line.starts_with(RECORDED_BROKER)));
    let mut watch = Watch::new(&answers, "compacted");
    assert_eq!(watch.await_commands(), [""; 0]);
    assert!(
        watch
            .advice()
            .contains("the default of retention.ms is unknown")
    );
}

#[test]
fn equal_values_in_another_notation_agree() {
    for answers in INHERITED {
        let mut watch = Watch::new(answers, "agreeing");
        for (key, logged) in [
            ("min.cleanable.dirty.ratio", ".50"),
            ("cleanup.policy", " compact , delete"),
            ("key.of.a.vendor", "1"),
        ] {
            watch.cluster.set(configs::TOPIC, "agreeing", key, logged);
        }
        assert!(!watch.run(10) && watch.is_checked());
    }
}

#[test]
fn difference_needs_a_current_broker_and_a_second_reading() {
    let inherited = || Watch::new(INHERITED[1], "orders");
    let mut behind = inherited();
    behind.lag = 1;
    assert!(!behind.run(30) && !behind.is_checked());

    // The broker is ahead of this node's copy of the log.
    let mut ahead = inherited();
    ahead.lag = -1;
    assert!(!ahead.run(30));

    let mut passing = inherited();
    assert!(!passing.run(2) && !passing.is_checked());
    passing.answers.clear();
    assert!(!passing.run(30) && passing.is_checked());
}

fn refusing(answers: &str, retention_ms: &str) -> Watch {
    let mut watch = Watch::new(answers, "orders");
    for (key, value) in [
        ("log.retention.ms", retention_ms),
        ("num.io.threads", "32"),
        ("num.replica.fetchers", "4"),
    ] {
        watch.cluster.set(configs::BROKER, "", key, value);
    }
    watch
}

#[test]
fn refused_numbers_of_threads_come_first_and_get_their_steps_in_one_command() {
    for answers in REFUSED {
        let mut watch = refusing(answers, "5184000000");
        assert_eq!(
            watch.await_commands(),
            ["brokers --entity-name 1 --add-config num.io.threads=16,num.replica.fetchers=2"]
        );
        let text = watch.cluster.finding(DIVERGED).text;
        let position = |key| text.find(key).unwrap();
        assert!(position("num.replica.fetchers") < position("log.retention.ms"));
    }
}

#[test]
fn refusal_that_keeps_a_shorter_retention_away_gets_no_command() {
    let mut watch = refusing(REFUSED[1], "60000");
    assert_eq!(watch.await_commands(), [""; 0]);
    let advice = watch.advice();
    assert!(
        advice.contains("log.retention.ms would become 60000"),
        "{advice}"
    );
    assert!(
        advice.contains("num.io.threads=16,num.replica.fetchers=2"),
        "{advice}"
    );
}

#[test]
fn returned_configs_are_removed_again_where_they_were_set() {
    assert_eq!(
        Watch::new(RETURNED, "orders").await_commands(),
        [
            "brokers --entity-default --delete-config message.max.bytes",
            "brokers --entity-name 1 --delete-config \
             leader.replication.throttled.rate,log.retention.ms"
        ]
    );
}

/// Any removal at the broker would take the longer retention along.
#[test]
fn returned_retention_that_is_longer_than_the_files_stays() {
    let mut watch = Watch::new(&RETURNED.replace("hours 720", "hours 24"), "orders");
    assert_eq!(
        watch.await_commands(),
        ["brokers --entity-default --delete-config message.max.bytes"]
    );
    assert!(
        watch
            .advice()
            .contains("log.retention.ms would become 86400000")
    );
}

/// The recording, with the retention among the cluster-wide configs.
fn returned_to_the_cluster() -> String {
    RETURNED.replace("2 log.retention.ms", "3 log.retention.ms")
}

#[test]
fn cluster_wide_removal_needs_every_broker_to_keep_its_messages() {
    let mut watch = Watch::new(&returned_to_the_cluster(), "other");
    watch.cluster = Cluster::new("--");
    watch.cluster.topic("orders", &[&[1, 2]]);
    watch.other_answers = watch.answers.replace("hours 720", "hours 24");
    watch.run(15);
    assert_eq!(
        watch.commands(),
        ["brokers --entity-name 1 --delete-config leader.replication.throttled.rate"]
    );
}

#[test]
fn default_is_read_again_when_a_hidden_value_appears() {
    let in_file = "\t4 log.retention.hours 720";
    let hidden = "\t3 log.retention.ms 1209600000\t4 log.retention.hours 24";
    let mut watch = Watch::new(&RETURNED.replace(in_file, hidden), "orders");
    assert!(watch.await_commands().concat().contains("log.retention.ms"));

    watch.answers = returned_to_the_cluster().replace("hours 720", "hours 24");
    watch.run(30);
    assert!(!watch.commands().concat().contains("--entity-default"));
    assert!(watch.advice().contains("would become 86400000"));
}

#[test]
fn lasting_differences_leave_time_for_the_other_brokers() {
    let mut watch = Watch::new(RETURNED, "other");
    watch.cluster = Cluster::new(&"-".repeat(15));
    watch.cluster.topic("orders", &[&[1]]);
    watch.other_answers = RETURNED.to_owned();
    watch.run(120);
    let findings = watch.cluster.verdict(Scope::Cluster).findings;
    let diverged = findings
        .iter()
        .filter(|found| found.check == Check::SettingDiverged);
    assert_eq!(diverged.count(), 15);
    assert!(watch.topics_read > 0);
}

#[test]
fn node_reads_at_most_fifty_topics_a_second_until_it_has_all() {
    let mut watch = Watch::new(INHERITED[1], "first");
    for number in 0..400 {
        watch.cluster.topic(&format!("t{number}"), &[&[1]]);
    }
    watch.run(6);
    assert!(watch.topics_read <= 6 * 50 && !watch.is_checked());
    watch.run(8);
    assert!(watch.topics_read == 401 && watch.is_checked());
}
