//! The producers of one scenario: what they have waited, and which of their messages are lost.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use super::faulty::{Faulty, PARTITIONS, TIMEOUT, TOPIC};
use crate::harness::until;

/// The `acks` of each producer.
pub(super) type Producers = &'static [&'static str];
/// A hung replica blocks this producer everywhere, so no log grows.
pub(super) const ONE: Producers = &["all"];
pub(super) const BOTH_ACKS: Producers = &["all", "1"];
/// More than a broker has threads for requests, so a hung broker answers nothing.
pub(super) const CROWD: Producers = &["all"; 12];

struct Message {
    producer: usize,
    partition: usize,
    number: usize,
    wait: Duration,
    is_acknowledged: bool,
}

pub(super) struct Load {
    producers: Producers,
    /// Those with an outcome.
    messages: Vec<Message>,
    /// The first number that counts for the longest wait.
    first: usize,
}

/// Of the producers with the same `acks`.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) longest_wait: Duration,
    pub(super) acknowledged: usize,
    /// Acknowledged, and missing at the end.
    pub(super) lost: usize,
    failed: usize,
}

pub(super) struct Outcome {
    pub(super) all: Totals,
    pub(super) one: Totals,
}

impl Load {
    pub(super) fn start(cluster: &mut Faulty, producers: Producers) -> Self {
        let pause_ms = if producers == CROWD { "250" } else { "50" };
        Self::with_pause(cluster, producers, pause_ms)
    }

    /// Each producer pauses for `pause_ms` after each message.
    pub(super) fn with_pause(cluster: &mut Faulty, producers: Producers, pause_ms: &str) -> Self {
        cluster.job(
            "producers",
            &[&[TOPIC, &PARTITIONS.to_string(), pause_ms], producers].concat(),
        );
        let mut load = Self {
            producers,
            messages: Vec::new(),
            first: 0,
        };
        load.until_writes(cluster);
        load.until_writes(cluster);
        load.forget_waits(cluster);
        load
    }

    /// Only later messages count for the longest wait.
    pub(super) fn forget_waits(&mut self, cluster: &mut Faulty) {
        self.first = self.next_number(cluster);
    }

    /// Also collects the new outcomes.
    pub(super) fn next_number(&mut self, cluster: &mut Faulty) -> usize {
        let mut lines = cluster.driver.job(&["producers-report"]);
        let next = lines.pop().and_then(|it| it.parse().ok());
        self.messages.extend(lines.iter().map(|line| {
            let words = Vec::from_iter(line.split(' ').map(|it| it.parse().expect("a number")));
            Message {
                producer: words[0],
                partition: words[1],
                number: words[2],
                wait: Duration::from_millis(words[3] as u64),
                is_acknowledged: words[4] == 1,
            }
        }));
        next.expect("a number")
    }

    /// Whether each producer has written a message from this number on to each partition.
    pub(super) fn has_written(&mut self, cluster: &mut Faulty, number: usize) -> bool {
        self.next_number(cluster);
        let new = self
            .messages
            .iter()
            .filter(|it| it.is_acknowledged && it.number >= number);
        let pairs = BTreeSet::from_iter(new.map(|it| (it.producer, it.partition)));
        pairs.len() == self.producers.len() * PARTITIONS
    }

    #[track_caller]
    pub(super) fn until_writes(&mut self, cluster: &mut Faulty) {
        let number = self.next_number(cluster);
        until("all partitions take writes", TIMEOUT, || {
            self.has_written(cluster, number)
        });
    }

    /// The longest wait at each partition, from this number on.
    pub(super) fn waits(&self, number: usize) -> [Duration; PARTITIONS] {
        let mut waits = [Duration::ZERO; PARTITIONS];
        for it in self.messages.iter().filter(|it| it.number >= number) {
            waits[it.partition] = waits[it.partition].max(it.wait);
        }
        waits
    }

    /// Heals the cluster and reads the topic. No message with `acks=all` may be lost.
    #[track_caller]
    pub(super) fn finish(mut self, cluster: &mut Faulty) -> Outcome {
        self.next_number(cluster);
        let known = self.messages.len();
        cluster.heal();
        let end = self.next_number(cluster);
        // A consumer sees a message with `acks=1` only once the followers have it. A later
        // message with `acks=all` proves that.
        self.until_writes(cluster);
        self.until_writes(cluster);
        cluster.driver.job(&["producers-stop"]);
        self.next_number(cluster);
        self.messages
            .retain(|it| it.number < end || self.producers[it.producer] == "all");
        let outcome = self.read(cluster, known);
        assert_eq!(outcome.all.lost, 0, "{outcome}");
        outcome
    }

    /// Only the first `timed` outcomes count for the longest wait.
    fn read(&self, cluster: &mut Faulty, timed: usize) -> Outcome {
        let lines = cluster.job("numbered-read", &[TOPIC, &PARTITIONS.to_string()]);
        let numbers = lines
            .iter()
            .filter_map(|it| it.split(' ').nth(2)?.parse().ok());
        let kept: BTreeSet<usize> = numbers.collect();
        let (mut all, mut one) = (Totals::default(), Totals::default());
        for (index, it) in self.messages.iter().enumerate() {
            let totals = if self.producers[it.producer] == "1" {
                &mut one
            } else {
                &mut all
            };
            if it.number >= self.first && index < timed {
                totals.longest_wait = totals.longest_wait.max(it.wait);
            }
            totals.acknowledged += usize::from(it.is_acknowledged);
            totals.failed += usize::from(!it.is_acknowledged);
            totals.lost += usize::from(it.is_acknowledged && !kept.contains(&it.number));
        }
        Outcome { all, one }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "longest wait {:.1?}", self.all.longest_wait)?;
        for (acks, it) in [("all", &self.all), ("1", &self.one)] {
            let Totals {
                acknowledged,
                lost,
                failed,
                ..
            } = *it;
            if acknowledged > 0 {
                write!(
                    f,
                    "; acks={acks}: {lost} of {acknowledged} lost, {failed} failed"
                )?;
            }
        }
        Ok(())
    }
}
