//! Committed batches as events: what each record changed, in the terms of [`super::diff`].
//!
//! The events depend only on the log, so every node and every restart produces the same ones. A
//! topic with its first partitions is one event. The changes of a metadata transaction have the
//! offset of its end.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use kraftd_core::disk::control;
use kraftd_core::image::replayer::{Admission, BadRecord, OnFault, Replayer, Visitor};
use kraftd_core::image::{Acl, Acls, ConfigMap, Image, configs};
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::audit::Audit;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::comparison::Comparison;
use kraftd_core::records::rescue::Rescue;
use kraftd_core::records::{Record, TopicRecord};
use kraftd_core::types::{Epoch, Offset, PartitionId, Timestamp};
use serde_json::{Value, json};

use super::change::Change;
use super::derive::{PendingChanges, topic_creation};
use super::diff::compare_images;
use crate::inspection::tree::{Provenance, iso_time};

/// The number of records whose partitions are preloaded together. So many fit into the processor's
/// cache.
const PRELOADED_RECORDS: usize = 128;

/// One committed change.
#[derive(Clone, Debug)]
pub struct Event {
    /// The offset of the record that completes the change. Several events can have the same offset.
    pub offset: Offset,
    pub time: Timestamp,
    pub change: Change,
    /// The request that caused it, if the log has an audit record.
    pub by: Option<Arc<Audit>>,
    /// The event adds the first ACL of a resource; see [`is_first_acl`].
    pub(in crate::inspection) adds_first_acl: bool,
    epoch: Epoch,
    /// The event's JSON line, which is rendered once for all subscribers.
    line: OnceLock<String>,
}

impl Event {
    pub(crate) const fn new(at: Provenance, change: Change) -> Self {
        Self {
            offset: at.offset,
            time: at.time,
            change,
            by: None,
            adds_first_acl: false,
            epoch: at.epoch,
            line: OnceLock::new(),
        }
    }

    /// Sets `adds_first_acl`. `acls` are those before or after the event.
    pub(super) fn note_first_acl(&mut self, acls: &Acls) {
        if let Change::Acl(_, acl) = &self.change
            && let Some(added) = &acl.after
        {
            self.adds_first_acl = is_first_acl(acls, added);
        }
    }

    /// The event as one line of JSON.
    pub fn line(&self) -> &str {
        self.line.get_or_init(|| {
            let time = iso_time(self.time);
            let at = json!({"offset": self.offset.0, "time": time, "epoch": self.epoch.0});
            let by = self.by.as_ref().map(|by| {
                json!({"principal": by.principal, "address": by.address, "request": by.request})
            });
            let parts = [at, self.change.json(), by.unwrap_or_default()].into_iter();
            let keys = parts.flat_map(|part| match part {
                Value::Object(keys) => keys,
                _ => serde_json::Map::new(),
            });
            Value::Object(keys.collect()).to_string()
        })
    }
}

/// An image that follows the log and reports its changes.
#[derive(Debug)]
pub struct Feed {
    replayer: Replayer,
    /// Records below this offset cause no events.
    pub from: Offset,
    show_secrets: bool,
}

/// A new topic whose records may continue in the batch.
struct NewTopic {
    record: TopicRecord,
    /// The configs that were stored under the topic's name before it existed.
    earlier_configs: Option<ConfigMap>,
    has_partitions: bool,
    last_offset: Offset,
}

impl NewTopic {
    /// Adds `record` if it continues the creation, and returns whether it does.
    fn add_if_part(&mut self, record: &Record, offset: Offset) -> bool {
        let TopicRecord { name, topic_id, .. } = &self.record;
        let continues = match record {
            Record::Partition(partition) => partition.topic_id == *topic_id,
            // The configs come before the partitions.
            Record::Config(config) if !self.has_partitions => {
                config.resource_type == configs::TOPIC && config.resource_name == *name
            }
            // A ClearElrRecord follows the `min.insync.replicas` config of a new topic.
            Record::ClearElr(clear) => clear.topic_name == *name,
            _ => false,
        };

        if continues {
            self.has_partitions |= matches!(record, Record::Partition(_));
            self.last_offset = offset;
        }
        continues
    }
}

