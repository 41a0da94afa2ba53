//! Finds the changes that can break clients during the replay of a command.
//!
//! Unlike the [`Feed`](super::feed::Feed), the scanner derives the changes of only a few types of
//! record. So changes of partitions cost nothing, and cannot displace other changes.

use std::sync::Arc;

use kraftd_core::image::{Image, configs};
use kraftd_core::records::Record;
use kraftd_core::types::{Offset, Timestamp, Uuid};
use kraftd_storage::reader::{Replay, ReplayedRecord};

use super::change::{Change, ConfigChange, Definition, Pair};
use super::client_events::{ACL_DENY, ChangeLog, LARGE_TOPIC_PARTITIONS, WINDOW_MS};
use super::derive::changes_of;
use super::feed::{Event, is_first_acl};
use super::filter::is_bookkeeping;
use crate::inspection::tree::Provenance;

/// Once the scanner has found this many changes, it ignores all records except the last
/// `CHANGES_MAX` of the log. That bounds its time and memory, and still finds the newest changes.
pub(in crate::inspection) const CHANGES_MAX: usize = 5_000;
/// The number of characters that the scanner keeps of a config value, which is more than a summary
/// shows.
const VALUE_CHARS_MAX: usize = 200;

/// Finds the changes that can break clients. It sees each record before the image applies it.
#[derive(Debug)]
pub(in crate::inspection) struct ChangeScanner {
    /// The records below this offset are those of the snapshot.
    log_start: Offset,
    window_start: Timestamp,
    /// The offset of the first of the log's last [`CHANGES_MAX`] records.
    tail_start: Offset,
    log: ChangeLog,
    /// The changes of the open metadata transaction.
    uncommitted: Vec<Event>,
    creation: Option<TopicCreation>,
}

/// A new topic whose records may continue. The replay shows the scanner only some of its
/// partitions, so their number is read from the image afterwards.
#[derive(Debug)]
struct TopicCreation {
    topic_id: Uuid,
    /// The position of the last record before the topic's partitions.
    position: Provenance,
}

impl TopicCreation {
    /// Includes the record in the topic's creation if it is one of the topic's initial configs or
    /// partitions. Returns whether it is.
    fn add_if_part(&mut self, image: &Image, step: &ReplayedRecord) -> bool {
        let name = match &step.record.record {
            _ if step.time != self.position.time => return false,
            Record::Partition(partition) => return partition.topic_id == self.topic_id,
            Record::Config(config) if config.resource_type == configs::TOPIC => {
                &config.resource_name
            }
            Record::ClearElr(clear) => &clear.topic_name,
            _ => return false,
        };

        // The configs of a new topic precede its partitions.
        let is_own = image
            .topic_by_name(name)
            .is_some_and(|topic| topic.id() == self.topic_id && topic.partition_count() == 0);
        if is_own {
            self.position.offset = step.offset;
        }
        is_own
    }

    /// The event of the topic's creation, or `None` unless the topic is large. As in the history,
    /// the event has the last partition's offset.
    fn into_event(self, image: &Image) -> Option<Event> {
        let topic = image.topic_by_id(self.topic_id)?;
        if topic.partition_count() < LARGE_TOPIC_PARTITIONS {
            return None;
        }

        let position = Provenance {
            offset: Offset(self.position.offset.0 + topic.partition_count() as i64),
            ..self.position
        };
        let values = Pair::new(None, Some(Definition::of(topic)));
        let change = Change::Topic(topic.name().to_owned(), Box::new(values));
        Some(Event::new(position, change))
    }
}

const fn position_of(step: &ReplayedRecord) -> Provenance {
    Provenance {
        offset: step.offset,
        time: step.time,
        ..Provenance::NONE
    }
}

impl ChangeScanner {
    /// Creates a scanner for a replay that has not begun.
    pub(in crate::inspection) fn of(replay: &Replay<'_>) -> Self {
        let log_start = replay.checkpoint().map_or(Offset::ZERO, |id| id.offset);
        let mut scanner = Self::new(log_start, replay.last_offset(), replay.end_time());

        // Before its first batch, the replay has the time of the snapshot.
        if log_start > Offset::ZERO {
            scanner.log.missing_until = replay.last_epoch_and_time().map(|(_, time)| time);
        }
        scanner
    }

