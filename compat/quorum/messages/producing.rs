//! A quorum, three Java brokers, a topic on all of them, and a producer that writes.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use super::check::{Message, check};
use crate::harness::{Builder, Cluster, Driver, Kind, Voters, extends_cluster, until, until_ok};
use crate::quorum::recovery::stop_and_back_up;

pub(crate) const BROKERS: [i32; 3] = [100, 101, 102];
/// Every order of the brokers, so each one leads two partitions and is next in line for two.
const REPLICAS: &str = "100,101,102;101,102,100;102,100,101;100,102,101;101,100,102;102,101,100";
pub(crate) const PARTITIONS: usize = 6;
pub(crate) const TOPIC: &str = "numbered";
const RELEASE: &str = "4.4.0";
/// The producer sends a message to each partition, and then pauses.
const PAUSE_MS: u32 = 50;
/// The new messages of each partition that count as progress.
const PROGRESS: usize = 5;
/// For every wait, on a machine that is busy with other tests.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

const VOTER_LINES: [&str; 3] = [
    "broker.session.timeout.ms=3000",
    "broker.heartbeat.interval.ms=300",
    // A broker that returns leads its partitions again.
    "leader.imbalance.check.interval.seconds=1",
];
const BROKER_LINES: [&str; 4] = [
    "broker.session.timeout.ms=3000",
    "broker.heartbeat.interval.ms=300",
    // A leader that was paused tries to remove its followers from the ISR.
    "replica.lag.time.max.ms=3000",
    "replica.fetch.backoff.ms=200",
];

/// A partition as a broker reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Partition {
    /// -1 without a leader.
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    preferred: i32,
    pub(super) isr: Vec<i32>,
}

/// The partitions by index.
pub(super) type Partitions = BTreeMap<i32, Partition>;

/// What the producer has reported so far.
#[derive(Default)]
pub(crate) struct Produced {
    pub(super) sent: usize,
    pub(super) retried: usize,
    pub(super) acknowledged: Vec<Message>,
}

pub(crate) struct Producing {
    pub(super) produced: Produced,
    cluster: Cluster,
}

extends_cluster!(Producing);

/// Creates [`TOPIC`] on the [`BROKERS`], and starts the producer.
pub(crate) fn start_producer(cluster: &mut Cluster, pause_ms: u32) {
    cluster.create(TOPIC, REPLICAS, &["min.insync.replicas=2"]);
    let (count, pause_ms) = (PARTITIONS.to_string(), pause_ms.to_string());
    cluster.job("numbered", &[TOPIC, &count, &pause_ms]);
}

impl Producing {
    /// Three kraftd voters. Each has a backup with the first leaders of the topic.
    pub(super) fn with_backups() -> Self {
        let builder = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3])
            .controller_lines(&VOTER_LINES)
            .broker_lines(&BROKER_LINES);
        let mut cluster = Self::launch(builder, PAUSE_MS);
        for id in cluster.controllers() {
            cluster.until_caught_up();
            stop_and_back_up(&mut cluster, id);
            cluster.start(id);
        }
        cluster
    }

    /// Adds the brokers to a quorum, and starts all nodes and the producer.
    pub(crate) fn launch(builder: Builder, pause_ms: u32) -> Self {
        let mut cluster = builder.brokers(RELEASE, &BROKERS).launch(&[]);
        start_producer(&mut cluster, pause_ms);
        let produced = Produced::default();
        Self { produced, cluster }
    }

    /// Waits until these brokers report the same partitions, all as `wanted`.
    #[track_caller]
    pub(super) fn until_partitions(
        &mut self,
        what: &str,
        brokers: &[i32],
        wanted: impl Fn(&Partition) -> bool,
    ) -> Partitions {
        let mut first = None;
        until_ok(TIMEOUT, || {
            self.fail_if_broker_ended();
            let mut views = brokers.iter().map(|id| describe(self, *id));
            first = views.next().flatten();
            let is_wanted = first.as_ref().is_some_and(|it| it.values().all(&wanted));
            let is_done = is_wanted && views.all(|it| it == first);
            is_done
                .then_some(())
                .ok_or_else(|| format!("{what}: {first:?}"))
        });
        first.expect("the wait ended with them")
    }

    /// Waits until all voters and replicas have caught up and the producer makes progress.
    #[track_caller]
    pub(super) fn until_healthy(&mut self) -> Partitions {
        self.until_caught_up();
        let what = "full ISRs and preferred leaders";
        let partitions = self.until_partitions(what, &BROKERS, |it| {
            it.isr.len() == BROKERS.len() && it.leader == it.preferred
        });
        self.until_progress();
        partitions
    }

    /// See [`Produced::until_progress`].
    #[track_caller]
    pub(crate) fn until_progress(&mut self) {
        self.produced.until_progress(&mut self.cluster.driver);
    }

    /// See [`Produced::expect_kept`].
    #[track_caller]
    pub(crate) fn expect_messages_kept(&mut self) -> Vec<(Message, i32)> {
        let brokers = self.cluster.bootstrap();
        self.produced
            .expect_kept(&mut self.cluster.driver, &brokers)
    }
}