impl Feed {
    /// Continues after `image`, which has the records below `end`.
    pub const fn new(image: Image, end: Offset, from: Offset, show_secrets: bool) -> Self {
        Self {
            replayer: Replayer::new(image, end, OnFault::Skip),
            from,
            show_secrets,
        }
    }

    /// The feed's image, including the changes of an open transaction.
    pub const fn image(&self) -> &Image {
        self.replayer.image()
    }

    /// End of the records in the image, exclusive.
    pub const fn end(&self) -> Offset {
        self.replayer.end()
    }

    /// Continues after another image, without events.
    pub fn adopt(&mut self, image: Image, end: Offset) {
        self.replayer = Replayer::new(image, end, OnFault::Skip);
    }

    /// The offset from which events are still to come.
    pub fn position(&self) -> Offset {
        self.end().max(self.from)
    }

    /// Applies the next batch and adds its events.
    pub fn apply(&mut self, batch: &Batch, events: &mut Vec<Event>) {
        self.apply_of(None, batch, events);
    }

    /// Applies the next batch and adds its events. With a `topic`, it skips the records that the
    /// history of that topic does not need; see [`is_needed`].
    pub(in crate::inspection) fn apply_of(
        &mut self,
        topic: Option<&str>,
        batch: &Batch,
        events: &mut Vec<Event>,
    ) {
        events.extend(self.apply_with(topic, batch, None, &mut ()));
    }

    /// Applies the next batch, and also passes each record to `visitor`. Returns the events.
    ///
    /// `goal` is a later image that only [routine](is_routine) batches lead to, including this one.
    /// A change of a partition whose result is in `goal` is not replayed, because that would copy
    /// memory that the two images share. So the caller must [adopt](Self::adopt) `goal` once the
    /// feed has reached it.
    pub fn apply_beside(
        &mut self,
        batch: &Batch,
        goal: Option<&Image>,
        visitor: &mut impl Visitor,
    ) -> Vec<Event> {
        self.apply_with(None, batch, goal, visitor)
    }

    fn apply_with(
        &mut self,
        topic: Option<&str>,
        batch: &Batch,
        goal: Option<&Image>,
        visitor: &mut impl Visitor,
    ) -> Vec<Event> {
        let mut collector = EventCollector {
            batch,
            topic,
            goal,
            visitor,
            from: self.from,
            show_secrets: self.show_secrets,
            new_topic: None,
            pending: None,
            audits: BTreeMap::new(),
            rescues: BTreeMap::new(),
            comparisons: BTreeMap::new(),
            events: Vec::new(),
        };

        let mut records = batch.metadata_records();
        let mut chunk = Vec::new();
        while !batch.is_control() {
            chunk.extend(records.by_ref().take(PRELOADED_RECORDS));
            if chunk.is_empty() {
                break;
            }

            let decoded = chunk.iter().filter_map(|(_, read)| read.as_ref().ok());
            for image in goal.into_iter().chain([self.image()]) {
                image.preload_partitions(decoded.clone());
            }
            for (offset, read) in chunk.drain(..) {
                let record = read.as_ref().map(|versioned| &versioned.record);
                // A bad record becomes an event.
                let _ = self.replayer.visit(record, offset, &mut collector);
            }
        }
        self.replayer
            .advance(batch.end_offset(), batch.max_timestamp());
        collector.finish(self.image())
    }

    /// Continues with the image of a snapshot, because the log before it is missing. Adds an event
    /// for the gap. With `compares`, also adds the differences between the images before and after
    /// the gap, if the feed has the earlier one.
    pub fn jump(&mut self, image: Image, at: Provenance, compares: bool, events: &mut Vec<Event>) {
        let first = self.position();
        let last = at.offset;
        if first <= last {
            let is_known = compares && self.end() == first;
            events.push(Event::new(at, Change::Gap(first, last, is_known)));
            if is_known {
                let add = |difference| events.push(Event::new(at, difference));
                compare_images(self.image(), &image, self.show_secrets, add);
            }
        }

        self.adopt(image, last.next());
    }
}