    /// Creates a scanner for a log whose last record has the offset `last` and the time `end`.
    pub(in crate::inspection) fn new(log_start: Offset, last: Offset, end: Timestamp) -> Self {
        Self {
            log_start,
            window_start: Timestamp(end.0.saturating_sub(WINDOW_MS)),
            tail_start: Offset(last.next().0 - CHANGES_MAX as i64),
            log: ChangeLog::default(),
            uncommitted: Vec::new(),
            creation: None,
        }
    }

    /// Notes what the record of `step` changes. `image` must not have that record yet.
    pub(in crate::inspection) fn scan(&mut self, image: &Image, step: &ReplayedRecord) {
        let record = &step.record.record;
        if step.offset < self.log_start {
            return;
        }

        if let Some(creation) = &mut self.creation {
            if creation.add_if_part(image, step) {
                return;
            }
            self.end_creation(image);
        }

        // As in the history, the changes of a transaction happen at its end.
        match record {
            Record::EndTransaction(_) => {
                for mut event in std::mem::take(&mut self.uncommitted) {
                    event.offset = step.offset;
                    event.time = step.time;
                    self.log.events.push(Arc::new(event));
                }
                return;
            }
            Record::AbortTransaction(_) => return self.uncommitted.clear(),
            _ => {}
        }
        if step.time < self.window_start {
            return;
        }

        // The creation of a large topic takes hundreds of records, so there are few such events,
        // and `CHANGES_MAX` need not limit them.
        if let Record::Topic(topic) = record {
            self.creation = Some(TopicCreation {
                topic_id: topic.topic_id,
                position: position_of(step),
            });
        }
        if !may_break_clients(image, record) {
            return;
        }

        let found = self.log.events.len() + self.uncommitted.len();
        if found >= CHANGES_MAX && step.offset < self.tail_start {
            self.log.missing_until = self.log.missing_until.max(Some(step.time));
            return;
        }

        // Only the deletion of a topic has further changes: those of its configs.
        let Some(mut change) = changes_of(image, record, false).into_iter().next() else {
            return;
        };
        if let Change::Config(ConfigChange { values, .. }) = &mut change {
            let [before, after] = values.map(|value| value.chars().take(VALUE_CHARS_MAX).collect());
            *values = Pair { before, after };
        }
        let mut event = Event::new(position_of(step), change);
        event.note_first_acl(image.acls());
        self.add(image, event);
    }

    fn end_creation(&mut self, image: &Image) {
        if let Some(creation) = self.creation.take()
            && let Some(event) = creation.into_event(image)
        {
            self.add(image, event);
        }
    }

    fn add(&mut self, image: &Image, event: Event) {
        if image.open_transaction().is_some() {
            self.uncommitted.push(event);
        } else {
            self.log.events.push(Arc::new(event));
        }
    }

    /// Returns the changes that were found. `image` must have all records.
    pub(in crate::inspection) fn finish(mut self, image: &Image) -> ChangeLog {
        self.end_creation(image);
        self.log
    }
}

/// Whether the record may break clients.
fn may_break_clients(image: &Image, record: &Record) -> bool {
    match record {
        Record::AccessControlEntry(acl) => {
            acl.permission_type == ACL_DENY || is_first_acl(image.acls(), &acl.into())
        }
        Record::Config(config) if is_bookkeeping(&config.name) => false,
        // The configs of a new topic precede its partitions.
        Record::Config(config) if config.resource_type == configs::TOPIC => {
            let topic = image.topic_by_name(&config.resource_name);
            topic.is_some_and(|topic| topic.partition_count() > 0)
        }
        Record::UserScramCredential(set) => {
            let mut existing = image.scram_of(&set.name);
            existing.any(|(mechanism, _)| mechanism == set.mechanism)
        }
        Record::Config(_)
        | Record::RemoveAccessControlEntry(_)
        | Record::ClientQuota(_)
        | Record::RemoveUserScramCredential(_)
        | Record::RemoveTopic(_)
        | Record::FeatureLevel(_) => true,
        _ => false,
    }
}
