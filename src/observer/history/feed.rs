//! Committed batches as events: what each record changed, in the terms of [`super::diff`].
//!
//! The events depend only on the log, so every node and every restart produces the same ones. A
//! topic with its first partitions is one event. The changes of a metadata transaction have the
//! offset of its end.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use kraftd_core::image::replayer::{Admission, BadRecord, OnFault, Replayer, Visitor};
use kraftd_core::image::{Acl, Acls, Image, QuotaEntity, configs, quota_record};
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::audit::Audit;
use kraftd_core::records::batch::{Batch, RawRecord};
use kraftd_core::records::comparison::Comparison;
use kraftd_core::records::rescue::Rescue;
use kraftd_core::records::{ConfigRecord, Record};
use kraftd_core::types::{Epoch, Offset, Timestamp, Uuid};
use serde_json::{Value, json};

use super::burst::Burst;
use super::change::Change;
use super::diff::Changes;
use crate::observer::tree::{Provenance, iso_time};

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
    pub(in crate::observer) adds_first_acl: bool,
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

    /// The event as one line of JSON.
    pub fn line(&self) -> &str {
        self.line.get_or_init(|| {
            let time = iso_time(self.time);
            let at = json!({"offset": self.offset.0, "time": time, "epoch": self.epoch.0});
            let by = self.by.as_ref().map(|it| {
                json!({"principal": it.principal, "address": it.address, "request": it.request})
            });
            let parts = [at, self.change.json(), by.unwrap_or_default()].into_iter();
            let keys = parts.flat_map(|it| match it {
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

/// Records of a batch whose changes are found with one comparison.
struct Group {
    before: Image,
    /// The excerpt with the group's records applied, if `before` is only an [`excerpt`].
    after: Option<Image>,
    /// The position of the group's last record.
    at: Provenance,
    /// The topic that the group creates.
    topic: Option<(Uuid, String)>,
    /// The offset of each changed partition.
    partitions: BTreeMap<(Uuid, i32), Offset>,
}

impl Group {
    fn accepts(&self, record: &Record, partition: Option<&(Uuid, i32)>) -> bool {
        match (&self.topic, record) {
            (Some((id, _)), Record::Partition(it)) => it.topic_id == *id,
            // The configuration comes before the partitions.
            (Some((_, name)), Record::Config(it)) => {
                it.resource_type == configs::TOPIC
                    && it.resource_name == *name
                    && self.partitions.is_empty()
            }
            // It follows a `min.insync.replicas` of the new topic.
            (Some((_, name)), Record::ClearElr(it)) => it.topic_name == *name,
            (Some(_), _) => false,
            (None, _) => {
                !self.partitions.is_empty()
                    && partition.is_some_and(|it| !self.partitions.contains_key(it))
            }
        }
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

    /// Applies the batches of a burst. `result` is the image after them, if the caller has that.
    pub fn apply_burst(
        &mut self,
        batches: &[Batch],
        mut burst: Burst,
        result: Option<&Image>,
        events: &mut Vec<Event>,
    ) {
        burst.shown.take_if(|_| result.is_none());
        for batch in batches.iter().filter(|batch| burst.needs_batch(batch)) {
            self.apply_with(None, Some(&burst), batch, events);
        }
        if let (Some(image), Some(last)) = (result, batches.last()) {
            self.adopt(image.clone(), last.end_offset());
        }
    }

    /// [`Self::apply`] with only the records that [`is_needed`] for `topic`.
    pub(in crate::observer) fn apply_of(
        &mut self,
        topic: Option<&str>,
        batch: &Batch,
        events: &mut Vec<Event>,
    ) {
        self.apply_with(topic, None, batch, events);
    }

    fn apply_with(
        &mut self,
        topic: Option<&str>,
        burst: Option<&Burst>,
        batch: &Batch,
        events: &mut Vec<Event>,
    ) {
        let mut collector = Collector {
            batch,
            topic,
            burst,
            from: self.from,
            show_secrets: self.show_secrets,
            group: None,
            audits: BTreeMap::new(),
            rescues: BTreeMap::new(),
            comparisons: BTreeMap::new(),
            events: Vec::new(),
        };
        // A bad record becomes an event.
        let _ = self.replayer.replay_batch(batch, &mut collector);
        events.extend(collector.finish(self.image()));
    }

    /// Continues with the image of a snapshot, because the log before it is missing. Reports the
    /// gap, and with `compares` its net changes, if the image before it is known.
    pub fn jump(&mut self, image: Image, at: Provenance, compares: bool, events: &mut Vec<Event>) {
        let first = self.position();
        let last = at.offset;
        if first <= last {
            let is_known = compares && self.end() == first;
            events.push(Event::new(at, Change::Gap(first, last, is_known)));
            if is_known {
                compare(
                    (self.image(), &image),
                    &image,
                    self.show_secrets,
                    |difference| events.push(Event::new(at, difference)),
                );
            }
        }

        self.adopt(image, last.next());
    }
}

/// Collects the events of one batch during its replay.
struct Collector<'a> {
    batch: &'a Batch,
    topic: Option<&'a str>,
    burst: Option<&'a Burst>,
    from: Offset,
    show_secrets: bool,
    group: Option<Group>,
    audits: BTreeMap<Offset, Arc<Audit>>,
    /// The rescues in the batch, by the offset of their elections.
    rescues: BTreeMap<Offset, Rescue>,
    comparisons: BTreeMap<Offset, Comparison>,
    events: Vec<Event>,
}

impl Visitor for Collector<'_> {
    fn wants(&self, raw: &RawRecord) -> bool {
        self.burst.is_none_or(|it| it.needs_replay(raw))
    }

    fn before(&mut self, image: &Image, record: &Record, offset: Offset) -> Admission {
        if let Some(audit) = Audit::of(record) {
            self.close_group(image);
            self.audits.insert(offset, Arc::new(audit));
        }
        self.rescues
            .extend(Rescue::of(record).map(|rescue| (offset.next(), rescue)));
        self.comparisons
            .extend(Comparison::of(record).map(|ended| (offset.next(), ended)));
        if !is_needed(self.topic, image, record) {
            return Admission::Ignore;
        }
        if self.burst.is_some_and(|it| it.hides(record, offset)) {
            self.close_group(image);
        } else if self.batch.end_offset() > self.from {
            self.add_to_group(image, record, self.at(offset));
        }
        Admission::Replay
    }

    fn after(&mut self, _: &Image, record: &Record, offset: Offset) {
        if let Some(excerpt) = self.group.as_mut().and_then(|it| it.after.as_mut())
            && let Err(fault) = excerpt.replay(record, offset)
        {
            self.add_unknown(offset, format!("{}: {fault}", record.name()));
        }
    }

    fn skip(&mut self, bad: &BadRecord) -> String {
        let reason = bad.message_without_offset();
        self.add_unknown(bad.offset, reason.clone());
        reason
    }
}

impl Collector<'_> {
    fn at(&self, offset: Offset) -> Provenance {
        Provenance {
            offset,
            epoch: self.batch.epoch(),
            time: self.batch.max_timestamp(),
            committed: None,
        }
    }

    fn add_unknown(&mut self, offset: Offset, reason: String) {
        let event = Event::new(self.at(offset), Change::Unknown(reason));
        self.events.push(event);
    }

    /// The events in order, each with its request. `image` has the whole batch.
    fn finish(mut self, image: &Image) -> Vec<Event> {
        if self.batch.is_control() {
            for (offset, record) in
                kraftd_core::disk::control::fetched(self.batch).unwrap_or_default()
            {
                self.events.push(control(self.at(offset), record));
            }
        }
        self.close_group(image);
        self.events.retain(|event| event.offset >= self.from);
        self.events.sort_by_key(|event| event.offset);
        for event in &mut self.events {
            if let Some((offset, audit)) = self.audits.range(..event.offset).next_back()
                && event.offset.0 - offset.0 <= i64::from(audit.records)
            {
                event.by = Some(Arc::clone(audit));
            }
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

    /// Adds a record to the open group, or closes that and opens another.
    fn add_to_group(&mut self, image: &Image, record: &Record, at: Provenance) {
        if image.open_transaction().is_some() && !record.is_transaction_mark() {
            return;
        }
        let partition = partition_of(image, record);
        if let Some(group) = &self.group
            && !group.accepts(record, partition.as_ref())
        {
            self.close_group(image);
        }
        let group = self.group.get_or_insert_with(|| {
            let after = excerpt(image, record);
            Group {
                before: after.as_ref().unwrap_or(image).clone(),
                after,
                at,
                topic: match record {
                    Record::Topic(topic) => Some((topic.topic_id, topic.name.clone())),
                    _ => None,
                },
                partitions: BTreeMap::new(),
            }
        });
        group.at = at;
        group.partitions.extend(partition.map(|it| (it, at.offset)));
    }

    fn close_group(&mut self, image: &Image) {
        let Some(group) = self.group.take() else {
            return;
        };
        let images = (&group.before, group.after.as_ref().unwrap_or(image));
        let events = &mut self.events;
        compare(images, image, self.show_secrets, |difference| {
            let own = difference.partition();
            let own = own.and_then(|it| group.partitions.get(&(it.topic_id, it.index.0)));
            let offset = own.copied().unwrap_or(group.at.offset);

            let mut event = Event::new(Provenance { offset, ..group.at }, difference);
            if let Change::Acl(_, acl) = &event.change
                && let Some(added) = &acl.after
            {
                event.adds_first_acl = is_first_acl(image.acls(), added);
            }
            events.push(event);
        });
    }
}

/// Whether no other ACL matches all resources of `added`. `acls` may contain `added` or not.
///
/// With `allow.everyone.if.no.acl.found=true`, which Kafka hides, everyone had access until then.
pub(super) fn is_first_acl(acls: &Acls, added: &Acl) -> bool {
    let mut matching = acls.matching(added.resource_type, &added.resource_name);
    !matching.any(|other| other != added && other.covers(added))
}

fn partition_of(image: &Image, record: &Record) -> Option<(Uuid, i32)> {
    let (topic, index) = match record {
        Record::Partition(it) => (it.topic_id, it.partition_id),
        Record::PartitionChange(it) => (it.topic_id, it.partition_id),
        _ => return None,
    };
    image.topic_by_id(topic).map(|_| (topic, index))
}

/// Finds the changes between two images. `after` is `whole`, or an excerpt of that.
fn compare(
    (before, after): (&Image, &Image),
    whole: &Image,
    show_secrets: bool,
    mut sink: impl FnMut(Change),
) {
    let changes = Changes {
        before: (before, Provenance::NONE),
        after: (after, Provenance::NONE),
        show_secrets,
    };
    let compared = changes.each(&mut |mut difference| {
        // An excerpt lacks the topic.
        if let Change::Config(it) = &mut difference
            && it.resource.kind == configs::TOPIC
        {
            it.topic_id = whole.topic_by_name(&it.resource.name).map(|it| it.id());
        }
        sink(difference);
        Ok(())
    });
    compared.expect("the sink does not fail");
}

/// Whether a record can cause an event; with `topic`, one of that topic or of a broker. The image
/// must have only such records.
pub(in crate::observer) fn is_needed(topic: Option<&str>, image: &Image, record: &Record) -> bool {
    let Some(name) = topic else {
        return !matches!(record, Record::NoOp(_));
    };
    let is_known = |id| image.topic_by_id(id).is_some();
    match record {
        Record::Topic(it) => it.name == name,
        Record::Partition(it) => is_known(it.topic_id),
        Record::PartitionChange(it) => is_known(it.topic_id),
        Record::RemoveTopic(it) => is_known(it.topic_id),
        Record::Config(it) => it.resource_type == configs::TOPIC && it.resource_name == name,
        Record::ClearElr(it) => it.topic_name.is_empty() || it.topic_name == name,
        Record::NoOp(_) | Record::ClientQuota(_) | Record::UserScramCredential(_) => false,
        Record::RemoveUserScramCredential(_) | Record::ProducerIds(_) => false,
        _ => true,
    }
}

/// An image with only the entry that `record` changes. A comparison of whole images takes longer
/// the more topics, configurations, ACLs or quotas they have.
fn excerpt(image: &Image, record: &Record) -> Option<Image> {
    let acl = |id| Some(image.acls().by_id().get(&id)?.record(id).into());
    let known: Option<Record> = match record {
        Record::Topic(it) if image.topic_by_name(&it.name).is_none() => {
            return image.topic_config(&it.name).is_none().then(Image::empty);
        }
        Record::Config(it) => {
            let kind = it.resource_type;
            let name = it.resource_name.clone();
            let map = image.config(&configs::ConfigResource { kind, name });
            let value = map.and_then(|map| map.get(&it.name)).map(str::to_owned);
            Some(
                ConfigRecord {
                    value,
                    ..it.clone()
                }
                .into(),
            )
        }
        Record::AccessControlEntry(it) => acl(it.id),
        Record::RemoveAccessControlEntry(it) => acl(it.id),
        Record::ClientQuota(it) => {
            let parts = it.entity.iter();
            let parts = parts.map(|it| (it.entity_type.clone(), it.entity_name.clone()));
            let entity: QuotaEntity = parts.collect();
            let value = image.quotas().get(&entity).and_then(|all| all.get(&it.key));
            value.map(|value| quota_record(&entity, &it.key, Some(*value)).into())
        }
        _ => return None,
    };

    let mut excerpt = Image::empty();
    if let Some(record) = known {
        excerpt.replay(&record, Offset::ZERO).ok()?;
    }
    Some(excerpt)
}

fn control(at: Provenance, record: ControlRecord) -> Event {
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
        PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
    };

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
    fn burst_has_the_same_events_except_its_older_changes_of_partitions() {
        let mut gap = partition(2);
        if let Record::Partition(it) = &mut gap {
            (it.leader_epoch, it.partition_epoch) = (50_000, 50_000);
        }
        let (topic_id, replicas) = (ID, Some(vec![2, 1]));
        let moved = PartitionChangeRecord {
            topic_id,
            partition_id: 3,
            replicas,
            ..Default::default()
        };
        let remove = RemoveTopicRecord {
            topic_id,
            ..Default::default()
        };
        let mut start = Vec::from_iter([topic()].into_iter().chain((0..4).map(partition)));
        start.extend((0..21).map(|it| elect(it % 3, 1 + it % 2)));
        start.extend([moved.into(), elect(0, -1), gap]);
        for end in [None, Some(remove.into())] {
            let batches = [batch(&Vec::from_iter(start.iter().cloned().chain(end)))];
            let (mut whole, mut all) = (feed(0), Vec::new());
            whole.apply(&batches[0], &mut all);
            all.retain(|it| it.change.partition().is_none() || it.offset.0 > 26);
            for result in [None, Some(whole.image())] {
                let (mut fast, mut events) = (feed(0), Vec::new());
                let burst = Burst::find(&batches, 20, 2).unwrap();
                assert_eq!(burst.last, Offset(26));
                fast.apply_burst(&batches, burst, result, &mut events);
                let changes = |all: &[Event]| {
                    Vec::from_iter(
                        all.iter()
                            .map(|it| format!("{:?}", (it.offset, &it.change))),
                    )
                };
                assert_eq!(changes(&events), changes(&all));
                assert_eq!(fast.image(), whole.image());
            }
        }
        assert!(Burst::find(&[batch(&start[..25])], 20, 2).is_none());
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