/// Collects the events of one batch during its replay.
struct EventCollector<'a, V> {
    batch: &'a Batch,
    topic: Option<&'a str>,
    goal: Option<&'a Image>,
    visitor: &'a mut V,
    from: Offset,
    show_secrets: bool,
    new_topic: Option<NewTopic>,
    /// The changes of the record that is being replayed.
    pending: Option<PendingChanges>,
    audits: BTreeMap<Offset, Arc<Audit>>,
    /// The batch's elections of a more complete replica than Kafka would elect, by their offset.
    rescues: BTreeMap<Offset, Rescue>,
    comparisons: BTreeMap<Offset, Comparison>,
    events: Vec<Event>,
}

impl<V: Visitor> Visitor for EventCollector<'_, V> {
    fn before(&mut self, image: &Image, record: &Record, offset: Offset) -> Admission {
        self.visitor.before(image, record, offset);
        self.pending = None;

        if let Some(audit) = Audit::of(record) {
            self.end_creation(image);
            self.audits.insert(offset, Arc::new(audit));
        }
        self.rescues
            .extend(Rescue::of(record).map(|rescue| (offset.next(), rescue)));
        self.comparisons
            .extend(Comparison::of(record).map(|ended| (offset.next(), ended)));
        if !is_needed(self.topic, image, record) {
            return Admission::Ignore;
        }

        let is_in_transaction = image.open_transaction().is_some() && !record.is_transaction_mark();
        if is_in_transaction || self.batch.end_offset() <= self.from {
            return Admission::Replay;
        }
        if let Some(new_topic) = &mut self.new_topic
            && new_topic.add_if_part(record, offset)
        {
            return Admission::Replay;
        }

        self.end_creation(image);
        self.pending = Some(PendingChanges::of(image, record, self.show_secrets));
        if let Some(goal) = self.goal
            && has_result_of(goal, record, image)
        {
            self.after(goal, record, offset);
            return Admission::Ignore;
        }
        Admission::Replay
    }

    fn after(&mut self, image: &Image, record: &Record, offset: Offset) {
        self.visitor.after(image, record, offset);
        let Some(pending) = self.pending.take() else {
            return;
        };

        pending.finish(image, self.show_secrets, |change| {
            self.add(image, offset, change)
        });
        if let Record::Topic(topic) = record {
            self.new_topic = Some(NewTopic {
                record: topic.clone(),
                earlier_configs: image.topic_config(&topic.name).cloned(),
                has_partitions: false,
                last_offset: offset,
            });
        }
    }

    fn skip(&mut self, bad: &BadRecord) -> String {
        let reason = bad.message_without_offset();
        let event = Event::new(
            self.provenance_at(bad.offset),
            Change::Unknown(reason.clone()),
        );
        self.events.push(event);
        reason
    }
}

