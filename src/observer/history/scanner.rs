//! Finds the changes that can break clients during the replay of a command.
//!
//! The [`Feed`](super::feed::Feed) compares images, which costs ten times as much as a replay. The
//! scanner only looks up the old value of a few types of record, so changes of partitions cost
//! nothing, and cannot displace other changes.

use std::sync::Arc;

use kraftd_core::image::{Acl, ConfigResource, Image, configs};
use kraftd_core::records::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, Record, UserScramCredentialRecord,
};
use kraftd_core::types::{Offset, Timestamp, Uuid};
use kraftd_shell::storage::reader::{Replay, ReplayedRecord};

use super::change::{Change, ConfigChange, ConfigKind, Definition, Pair};
use super::client_events::{ACL_DENY, ChangeLog, LARGE_TOPIC_PARTITIONS, WINDOW_MS};
use super::excerpt::quota_entity;
use super::feed::{Event, is_first_acl};
use super::filter::is_bookkeeping;
use crate::observer::tree::Provenance;
use crate::observer::tree::secrets::{REDACTED, is_secret_config};

/// Once the scanner has found this many changes, it ignores all records except the last
/// `CHANGES_MAX` of the log. That bounds its time and memory, and still finds the newest changes.
pub(in crate::observer) const CHANGES_MAX: usize = 5_000;
/// The number of characters that the scanner keeps of a config value, which is more than a summary
/// shows.
const VALUE_CHARS_MAX: usize = 200;

/// Finds the changes that can break clients. It sees each record before the image applies it.
#[derive(Debug)]
pub(in crate::observer) struct ChangeScanner {
    /// The records below this offset are those of the snapshot.
    log_start: Offset,
    window_start: Timestamp,
    /// The offset of the first of the log's last [`CHANGES_MAX`] records.
    tail_start: Offset,
    log: ChangeLog,
    /// The changes of the open metadata transaction.
    uncommitted: Vec<Event>,
    creation: Option<Creation>,
}

/// A new topic whose records may continue. The replay shows the scanner only some of its
/// partitions, so their number is read from the image afterwards.
#[derive(Debug)]
struct Creation {
    topic_id: Uuid,
    /// The position of the last record before the topic's partitions.
    position: Provenance,
}

