//! A quorum, three Java brokers, a topic on all of them, and a producer that writes.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};

use super::check::{Message, check};
use crate::harness::{
    Brokers, Driver, Kind, Quorum, Server, Voters, call, connect, until, until_ok,
};
use crate::quorum::recovery::copy;

pub(crate) const BROKERS: [i32; 3] = [100, 101, 102];
/// Every order of the brokers, so each one leads two partitions and is next in line for two.
const REPLICAS: &str = "100,101,102;101,102,100;102,100,101;100,102,101;101,100,102;102,101,100";
pub(super) const PARTITIONS: usize = 6;
const TOPIC: &str = "numbered";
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
pub(super) struct Produced {
    pub(super) sent: usize,
    pub(super) retried: usize,
    pub(super) acknowledged: Vec<Message>,
}

pub(crate) struct Site {
    pub(super) produced: Produced,
    driver: Driver,
    brokers: Brokers,
    /// Dropped last, with the directories of the brokers.
    pub(crate) quorum: Quorum,
}

impl Site {
    /// Three kraftd voters. Each has a backup with the first leaders of the topic.
    pub(super) fn start() -> Self {
        let mut quorum = Quorum::new(Voters::Dynamic, &[Kind::Kraftd; 3], &VOTER_LINES);
        quorum.start_all(&[]);
        let mut site = Self::start_on(quorum, &BROKER_LINES, PAUSE_MS);
        let quorum = &mut site.quorum;
        for id in quorum.ids() {
            quorum.until_caught_up();
            quorum.stop(id);
            copy(&quorum.log_dir(id), &quorum.path(&format!("backup-{id}")));
            quorum.start(id);
        }
        site
    }

    /// Starts the brokers and the producer for a running quorum.
    pub(crate) fn start_on(quorum: Quorum, broker_lines: &[&str], pause_ms: u32) -> Self {
        let mut brokers = Brokers::new(&BROKERS);
        for id in BROKERS {
            quorum.format_broker(id, brokers.port(id), RELEASE, broker_lines);
            brokers.run(id, quorum.spawn_broker(id, RELEASE));
        }
        let mut site = Self {
            produced: Produced::default(),
            driver: quorum.start_driver(),
            brokers,
            quorum,
        };
        site.brokers.until_started(&BROKERS);
        site.job("create-assigned", &[REPLICAS, "min.insync.replicas=2"]);
        site.job(
            "numbered",
            &[&PARTITIONS.to_string(), &pause_ms.to_string()],
        );
        site
    }

    /// Runs a job on the topic.
    #[track_caller]
    fn job(&mut self, job: &str, args: &[&str]) -> Vec<String> {
        let addresses = self.brokers.addresses(&BROKERS);
        self.driver.job(&[&[job, &addresses, TOPIC], args].concat())
    }

    pub(crate) fn broker(&self, id: i32) -> &Server {
        &self.brokers[id]
    }

    /// SIGKILL.
    pub(crate) fn kill_broker(&mut self, id: i32) {
        self.brokers.take(id).kill();
    }

    pub(crate) fn spawn_broker(&mut self, id: i32) {
        let server = self.quorum.spawn_broker(id, RELEASE);
        self.brokers.run(id, server);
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
            self.brokers.fail_if_ended();
            let mut views = brokers.iter().map(|id| describe(self.brokers.port(*id)));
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
        self.quorum.until_caught_up();
        let what = "full ISRs and preferred leaders";
        let partitions = self.until_partitions(what, &BROKERS, |it| {
            it.isr.len() == BROKERS.len() && it.leader == it.preferred
        });
        self.until_progress();
        partitions
    }

    /// Waits until each partition has acknowledged messages that were sent after this call.
    #[track_caller]
    pub(crate) fn until_progress(&mut self) {
        self.collect();
        let (first, known) = (self.produced.sent, self.produced.acknowledged.len());
        until("acknowledgements on every partition", TIMEOUT, || {
            self.collect();
            let new = &self.produced.acknowledged[known..];
            (0..).take(PARTITIONS).all(|index| {
                let counts = |it: &&Message| it.partition == index && it.number >= first;
                new.iter().filter(counts).count() >= PROGRESS
            })
        });
    }

    /// Stops the producer, and compares its acknowledgements with the topic. Returns the topic's
    /// messages, each with the leader epoch in which it was written.
    #[track_caller]
    pub(crate) fn expect_messages_kept(&mut self) -> Vec<(Message, i32)> {
        self.stop_producer();
        let read = self.read();
        let messages: Vec<Message> = read.iter().map(|it| it.0).collect();
        assert_eq!(check(&self.produced.acknowledged, &messages), Ok(()));
        read
    }

    /// Stops the producer and waits until all its messages are acknowledged.
    #[track_caller]
    fn stop_producer(&mut self) {
        self.driver.job(&["numbered-stop"]);
        until("all messages are acknowledged", TIMEOUT, || {
            self.collect();
            self.produced.acknowledged.len() == self.produced.sent
        });
    }

    /// Adds the producer's new outcomes. Panics if a message has failed.
    #[track_caller]
    fn collect(&mut self) {
        for line in self.driver.job(&["numbered-report"]) {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["acknowledged", partition, offset, number] => {
                    let message = message(partition, offset, number);
                    self.produced.acknowledged.push(message);
                }
                ["sent", count] => self.produced.sent = parse(count),
                ["retried", count] => self.produced.retried = parse(count),
                _ => panic!("the producer reports: {line}"),
            }
        }
    }

    /// All messages in the order of reading, each with the leader epoch in which it was written.
    #[track_caller]
    fn read(&mut self) -> Vec<(Message, i32)> {
        let lines = self.job("numbered-read", &[&PARTITIONS.to_string()]);
        let parsed = lines.iter().map(|line| {
            let [partition, offset, number, epoch] = line.split(' ').collect::<Vec<_>>()[..] else {
                panic!("not a message: {line}");
            };
            (message(partition, offset, number), parse(epoch))
        });
        parsed.collect()
    }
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

/// The topic as the broker on this port knows it; `None` if it does not respond or lacks the topic.
fn describe(port: u16) -> Option<Partitions> {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(TOPIC.into())));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false);
    let answer = call(&mut connect(port, None).ok()?, 12, &request).ok()?;
    let partitions = answer.topics.first()?.partitions.iter().map(|it| {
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
