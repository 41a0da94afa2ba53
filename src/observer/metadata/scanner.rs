//! Finds the changes that can break clients during the replay of a command.
//!
//! The [`Feed`](super::feed::Feed) compares images, which costs ten times as much as a replay. The
//! scanner only looks up the old value of a few types of record, so changes of partitions cost
//! nothing, and cannot displace other changes.

use std::sync::Arc;

use kraftd_core::image::{ConfigResource, Image, QuotaEntity, configs};
use kraftd_core::records::{ClientQuotaRecord, ConfigRecord, Record, UserScramCredentialRecord};
use kraftd_core::types::{Offset, Timestamp};
use kraftd_shell::storage::reader::{Replay, Step};
use serde_json::Value;

use super::Provenance;
use super::change::{Change, ConfigChange, ConfigKind, Definition, Pair};
use super::change_log::{ACL_DENY, ChangeLog, WINDOW_MS, is_bookkeeping};
use super::feed::Event;
use super::secrets::{REDACTED, is_secret_config};

/// After so many changes within the window, the scanner skips to the last so many records of the
/// log. That bounds its time and memory, and still finds the newest changes.
pub(super) const CHANGES_MAX: usize = 5_000;
/// More than a summary shows of a config value.
const VALUE_CHARS_MAX: usize = 200;

/// Gets each record before the image does.
#[derive(Debug)]
pub(super) struct ChangeScanner {
    /// The records below this offset are those of the snapshot.
    log_start: Offset,
    window_start: Timestamp,
    /// The first of the last [`CHANGES_MAX`] records.
    tail_start: Offset,
    log: ChangeLog,
    /// The changes of the open metadata transaction.
    uncommitted: Vec<Change>,
}

impl ChangeScanner {
    /// For a replay that has not begun.
    pub(super) fn of(replay: &Replay<'_>) -> Self {
        let log_start = replay.checkpoint().map_or(Offset::ZERO, |id| id.offset);
        let mut scanner = Self::new(log_start, replay.last_offset(), replay.end_time());

        // Before its first batch, the replay has the time of the snapshot.
        if log_start > Offset::ZERO {
            scanner.log.missing_until = replay.newest().map(|(_, time)| time);
        }
        scanner
    }

    /// For a log whose last record has the offset `last` and the time `end`.
    pub(super) fn new(log_start: Offset, last: Offset, end: Timestamp) -> Self {
        Self {
            log_start,
            window_start: Timestamp(end.0.saturating_sub(WINDOW_MS)),
            tail_start: Offset(last.next().0 - CHANGES_MAX as i64),
            log: ChangeLog::default(),
            uncommitted: Vec::new(),
        }
    }

    /// `image` does not have the record of `step` yet.
    pub(super) fn scan(&mut self, image: &Image, step: &Step) {
        let record = &step.record.record;
        if step.offset < self.log_start {
            return;
        }

        // As in the history, the changes of a transaction happen at its end.
        match record {
            Record::EndTransaction(_) => {
                for change in std::mem::take(&mut self.uncommitted) {
                    self.add(change, step);
                }
                return;
            }
            Record::AbortTransaction(_) => return self.uncommitted.clear(),
            _ => {}
        }
        if step.time < self.window_start || !is_candidate(record) {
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
        if image.open_transaction().is_some() {
            self.uncommitted.push(change);
        } else {
            self.add(change, step);
        }
    }

    fn add(&mut self, change: Change, step: &Step) {
        let position = Provenance {
            offset: step.offset,
            time: step.time,
            ..Provenance::NONE
        };
        self.log.events.push(Arc::new(Event::new(position, change)));
    }

    pub(super) fn finish(self) -> ChangeLog {
        self.log
    }
}

/// Whether the record may break clients, or may explain a change of `min.insync.replicas`.
fn is_candidate(record: &Record) -> bool {
    match record {
        Record::AccessControlEntry(acl) => acl.permission_type == ACL_DENY,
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

/// What a candidate changes in `image`. `None` if that is nothing, or harmless.
fn change_of(image: &Image, record: &Record) -> Option<Change> {
    match record {
        Record::AccessControlEntry(added) => {
            // Only the image converts a record into an ACL.
            let mut excerpt = Image::empty();
            excerpt.replay(record, Offset::ZERO).ok()?;
            let acl = excerpt.acls().by_id().get(&added.id)?;
            let values = Pair {
                before: None,
                after: Some(acl.as_ref().clone()),
            };
            Some(Change::Acl(added.id, Box::new(values)))
        }
        Record::RemoveAccessControlEntry(removed) => {
            let acl = image.acls().by_id().get(&removed.id)?;
            let values = removal(acl.as_ref().clone());
            Some(Change::Acl(removed.id, Box::new(values)))
        }
        Record::RemoveTopic(removed) => {
            let topic = image.topic_by_id(removed.topic_id)?;
            let values = removal(Definition::outline(topic));
            Some(Change::Topic(topic.name().to_owned(), Box::new(values)))
        }
        Record::RemoveUserScramCredential(removed) => {
            let key = (removed.name.clone(), removed.mechanism);
            Some(Change::Scram(key, removal(Value::from(REDACTED))))
        }
        Record::UserScramCredential(credential) => scram_change(image, credential),
        Record::Config(config) => config_change(image, config),
        Record::ClientQuota(quota) => quota_change(image, quota),
        Record::FeatureLevel(feature) => {
            let values = Pair {
                before: None,
                after: Some(feature.feature_level),
            };
            Some(Change::Feature(feature.name.clone(), values))
        }
        _ => None,
    }
}

const fn removal<T>(old: T) -> Pair<T> {
    Pair {
        before: Some(old),
        after: None,
    }
}

fn scram_change(image: &Image, record: &UserScramCredentialRecord) -> Option<Change> {
    let key = (record.name.clone(), record.mechanism);
    let old = image.scram().get(&key)?;

    // The stored key depends on the password, the salt and the iterations.
    if old.stored_key == record.stored_key {
        return None;
    }

    let values = Pair {
        before: Some(Value::from(REDACTED)),
        after: Some(Value::from(REDACTED)),
    };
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
    let old = image
        .config(&resource)
        .and_then(|all| all.get(&record.name));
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
        values: Pair {
            before: old.map(shown),
            after: new.map(shown),
        },
        kind,
        topic_id,
    }))
}

fn quota_change(image: &Image, record: &ClientQuotaRecord) -> Option<Change> {
    let entity: QuotaEntity = record
        .entity
        .iter()
        .map(|part| (part.entity_type.clone(), part.entity_name.clone()))
        .collect();

    let quotas = image.quotas().get(&entity);
    let before = quotas.and_then(|all| all.get(&record.key)).copied();
    let after = (!record.remove).then_some(record.value);
    if before == after {
        return None;
    }

    let values = Pair { before, after };
    Some(Change::Quota(entity, record.key.clone(), values))
}