impl Creation {
    /// Returns whether the record belongs to the creation.
    fn absorb(&mut self, image: &Image, step: &ReplayedRecord) -> bool {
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
        let values = Pair::new(None, Some(Definition::outline(topic)));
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
    pub(in crate::observer) fn of(replay: &Replay<'_>) -> Self {
        let log_start = replay.checkpoint().map_or(Offset::ZERO, |id| id.offset);
        let mut scanner = Self::new(log_start, replay.last_offset(), replay.end_time());

        // Before its first batch, the replay has the time of the snapshot.
        if log_start > Offset::ZERO {
            scanner.log.missing_until = replay.last_epoch_and_time().map(|(_, time)| time);
        }
        scanner
    }

    /// Creates a scanner for a log whose last record has the offset `last` and the time `end`.
    pub(in crate::observer) fn new(log_start: Offset, last: Offset, end: Timestamp) -> Self {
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
    pub(in crate::observer) fn scan(&mut self, image: &Image, step: &ReplayedRecord) {
        let record = &step.record.record;
        if step.offset < self.log_start {
            return;
        }

        if let Some(creation) = &mut self.creation {
            if creation.absorb(image, step) {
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
            self.creation = Some(Creation {
                topic_id: topic.topic_id,
                position: position_of(step),
            });
        }
        if !is_candidate(image, record) {
            return;
        }

        let found = self.log.events.len() + self.uncommitted.len();
        if found >= CHANGES_MAX && step.offset < self.tail_start {
            self.log.missing_until = self.log.missing_until.max(Some(step.time));
            return;
        }

        let Some(change) = change_of(image, record) else {
            return;
        };
        let mut event = Event::new(position_of(step), change);
        if let Record::AccessControlEntry(added) = record {
            event.adds_first_acl = is_first_of_its_resource(image, added);
        }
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
    pub(in crate::observer) fn finish(mut self, image: &Image) -> ChangeLog {
        self.end_creation(image);
        self.log
    }
}

/// Whether the record may break clients.
fn is_candidate(image: &Image, record: &Record) -> bool {
    match record {
        Record::AccessControlEntry(acl) => {
            acl.permission_type == ACL_DENY || is_first_of_its_resource(image, acl)
        }
        Record::Config(config) => !is_bookkeeping(&config.name),
        Record::RemoveAccessControlEntry(_)
        | Record::ClientQuota(_)
        | Record::UserScramCredential(_)
        | Record::RemoveUserScramCredential(_)
        | Record::RemoveTopic(_)
        | Record::FeatureLevel(_) => true,
        _ => false,
    }
}

/// Whether no other ACL covers the resource of `added`. Each new ACL costs one lookup, so only its
/// resource pattern is copied.
fn is_first_of_its_resource(image: &Image, added: &AccessControlEntryRecord) -> bool {
    let pattern = Acl {
        resource_type: added.resource_type,
        resource_name: added.resource_name.clone(),
        pattern_type: added.pattern_type,
        principal: String::new(),
        host: String::new(),
        operation: added.operation,
        permission_type: added.permission_type,
    };
    is_first_acl(image.acls(), &pattern)
}

/// What a record that passed [`is_candidate`] changes in `image`. `None` if that is nothing, or
/// harmless.
fn change_of(image: &Image, record: &Record) -> Option<Change> {
    match record {
        Record::AccessControlEntry(added) => {
            // Only the image converts a record into an ACL.
            let mut excerpt = Image::empty();
            excerpt.replay(record, Offset::ZERO).ok()?;
            let acl = excerpt.acls().by_id().get(&added.id)?;
            let values = Pair::new(None, Some(acl.as_ref().clone()));
            Some(Change::Acl(added.id, Box::new(values)))
        }
        Record::RemoveAccessControlEntry(removed) => {
            let acl = image.acls().by_id().get(&removed.id)?;
            let values = Pair::new(Some(acl.as_ref().clone()), None);
            Some(Change::Acl(removed.id, Box::new(values)))
        }
        Record::RemoveTopic(removed) => {
            let topic = image.topic_by_id(removed.topic_id)?;
            let values = Pair::new(Some(Definition::outline(topic)), None);
            Some(Change::Topic(topic.name().to_owned(), Box::new(values)))
        }
        Record::RemoveUserScramCredential(removed) => {
            let key = (removed.name.clone(), removed.mechanism);
            Some(Change::Scram(key, Pair::new(Some(REDACTED.into()), None)))
        }
        Record::UserScramCredential(credential) => scram_change(image, credential),
        Record::Config(config) => config_change(image, config),
        Record::ClientQuota(quota) => quota_change(image, quota),
        Record::FeatureLevel(feature) => {
            // The image has no entry for a feature at level 0.
            let entry = |level: i16| (level != 0).then_some(level);
            let before = entry(image.features().level(&feature.name));
            let after = entry(feature.feature_level);
            let values = Pair { before, after };
            (before != after).then(|| Change::Feature(feature.name.clone(), values))
        }
        _ => None,
    }
}

fn scram_change(image: &Image, record: &UserScramCredentialRecord) -> Option<Change> {
    let key = (record.name.clone(), record.mechanism);
    let old = image.scram().get(&key)?;

    // The stored key depends on the password, the salt and the iterations.
    if old.stored_key == record.stored_key {
        return None;
    }

    let values = Pair::new(Some(REDACTED.into()), Some(REDACTED.into()));
    Some(Change::Scram(key, values))
}

fn config_change(image: &Image, record: &ConfigRecord) -> Option<Change> {
    let mut topic_id = None;
    if record.resource_type == configs::TOPIC {
        let topic = image.topic_by_name(&record.resource_name)?;
        // The configs of a new topic precede its partitions.
        if topic.partition_count() == 0 {
            return None;
        }
        topic_id = Some(topic.id());
    }

    let resource = ConfigResource {
        kind: record.resource_type,
        name: record.resource_name.clone(),
    };
    let present = image.config(&resource);
    let old = present.and_then(|all| all.get(&record.name));
    let new = record.value.as_deref();
    if old == new {
        return None;
    }

    let kind = if is_secret_config(record.resource_type, &record.name) {
        ConfigKind::Secret
    } else {
        ConfigKind::Plain
    };
    let shown = |value: &str| match kind {
        ConfigKind::Secret => REDACTED.to_owned(),
        _ => value.chars().take(VALUE_CHARS_MAX).collect(),
    };
    Some(Change::Config(ConfigChange {
        resource,
        key: record.name.clone(),
        values: Pair::new(old.map(shown), new.map(shown)),
        kind,
        topic_id,
    }))
}

fn quota_change(image: &Image, record: &ClientQuotaRecord) -> Option<Change> {
    let entity = quota_entity(record);
    let quotas = image.quotas().get(&entity);
    let before = quotas.and_then(|all| all.get(&record.key)).copied();
    let after = (!record.remove).then_some(record.value);

    let values = Pair { before, after };
    (before != after).then(|| Change::Quota(entity, record.key.clone(), values))
}