impl<V> EventCollector<'_, V> {
    fn provenance_at(&self, offset: Offset) -> Provenance {
        Provenance {
            offset,
            epoch: self.batch.epoch(),
            time: self.batch.max_timestamp(),
            committed: None,
        }
    }

    fn add(&mut self, image: &Image, offset: Offset, change: Change) {
        let mut event = Event::new(self.provenance_at(offset), change);
        event.note_first_acl(image.acls());
        self.events.push(event);
    }

    /// Adds the events of the new topic, if there is one. `image` has all its records.
    fn end_creation(&mut self, image: &Image) {
        if let Some(new) = self.new_topic.take()
            && let Some(topic) = image.topic_by_id(new.record.topic_id)
        {
            for change in topic_creation(topic, new.earlier_configs.as_ref(), self.show_secrets) {
                self.add(image, new.last_offset, change);
            }
        }
    }

    /// Returns the batch's events by offset, each with the audit record of its request. `image`
    /// must include the whole batch.
    fn finish(mut self, image: &Image) -> Vec<Event> {
        if self.batch.is_control() {
            for (offset, record) in control::fetched(self.batch).unwrap_or_default() {
                self.events
                    .push(control_event(self.provenance_at(offset), record));
            }
        }
        self.end_creation(image);
        self.events.retain(|event| event.offset >= self.from);
        self.events.sort_by_key(|event| event.offset);

        let request_of = |offset: Offset| {
            let (audit_offset, audit) = self.audits.range(..offset).next_back()?;
            (offset.0 - audit_offset.0 <= i64::from(audit.records)).then(|| Arc::clone(audit))
        };
        for event in &mut self.events {
            event.by = request_of(event.offset);
            if let Change::Partition(change) = &mut event.change
                && let Some(rescue) = self.rescues.remove(&event.offset)
                && let Some(after) = &change.values.after
                && rescue.announces(change.topic_id, change.index.0, after.leader)
            {
                change.is_unclean &= rescue.is_unclean;
                change.rescue = Some(Box::new(rescue));
            }
            if let Change::Partition(change) = &mut event.change
                && let Some(ended) = self.comparisons.remove(&event.offset)
                && let Some(after) = &change.values.after
                && ended.announces(change.topic_id, change.index.0, after.leader)
            {
                change.comparison = Some(Box::new(ended));
            }
        }
        self.events
    }
}

/// Whether each record of the batch reads at most the one partition that it changes, and changes no
/// config. A rolling restart writes only such batches.
pub fn is_routine(batch: &Batch) -> bool {
    /// The API keys of RegisterBroker, PartitionChange, FenceBroker, UnfenceBroker, ProducerIds,
    /// BrokerRegistrationChange and NoOp.
    const ROUTINE_RECORD_TYPES: [u8; 7] = [0, 5, 7, 8, 15, 17, 20];

    let mut is_routine = true;
    if !batch.is_control() {
        // The frame version and each known API key take one byte.
        batch.records().visit_values(|_, value| {
            is_routine &= value
                .get(1)
                .is_some_and(|key| ROUTINE_RECORD_TYPES.contains(key));
        });
    }
    is_routine
}

/// Whether `goal` has the state that `record` gives to a partition of `image`.
fn has_result_of(goal: &Image, record: &Record, image: &Image) -> bool {
    const RECOVERY_UNCHANGED: i8 = -1;

    let Record::PartitionChange(change) = record else {
        return false;
    };
    // A record that sets one of these fields may be invalid, which only its replay would show.
    if change.replicas.is_some()
        || change.directories.is_some()
        || change.leader_recovery_state != RECOVERY_UNCHANGED
    {
        return false;
    }

    // Each change increments the partition epoch, so no other change lies between the two states.
    let epoch_in = |image: &Image| {
        let found = image.partition(change.topic_id, PartitionId(change.partition_id))?;
        Some(found.state.partition_epoch())
    };
    epoch_in(image).is_some_and(|epoch| epoch_in(goal) == Some(epoch.wrapping_add(1)))
}

/// Whether no other ACL matches all resources of `added`. `acls` may contain `added` or not.
///
/// With `allow.everyone.if.no.acl.found=true`, which DescribeConfigs does not show, everyone had
/// access to a resource until its first ACL.
pub(super) fn is_first_acl(acls: &Acls, added: &Acl) -> bool {
    let mut matching = acls.matching(added.resource_type, &added.resource_name);
    !matching.any(|other| other != added && other.covers(added))
}

/// Whether a record can cause an event; with `topic`, one of that topic or of a broker. The image
/// must have only such records.
pub(in crate::inspection) fn is_needed(
    topic: Option<&str>,
    image: &Image,
    record: &Record,
) -> bool {
    let Some(name) = topic else {
        return !matches!(record, Record::NoOp(_));
    };

    let is_known = |id| image.topic_by_id(id).is_some();
    match record {
        Record::Topic(topic) => topic.name == name,
        Record::Partition(partition) => is_known(partition.topic_id),
        Record::PartitionChange(change) => is_known(change.topic_id),
        Record::RemoveTopic(removal) => is_known(removal.topic_id),
        Record::Config(config) => {
            config.resource_type == configs::TOPIC && config.resource_name == name
        }
        Record::ClearElr(clear) => clear.topic_name.is_empty() || clear.topic_name == name,
        Record::NoOp(_) | Record::ClientQuota(_) | Record::UserScramCredential(_) => false,
        Record::RemoveUserScramCredential(_) | Record::ProducerIds(_) => false,
        _ => true,
    }
}

