//! The records of a metadata log that can be compared between two clusters.
//!
//! A Java controller changes the partitions of a broker in the order of their creation, kraftd in
//! the order of topics and partitions. See [`Log::ordered`].

use std::collections::BTreeSet;

use bytes::Bytes;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::{Record, VersionedRecord};
use serde_json::{Value, json};

use crate::recorded::compare::Bindings;

/// A record.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) offset: i64,
    /// The first offset of its batch.
    pub(crate) batch: i64,
    /// Its JSON, as `kafka-dump-log` prints it.
    pub(crate) json: Value,
}

/// Records of data batches, in order. Without no-ops, which depend on time, registrations of
/// controllers, the ZooKeeper migration state of 3.9, and records that fence a fenced broker again:
/// Java writes those when the session of a broker ends after its shutdown. Also without the
/// removals of a deleted topic's settings, which only kraftd writes.
#[derive(Default)]
pub(crate) struct Log {
    pub(crate) records: Vec<Entry>,
    /// The brokers that are fenced, as of the last record.
    fenced: BTreeSet<i32>,
    /// Where the next batch begins.
    pub(crate) end: i64,
}

impl Log {
    /// Appends the new batches.
    pub(crate) fn append(&mut self, mut bytes: Bytes) {
        while let Some(batch) = Batch::take_from(&mut bytes).unwrap() {
            if batch.base_offset().0 < self.end {
                continue;
            }
            assert_eq!(batch.base_offset().0, self.end, "a gap in the log");
            self.end = batch.end_offset().0;
            if batch.is_control() {
                continue;
            }
            let mut follows_removal = false;
            for (offset, raw) in (batch.base_offset().0..).zip(batch.records()) {
                let record = VersionedRecord::decode(&raw.unwrap().value.unwrap()).unwrap();
                let skipped = matches!(
                    record.record,
                    Record::NoOp(_) | Record::RegisterController(_) | Record::ZkMigrationState(_)
                );
                let is_leftover = follows_removal
                    && matches!(&record.record, Record::Config(setting) if setting.value.is_none());
                follows_removal = is_leftover || matches!(record.record, Record::RemoveTopic(_));
                if !skipped && !is_leftover && !self.fenced_again(&record.record) {
                    self.records.push(Entry {
                        offset,
                        batch: batch.base_offset().0,
                        json: record.json(),
                    });
                }
            }
        }
        assert!(bytes.is_empty(), "bytes of a cut batch");
    }

    /// Updates the fenced brokers. Returns whether a record only fences a fenced broker again.
    fn fenced_again(&mut self, record: &Record) -> bool {
        match record {
            Record::RegisterBroker(broker) if broker.fenced => {
                self.fenced.insert(broker.broker_id);
                false
            }
            Record::BrokerRegistrationChange(change) => match change.fenced {
                1 => {
                    let alone = change.in_controlled_shutdown == 0 && change.log_dirs.is_empty();
                    !self.fenced.insert(change.broker_id) && alone
                }
                -1 => {
                    self.fenced.remove(&change.broker_id);
                    false
                }
                _ => false,
            },
            _ => false,
        }
    }

    /// How many records there are up to `offset`, inclusive.
    pub(crate) fn count_up_to(&self, offset: i64) -> usize {
        self.records.partition_point(|entry| entry.offset <= offset)
    }

    /// The records in a comparable order. Consecutive changes of partitions in a batch are sorted.
    /// Assignments of directories are separate, because brokers send them on their own connection,
    /// so that their order is random.
    pub(crate) fn ordered(&self, bindings: &Bindings) -> [Vec<Value>; 2] {
        let mut all = self.records.clone();
        let is_change = |entry: &Entry| entry.json["type"] == "PARTITION_CHANGE_RECORD";
        for run in all.chunk_by_mut(|a, b| a.batch == b.batch && is_change(a) && is_change(b)) {
            run.sort_by_cached_key(|change| {
                let data = &change.json["data"];
                let topic = bindings.sort_key(&json!({"topicId": data["topicId"]}));
                (topic, data["partitionId"].as_i64())
            });
        }
        let (assignments, others) = all.into_iter().map(|it| it.json).partition(assigns);
        [others, assignments]
    }
}

/// Whether a record does nothing but assign directories to the replicas of a partition.
fn assigns(record: &Value) -> bool {
    let fields = record["data"].as_object();
    record["type"] == "PARTITION_CHANGE_RECORD"
        && fields.is_some_and(|fields| fields.len() == 3 && fields.contains_key("directories"))
}
