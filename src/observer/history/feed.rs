//! Committed batches as events: what each record changed, in the terms of [`super::diff`].
//!
//! The events depend only on the log, so every node and every restart produces the same ones. A
//! topic with its first partitions is one event. The changes of a metadata transaction have the
//! offset of its end.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use kraftd_core::disk::control;
use kraftd_core::image::replayer::{Admission, BadRecord, OnFault, Replayer, Visitor};
use kraftd_core::image::{Acl, Acls, Image, configs};
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::audit::Audit;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::comparison::Comparison;
use kraftd_core::records::rescue::Rescue;
use kraftd_core::records::{PartitionChangeRecord, Record};
use kraftd_core::types::{Epoch, Offset, PartitionId, Timestamp, Uuid};
use serde_json::{Value, json};

use super::change::Change;
use super::diff::Changes;
use super::effects::{CountedChange, EarlierState};
use super::excerpt::excerpt;
use super::filter::is_bookkeeping;
use super::surplus::Surplus;
use crate::observer::tree::{Provenance, iso_time};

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
        match &self.topic {
            // The configuration comes before the partitions.
            Some(_) if matches!(record, Record::Config(_)) && !self.partitions.is_empty() => false,
            Some(topic) => is_of_creation(topic, record),
            None => {
                !self.partitions.is_empty()
                    && partition.is_some_and(|key| !self.partitions.contains_key(key))
            }
        }
    }
}

/// Whether `record` continues the creation of the topic with this id and name.
fn is_of_creation((id, name): &(Uuid, String), record: &Record) -> bool {
    match record {
        Record::Partition(partition) => partition.topic_id == *id,
        Record::Config(config) => {
            config.resource_type == configs::TOPIC && config.resource_name == *name
        }
        // A ClearElrRecord follows the `min.insync.replicas` config of a new topic.
        Record::ClearElr(clear) => clear.topic_name == *name,
        _ => false,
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
    pub(in crate::observer) fn apply_of(
        &mut self,
        topic: Option<&str>,
        batch: &Batch,
        events: &mut Vec<Event>,
    ) {
        let (all, _) = self.apply_with(topic, batch, &mut Surplus::default(), &mut ());
        events.extend(all);
    }

    /// Applies the next batch, and also passes each record to `visitor`. The records that `surplus`
    /// selects get no event. Returns the events, and the partition changes that were only counted.
    pub fn apply_beside(
        &mut self,
        batch: &Batch,
        surplus: &mut Surplus,
        visitor: &mut impl Visitor,
    ) -> (Vec<Event>, Vec<CountedChange>) {
        self.apply_with(None, batch, surplus, visitor)
    }

    fn apply_with(
        &mut self,
        topic: Option<&str>,
        batch: &Batch,
        surplus: &mut Surplus,
        visitor: &mut impl Visitor,
    ) -> (Vec<Event>, Vec<CountedChange>) {
        let mut collector = Collector {
            batch,
            topic,
            surplus,
            visitor,
            from: self.from,
            show_secrets: self.show_secrets,
            group: None,
            surplus_topic: None,
            earlier_state: None,
            audits: BTreeMap::new(),
            rescues: BTreeMap::new(),
            comparisons: BTreeMap::new(),
            events: Vec::new(),
            counted: Vec::new(),
        };

        let mut records = batch.metadata_records();
        let mut chunk = Vec::new();
        while !batch.is_control() {
            chunk.extend(records.by_ref().take(PRELOADED_RECORDS));
            if chunk.is_empty() {
                break;
            }

            let decoded = chunk.iter().filter_map(|(_, read)| read.as_ref().ok());
            self.image().preload_partitions(decoded);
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
                compare((self.image(), &image), &image, self.show_secrets, add);
            }
        }

        self.adopt(image, last.next());
    }
}

/// Collects the events of one batch during its replay.
struct Collector<'a, V> {
    batch: &'a Batch,
    topic: Option<&'a str>,
    surplus: &'a mut Surplus,
    visitor: &'a mut V,
    from: Offset,
    show_secrets: bool,
    group: Option<Group>,
    /// The last topic whose creation gets no event.
    surplus_topic: Option<(Uuid, String)>,
    /// The partition before the current record, if its change is only counted.
    earlier_state: Option<EarlierState>,
    audits: BTreeMap<Offset, Arc<Audit>>,
    /// The batch's elections of a more complete replica than Kafka would elect, by their offset.
    rescues: BTreeMap<Offset, Rescue>,
    comparisons: BTreeMap<Offset, Comparison>,
    events: Vec<Event>,
    counted: Vec<CountedChange>,
}

