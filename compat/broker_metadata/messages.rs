//! Writes messages to partition 0 of topics, and looks for them later.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use kraftd_core::records::batch::{Batch, BatchBuilder};
use kraftd_core::types::{Epoch, ErrorCode, Offset, Timestamp};

use super::compared::{Compared, Peer, TIMEOUT};
use crate::differential::generate::topic_name;
use crate::harness::until;

/// Each message is at least an hour old, so this retention erases it at the broker's next check.
pub(super) const SHORT_RETENTION: (&str, &str) = ("retention.ms", "60000");
const HOUR_MS: i64 = 3_600_000;

impl Peer {
    /// Returns whether all replicas in sync have acknowledged the message.
    fn produce(&mut self, topic: &str, value: &[u8], age_ms: i64, timeout_ms: i32) -> bool {
        let time = Timestamp(jiff::Timestamp::now().as_millisecond() - age_ms);
        let mut batch = BatchBuilder::data(Offset::ZERO, Epoch(0), time);
        // A compacted topic rejects a message without a key.
        batch.push(Some(value), Some(value));
        let partition =
            PartitionProduceData::default().with_records(Some(batch.build().into_bytes()));
        let topic = TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(timeout_ms)
            .with_topic_data(vec![topic]);
        self.call(9, &request).responses[0].partition_responses[0].error_code == 0
    }

    /// All values, or none if the first one has been deleted. `None` from another broker than the
    /// leader.
    fn fetch(&mut self, topic: &str) -> Option<BTreeSet<Bytes>> {
        let partition = FetchPartition::default().with_partition_max_bytes(1 << 19);
        let topic = FetchTopic::default().with_topic(topic_name(topic));
        let request =
            FetchRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
        // Later versions also read from a follower.
        let result = self
            .call(10, &request)
            .responses
            .remove(0)
            .partitions
            .remove(0);
        let code = ErrorCode::of(result.error_code);
        let (mut bytes, mut values) = (result.records.unwrap_or_default(), BTreeSet::new());
        while let Some(batch) = Batch::take_from(&mut bytes).expect("whole batches") {
            values.extend(
                batch
                    .records()
                    .filter_map(|record| record.expect("intact").value),
            );
        }
        matches!(code, ErrorCode::None | ErrorCode::OffsetOutOfRange).then_some(values)
    }
}

/// The acknowledged messages that must remain.
#[derive(Default)]
pub(super) struct Messages {
    by_topic: BTreeMap<String, BTreeSet<Bytes>>,
    sent: usize,
    /// The age of a new message, beyond one hour.
    age_days: i64,
    pub(super) acknowledged: usize,
    pub(super) lost: usize,
}

impl Messages {
    pub(super) fn of_age(age_days: i64) -> Self {
        Self {
            age_days,
            ..Self::default()
        }
    }

    /// One attempt at each running broker, until one succeeds.
    pub(super) fn try_write(&mut self, cluster: &Compared, topic: &str, timeout_ms: i32) -> bool {
        self.sent += 1;
        let (value, mut ids) = (self.sent.to_string(), cluster.started_brokers().into_iter());
        let age_ms = (1 + 24 * self.age_days) * HOUR_MS;
        let is_written = ids.any(|id| {
            cluster
                .broker(id)
                .produce(topic, value.as_bytes(), age_ms, timeout_ms)
        });
        if is_written {
            self.by_topic
                .entry(topic.to_owned())
                .or_default()
                .insert(value.into());
            self.acknowledged += 1;
        }
        is_written
    }

    pub(super) fn write(&mut self, cluster: &Compared, topic: &str) {
        until(&format!("a write to {topic}"), TIMEOUT, || {
            self.try_write(cluster, topic, 5_000)
        });
    }

    /// The administrator has deleted the topic, or has shortened its retention.
    pub(super) fn release(&mut self, topic: &str) {
        self.by_topic.remove(topic);
    }

    /// Counts the lost messages, after each broker has applied its retention to all topics.
    pub(super) fn count_losses(&mut self, cluster: &mut Compared) {
        // The second check has begun after the end of the first one.
        for _ in 0..2 {
            self.sent += 1;
            until_retention_checked(cluster, self.sent);
        }
        for (topic, due) in &mut self.by_topic {
            let kept = read(cluster, topic);
            self.lost += due.extract_if(.., |value| !kept.contains(value)).count();
        }
    }
}

fn read(cluster: &Compared, topic: &str) -> BTreeSet<Bytes> {
    let mut found = None;
    until(&format!("the leader of {topic}"), TIMEOUT, || {
        found = cluster
            .started_brokers()
            .into_iter()
            .find_map(|id| cluster.broker(id).fetch(topic));
        found.is_some()
    });
    found.expect("the wait has ended")
}

/// Waits until each broker has erased a message of a new topic with a short retention.
fn until_retention_checked(cluster: &mut Compared, number: usize) {
    for id in cluster.started_brokers() {
        let topic = format!("expiring-{id}-{number}");
        assert!(
            cluster
                .controller()
                .create(&topic, &[id], &[SHORT_RETENTION])
        );
        Messages::default().write(cluster, &topic);
        until("a check of the retention", TIMEOUT, || {
            read(cluster, &topic).is_empty()
        });
        assert!(cluster.controller().delete(&topic));
    }
}
