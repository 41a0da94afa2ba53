//! The settings in force at a model broker, beside those of the log.

use std::collections::BTreeSet;

use kraftd_core::types::layers::{Description, Layer, Layers, Place, Question};
use kraftd_core::types::reason::Reason;

use super::*;
use crate::facts::meter::Meter;
use crate::facts::meter::job::{Outcome, Plan, TICK_MS, Task};
use crate::facts::report;

/// A key, its value, and where the broker says that it is set.
type Line = (&'static str, &'static str, Place);

const WEEK: Line = ("log.retention.hours", "168", Place::Default);
const INHERITED: Line = ("retention.ms", "2000", Place::Topic);

struct Watch {
    cluster: Cluster,
    meter: Meter,
    now: Instant,
    own: Vec<Line>,
    /// The layers of the first key, for the topic `orders`.
    orders: Vec<Line>,
    /// The records that the broker has not applied.
    lag: i64,
    topics_read: usize,
}

fn layer(&(key, value, place): &Line) -> Layer {
    let (key, value) = (key.to_owned(), value.to_owned());
    Layer { key, value, place }
}

impl Watch {
    fn new() -> Self {
        let mut cluster = Cluster::new("-");
        cluster.topic("orders", &[&[1]]);
        Self {
            cluster,
            meter: Meter::new(Plan::default(), BTreeSet::new()),
            now: Instant(0),
            own: Vec::new(),
            orders: Vec::new(),
            lag: 0,
            topics_read: 0,
        }
    }

    fn describe(&mut self, question: &Question) -> Description {
        let shown = if question.with_synonyms {
            usize::MAX
        } else {
            1
        };
        let orders = self.orders.first().map(|(key, ..)| {
            (
                (*key).to_owned(),
                self.orders.iter().take(shown).map(layer).collect(),
            )
        });
        self.topics_read += question.topics.len();
        let topics = question.topics.iter().map(|name| {
            let layers = Layers::from_iter(orders.clone().filter(|_| name == "orders"));
            (name.clone(), Ok(layers))
        });
        let own = self
            .own
            .iter()
            .map(|line| (layer(line).key, vec![layer(line)]));
        Description {
            offset: self.cluster.end.0 - 1 - self.lag,
            broker: own.collect(),
            topics: topics.collect(),
        }
    }

    /// Returns whether the finding has appeared in that time. The facts pass the leader's report.
    fn run(&mut self, seconds: u64) -> bool {
        let mut has_appeared = false;
        self.cluster.facts.source.offset = Some(self.cluster.end.prev());
        for _ in 0..seconds * 1_000 / TICK_MS {
            self.now = self.now.plus_ms(TICK_MS);
            for job in self.meter.due(self.cluster.present(self.now)) {
                let outcome = match &job.task {
                    Task::Describe(question) => Outcome::Described(Ok(self.describe(question))),
                    _ => Outcome::Disks(Err(Reason::Unanswered)),
                };
                self.meter
                    .learn(job, outcome, self.cluster.present(self.now));
            }
            let facts = self.meter.facts(self.cluster.present(self.now));
            self.cluster.facts.brokers = report::decode(&report::encode(&facts, 90, None), 0..0);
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
fn inherited_retention_is_found_with_its_remedy_and_ends_with_the_cure() {
    let mut watch = Watch::new();
    watch.orders = vec![INHERITED, WEEK];
    assert!(watch.run(5));
    let found = watch.cluster.finding("setting-diverged");
    assert_eq!(
        (found.brokers, found.topics),
        (vec![1], vec!["orders".into()])
    );
    let commands = watch.cluster.commands("setting-diverged");
    assert!(
        commands[0].ends_with("orders --add-config retention.ms=604800000"),
        "{commands:?}"
    );
    assert!(commands[1].ends_with("orders --delete-config retention.ms"));
    watch.orders.clear();
    watch.run(11);
    assert!(!watch.has_finding() && watch.is_checked());
}

#[test]
fn equal_values_in_another_notation_and_unknown_keys_agree() {
    for (key, logged, in_force) in [
        ("min.cleanable.dirty.ratio", ".50", "0.5"),
        ("cleanup.policy", " compact , delete", "compact,delete"),
        ("preallocate", "TRUE", "true"),
        ("segment.bytes", "100000", "100000"),
        ("key.of.a.vendor", "1", "2"),
    ] {
        let mut watch = Watch::new();
        watch.cluster.set(configs::TOPIC, "orders", key, logged);
        watch.orders = vec![(key, in_force, Place::Topic)];
        assert!(!watch.run(10) && watch.is_checked(), "{key}");
    }
}

#[test]
fn difference_needs_a_current_broker_and_a_second_reading() {
    let mut watch = Watch::new();
    (watch.orders, watch.lag) = (vec![INHERITED], 1);
    assert!(!watch.run(30) && !watch.is_checked());
    // The broker is ahead of this node's copy of the log.
    let mut watch = Watch::new();
    (watch.orders, watch.lag) = (vec![INHERITED], -1);
    assert!(!watch.run(30));
    let mut watch = Watch::new();
    watch.orders = vec![INHERITED];
    assert!(!watch.run(2) && !watch.is_checked());
    watch.orders.clear();
    assert!(!watch.run(30) && watch.is_checked());
}

#[test]
fn refused_step_of_threads_comes_first_and_gets_a_smaller_step() {
    let mut watch = Watch::new();
    for (key, value) in [
        ("log.retention.ms", "864000000"),
        ("num.replica.fetchers", "4"),
    ] {
        watch.cluster.set(configs::BROKER, "", key, value);
    }
    watch.own = vec![
        ("log.retention.ms", "2000", Place::Cluster),
        ("num.replica.fetchers", "1", Place::Cluster),
        ("num.io.threads", "8", Place::File),
    ];
    assert!(watch.run(5));
    let text = watch.cluster.finding("setting-diverged").text;
    let (threads, retention) = (
        text.find("num.replica.fetchers"),
        text.find("log.retention.ms"),
    );
    assert!(
        threads.is_some() && threads < retention && !text.contains("num.io"),
        "{text}"
    );
    let commands = watch.cluster.commands("setting-diverged");
    assert!(commands[0].ends_with("--entity-name 1 --add-config num.replica.fetchers=2"));
}

#[test]
fn node_reads_at_most_fifty_topics_a_second_until_it_has_all() {
    let mut watch = Watch::new();
    for number in 0..400 {
        watch.cluster.topic(&format!("t{number}"), &[&[1]]);
    }
    watch.run(6);
    assert!(watch.topics_read <= 6 * 50 && !watch.is_checked());
    watch.run(8);
    assert!(watch.topics_read == 401 && watch.is_checked());
}