impl<V: Visitor> Visitor for Collector<'_, V> {
    fn before(&mut self, image: &Image, record: &Record, offset: Offset) -> Admission {
        self.visitor.before(image, record, offset);
        let is_surplus = self.surplus.take(record);
        self.earlier_state = None;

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

        let is_in_transaction = image.open_transaction().is_some() && !record.is_transaction_mark();
        if is_in_transaction || self.batch.end_offset() <= self.from {
            return Admission::Replay;
        }
        if self.leave_out(image, record, offset, is_surplus) {
            self.close_group(image);
        } else {
            self.add_to_group(image, record, self.at(offset));
        }
        Admission::Replay
    }

    fn after(&mut self, image: &Image, record: &Record, offset: Offset) {
        self.visitor.after(image, record, offset);

        if let (Some(earlier), Record::PartitionChange(change)) = (&self.earlier_state, record)
            && let Some(now) = image.partition(change.topic_id, PartitionId(change.partition_id))
        {
            let time = self.batch.max_timestamp();
            self.counted.extend(earlier.change_to(now, offset, time));
        }
        if let Some(excerpt) = self.group.as_mut().and_then(|group| group.after.as_mut())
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

impl<V> Collector<'_, V> {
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

    /// Returns whether the record gets no event. If so, notes its position in `surplus`.
    fn leave_out(
        &mut self,
        image: &Image,
        record: &Record,
        offset: Offset,
        is_surplus: bool,
    ) -> bool {
        // A new topic gets its event with all its records, or not at all.
        let continues = |topic: &Option<_>| topic.iter().any(|new| is_of_creation(new, record));
        let is_of_surplus_topic = continues(&self.surplus_topic);
        let is_of_shown_topic = self.group.iter().any(|group| continues(&group.topic));
        if !is_of_surplus_topic && (!is_surplus || is_of_shown_topic) {
            return false;
        }

        match record {
            Record::PartitionChange(change) => {
                self.earlier_state = self.state_before_plain(image, change, offset);
                if self.earlier_state.is_none() {
                    return false;
                }
                self.surplus.last_partition_change = Some(offset);
                return true;
            }
            // The epoch bump after a loss writes each partition again. No line counts that.
            Record::Partition(partition) if partition.partition_epoch > 0 => {
                self.surplus.last_partition_change = Some(offset);
                return true;
            }
            // A line counts the added partitions, and the throttles of a reassignment.
            Record::Partition(_) if !is_of_surplus_topic => return false,
            Record::Config(config) if !is_of_surplus_topic && is_bookkeeping(&config.name) => {
                return false;
            }
            Record::Topic(topic) => self.surplus_topic = Some((topic.topic_id, topic.name.clone())),
            _ => {}
        }
        self.surplus.last_other_change = Some((offset, self.batch.max_timestamp()));
        true
    }

    /// The state of the partition before `change`, if it is enough to count that change. `None` for
    /// a reassignment, or an election that may lose messages: those need an event, because a line
    /// names their topics or partitions.
    fn state_before_plain(
        &self,
        image: &Image,
        change: &PartitionChangeRecord,
        offset: Offset,
    ) -> Option<EarlierState> {
        const RECOVERY_UNCHANGED: i8 = -1;

        let found = image.partition(change.topic_id, PartitionId(change.partition_id))?;
        let is_announced =
            self.rescues.contains_key(&offset) || self.comparisons.contains_key(&offset);
        let moves_replicas = change.replicas.is_some()
            || change.adding_replicas.is_some()
            || change.removing_replicas.is_some()
            || change.directories.is_some();
        let may_be_unclean =
            change.leader_recovery_state != RECOVERY_UNCHANGED || found.state.recovering();

        let is_plain = !is_announced && !moves_replicas && !may_be_unclean;
        is_plain.then(|| EarlierState::of(found.state))
    }

    /// The events and the counted changes in order, each with its request. `image` has the whole
    /// batch.
    fn finish(mut self, image: &Image) -> (Vec<Event>, Vec<CountedChange>) {
        if self.batch.is_control() {
            for (offset, record) in control::fetched(self.batch).unwrap_or_default() {
                self.events.push(control_event(self.at(offset), record));
            }
        }
        self.close_group(image);
        self.events.retain(|event| event.offset >= self.from);
        self.events.sort_by_key(|event| event.offset);

        let request_of = |offset: Offset| {
            let (audit_offset, audit) = self.audits.range(..offset).next_back()?;
            (offset.0 - audit_offset.0 <= i64::from(audit.records)).then(|| Arc::clone(audit))
        };
        for change in &mut self.counted {
            change.by = request_of(change.offset);
        }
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
        (self.events, self.counted)
    }

    /// Adds a record to the open group, or closes that and opens another.
    fn add_to_group(&mut self, image: &Image, record: &Record, at: Provenance) {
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
        if let Some(key) = partition {
            group.partitions.insert(key, at.offset);
        }
    }

    fn close_group(&mut self, image: &Image) {
        let Some(group) = self.group.take() else {
            return;
        };
        let images = (&group.before, group.after.as_ref().unwrap_or(image));
        let events = &mut self.events;
        compare(images, image, self.show_secrets, |difference| {
            let partition = difference.partition();
            let key = partition.map(|change| (change.topic_id, change.index.0));
            let own = key.and_then(|key| group.partitions.get(&key));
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
/// With `allow.everyone.if.no.acl.found=true`, which DescribeConfigs does not show, everyone had
/// access to a resource until its first ACL.
pub(super) fn is_first_acl(acls: &Acls, added: &Acl) -> bool {
    let mut matching = acls.matching(added.resource_type, &added.resource_name);
    !matching.any(|other| other != added && other.covers(added))
}

fn partition_of(image: &Image, record: &Record) -> Option<(Uuid, i32)> {
    let (topic, index) = match record {
        Record::Partition(partition) => (partition.topic_id, partition.partition_id),
        Record::PartitionChange(change) => (change.topic_id, change.partition_id),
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
        if let Change::Config(config) = &mut difference
            && config.resource.kind == configs::TOPIC
        {
            let topic = whole.topic_by_name(&config.resource.name);
            config.topic_id = topic.map(|topic| topic.id());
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