/// In each function, `driver` runs the job `numbered` on [`TOPIC`].
impl Produced {
    /// Waits until each partition has acknowledged messages that were sent after this call.
    #[track_caller]
    pub(crate) fn until_progress(&mut self, driver: &mut Driver) {
        self.collect(driver);
        let (first, known) = (self.sent, self.acknowledged.len());
        until("acknowledgements on every partition", TIMEOUT, || {
            self.collect(driver);
            let new = &self.acknowledged[known..];
            (0..).take(PARTITIONS).all(|index| {
                let counts = |it: &&Message| it.partition == index && it.number >= first;
                new.iter().filter(counts).count() >= PROGRESS
            })
        });
    }

    /// Stops the producer, and compares its acknowledgements with the topic. Returns the topic's
    /// messages, each with the leader epoch in which it was written.
    #[track_caller]
    pub(crate) fn expect_kept(
        &mut self,
        driver: &mut Driver,
        brokers: &str,
    ) -> Vec<(Message, i32)> {
        driver.job(&["numbered-stop"]);
        until("all messages are acknowledged", TIMEOUT, || {
            self.collect(driver);
            self.acknowledged.len() == self.sent
        });

        let read = read(driver, brokers);
        let messages: Vec<Message> = read.iter().map(|it| it.0).collect();
        assert_eq!(check(&self.acknowledged, &messages), Ok(()));
        read
    }

    /// Adds the producer's new outcomes. Panics if a message has failed.
    #[track_caller]
    fn collect(&mut self, driver: &mut Driver) {
        for line in driver.job(&["numbered-report"]) {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["acknowledged", partition, offset, number] => {
                    self.acknowledged.push(message(partition, offset, number));
                }
                ["sent", count] => self.sent = parse(count),
                ["retried", count] => self.retried = parse(count),
                _ => panic!("the producer reports: {line}"),
            }
        }
    }
}

/// All messages in the order of reading, each with the leader epoch in which it was written.
#[track_caller]
fn read(driver: &mut Driver, brokers: &str) -> Vec<(Message, i32)> {
    let lines = driver.job(&["numbered-read", brokers, TOPIC, &PARTITIONS.to_string()]);
    let parsed = lines.iter().map(|line| {
        let [partition, offset, number, epoch] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("not a message: {line}");
        };
        (message(partition, offset, number), parse(epoch))
    });
    parsed.collect()
}

fn message(partition: &str, offset: &str, number: &str) -> Message {
    Message {
        partition: parse(partition),
        offset: parse(offset),
        number: parse(number),
    }
}

fn parse<T: FromStr>(word: &str) -> T {
    let number = word.parse().ok();
    number.unwrap_or_else(|| panic!("not a number: {word}"))
}

/// The topic as a broker knows it; `None` if it does not respond or lacks the topic.
fn describe(cluster: &Cluster, broker: i32) -> Option<Partitions> {
    let partitions = cluster.partitions(broker, TOPIC)?.into_iter().map(|it| {
        let partition = Partition {
            leader: it.leader_id.0,
            leader_epoch: it.leader_epoch,
            preferred: it.replica_nodes.first()?.0,
            isr: it.isr_nodes.iter().map(|id| id.0).collect(),
        };
        Some((it.partition_index, partition))
    });
    let partitions: Partitions = partitions.collect::<Option<_>>()?;
    (partitions.len() == PARTITIONS).then_some(partitions)
}
