//! A group consumer of the producers' messages, and a transactional producer: what they wait.

use std::time::{Duration, Instant};

use super::faulty::{Faulty, PARTITIONS, REPLICAS, TIMEOUT, TOPIC};
use crate::harness::{now, until};

/// It starts like [`TOPIC`], so that its files hang with that topic's.
const TRANSACTIONS_TOPIC: &str = "load-transactions";
/// With one partition each, the broker that gets the fault is the coordinator of both clients.
const COORDINATOR_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
const COORDINATOR_REPLICAS: &str = "101,102,103";

/// Each array has the consumer, and then the transactions.
pub(super) struct Waits {
    longest: [Duration; 2],
}

impl Waits {
    /// The brokers must expect the sizes of [`COORDINATOR_TOPICS`].
    pub(super) const BROKER_LINES: [&str; 2] = [
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ];

    pub(super) fn create_topics(cluster: &mut Faulty) {
        let min_isr = "min.insync.replicas=2";
        cluster.create(TRANSACTIONS_TOPIC, REPLICAS, &[min_isr]);
        for topic in COORDINATOR_TOPICS {
            let configs = [min_isr, "cleanup.policy=compact"];
            cluster.create(topic, COORDINATOR_REPLICAS, &configs);
        }
        Self::until_topics_in_sync(cluster);
    }

    pub(super) fn until_topics_in_sync(cluster: &Faulty) {
        for topic in COORDINATOR_TOPICS.into_iter().chain([TRANSACTIONS_TOPIC]) {
            cluster.until_in_sync(topic);
        }
    }

    /// Returns when both clients work. The producers must be running.
    pub(super) fn start(cluster: &mut Faulty) -> Self {
        let partitions = PARTITIONS.to_string();
        cluster.job("waits", &[TOPIC, TRANSACTIONS_TOPIC, &partitions]);

        let mut waits = Self {
            longest: Default::default(),
        };
        let started_at = now();
        until("a consumer and transactions", TIMEOUT, || {
            waits.have_worked_since(cluster, started_at) == [true; 2]
        });
        waits
    }

    /// Whether each client has completed work that began after `time`, on each partition. Also
    /// collects the new waits.
    pub(super) fn have_worked_since(&mut self, cluster: &mut Faulty, time: Instant) -> [bool; 2] {
        let elapsed = time.elapsed();
        let lines = cluster.driver.job(&["waits-report"]);
        std::array::from_fn(|client| {
            let (longest, age) = lines[client].split_once(' ').expect("two numbers");
            let [longest, age] =
                [longest, age].map(|ms| Duration::from_millis(ms.parse().expect("a number")));
            self.longest[client] = self.longest[client].max(longest);
            age < elapsed
        })
    }

    pub(super) fn forget(&mut self, cluster: &mut Faulty) {
        self.have_worked_since(cluster, now());
        self.longest = Default::default();
    }

    /// Stops the clients, and returns their longest waits.
    pub(super) fn finish(self, cluster: &mut Faulty) -> [Duration; 2] {
        cluster.driver.job(&["waits-stop"]);
        self.longest
    }
}