fn control_event(at: Provenance, record: ControlRecord) -> Event {
    let change = match record {
        ControlRecord::LeaderChange { leader, .. } => Change::Leader(leader, at.epoch),
        ControlRecord::KraftVersion(level) => Change::KraftVersion(level),
        ControlRecord::Voters(voters) => Change::Voters(voters),
    };
    Event::new(at, change)
}

#[cfg(test)]
mod tests {
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::records::{
        AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord,
        PartitionChangeRecord, PartitionRecord, RemoveTopicRecord,
    };
    use kraftd_core::types::Uuid;

    use super::*;

    const ID: Uuid = Uuid::from_u128(77);

    fn topic() -> Record {
        TopicRecord {
            name: "t".into(),
            topic_id: ID,
            ..Default::default()
        }
        .into()
    }

    fn partition(partition_id: i32) -> Record {
        PartitionRecord {
            partition_id,
            topic_id: ID,
            replicas: vec![1, 2],
            isr: vec![1, 2],
            leader: 1,
            ..Default::default()
        }
        .into()
    }

    fn elect(partition_id: i32, leader: i32) -> Record {
        PartitionChangeRecord {
            partition_id,
            topic_id: ID,
            leader,
            ..Default::default()
        }
        .into()
    }

    fn feed(from: i64) -> Feed {
        Feed::new(Image::empty(), Offset::ZERO, Offset(from), false)
    }

    fn batch(records: &[Record]) -> Batch {
        let mut builder = BatchBuilder::data(Offset::ZERO, Epoch(1), Timestamp(1));
        for record in records {
            builder.push(None, Some(&record.clone().at(0).encode().unwrap()));
        }
        builder.build()
    }

    /// Offset and path below `topics/byName/` of the events of one batch.
    fn events(from: i64, records: &[Record]) -> Vec<String> {
        let mut events = Vec::new();
        feed(from).apply(&batch(records), &mut events);
        let path = |it: &Event| it.change.path().replace("topics/byName/", "");
        let texts = events
            .iter()
            .map(|it| format!("{} {}", it.offset, path(it)));
        texts.collect()
    }

    #[test]
    fn changes_that_cancel_out_in_a_batch_are_all_reported() {
        let remove = RemoveTopicRecord {
            topic_id: ID,
            ..Default::default()
        };
        let records = [
            topic(),
            partition(0),
            partition(1),
            elect(1, 2),
            elect(0, 2),
            elect(1, 1),
            remove.into(),
        ];
        let all = ["2 t", "3 t/1", "4 t/0", "5 t/1", "6 t"];
        assert_eq!(events(0, &records), all);
        assert_eq!(events(1, &records), all);
        assert_eq!(events(4, &records), all[2..]);
    }

    #[test]
    fn new_topic_with_its_own_minimum_isr_is_one_event() {
        let clear = kraftd_core::records::ClearElrRecord {
            topic_name: "t".into(),
            ..Default::default()
        };
        assert_eq!(events(0, &[topic(), clear.into(), partition(0)]), ["2 t"]);
    }

    #[test]
    fn transaction_is_reported_at_its_end_unless_aborted() {
        let ending = |end| {
            events(
                0,
                &[
                    BeginTransactionRecord::default().into(),
                    topic(),
                    partition(0),
                    end,
                ],
            )
        };
        assert_eq!(ending(EndTransactionRecord::default().into()), ["3 t"]);
        assert!(ending(AbortTransactionRecord::default().into()).is_empty());
    }
}
