//! The lines of the logger `kraftd.audit`: who changed what.
//!
//! A line describes records, not requests. So it covers every API, and a request that writes
//! nothing has no line.

use core::net::IpAddr;
use std::fmt::{self, Display, Write as _};

use super::security::authorize::{operation_name, pattern_name, permission_name, resource_name};
use super::topics::leftovers;
use super::view::Context;
use crate::controller::configs::own::APART;
use crate::image::{Acl, ConfigResource, Image, QuotaEntity, TopicRef};
use crate::keys;
use crate::records::audit::Audit;
use crate::records::{
    ClientQuotaRecord, ConfigRecord, DelegationTokenRecord, PartitionChangeRecord, Record,
    TopicRecord, VersionedRecord,
};
use crate::types::features::{METADATA_VERSION, MetadataVersion};
use crate::types::time::iso_time;
use crate::types::{Offset, OneLine, PartitionId, Timestamp, counted};

const TARGET: &str = "kraftd::audit";

/// A line of this size only counts further changes.
const LINE_BYTES: usize = 2_000;
/// Longer names and values are cut. Every topic name fits.
const TEXT_CHARS_MAX: usize = 256;
/// Longer principals are cut. The subject of a certificate fits.
const PRINCIPAL_CHARS_MAX: usize = 1_024;

const UNSET: &str = "(unset)";
const REDACTED: &str = "[redacted]";

/// Whether the logger is on.
#[must_use]
pub fn is_logged() -> bool {
    tracing::enabled!(target: TARGET, tracing::Level::INFO)
}

/// Who sent an administrative request.
#[derive(Clone, Debug)]
pub struct Origin {
    principal: String,
    address: Option<IpAddr>,
    request: &'static str,
}

impl Origin {
    /// `request` is the name of the API.
    #[must_use]
    pub fn new(context: &Context, request: &'static str) -> Self {
        let mut principal = context.principal.to_string();
        if let Some((at, _)) = principal.char_indices().nth(PRINCIPAL_CHARS_MAX) {
            principal.replace_range(at.., "...");
        }
        Self {
            principal,
            address: context.client_address.map(|it| it.to_canonical()),
            request,
        }
    }

    fn address(&self) -> String {
        self.address.map(|it| it.to_string()).unwrap_or_default()
    }

    /// The record that precedes `records` records of the request.
    #[must_use]
    pub fn record(&self, records: usize) -> VersionedRecord {
        let audit = Audit {
            principal: self.principal.clone(),
            address: self.address(),
            request: self.request.to_owned(),
            records: u32::try_from(records).unwrap_or(u32::MAX),
        };
        audit.record().at(0)
    }

    /// Logs changes; `offset` is that of their first record.
    pub fn log(&self, changes: &dyn Display, offset: Option<Offset>) {
        tracing::info!(
            target: TARGET,
            principal = OneLine(&self.principal).to_string(),
            address = %self.address(),
            request = %self.request,
            offset = offset.map(|it| it.0),
            "{changes}"
        );
    }
}

/// Changes in a text of limited size.
#[derive(Debug, Default)]
pub struct Summary {
    text: String,
    /// The number of changes that are not in `text`.
    more: usize,
}

impl Summary {
    /// The changes that these records make to `image`.
    #[must_use]
    pub fn of(records: &[VersionedRecord], image: &Image) -> Self {
        let mut summary = Self::default();
        let mut rest = records;
        let is_same_change = |a: &VersionedRecord, b: &VersionedRecord| match (&a.record, &b.record)
        {
            (Record::Partition(a), Record::Partition(b)) => a.topic_id == b.topic_id,
            _ => false,
        };
        let is_deletion = records
            .first()
            .is_some_and(|first| matches!(first.record, Record::RemoveTopic(_)));
        for group in records.chunk_by(is_same_change) {
            rest = &rest[group.len()..];
            match &group[0].record {
                Record::NoOp(_) => {}
                // The settings of a deleted topic are part of its deletion.
                Record::Config(_) if is_deletion => {}
                record if leftovers::is_removal(image, record) => {}
                Record::Topic(it) => summary.add(fmt::from_fn(|f| created(f, it, rest))),
                // The partitions of a new topic are part of its creation.
                Record::Partition(it) => {
                    if let Some(topic) = image.topic_by_id(it.topic_id) {
                        let (name, old) = (Text(topic.name()), topic.partition_count());
                        let new = old + group.len();
                        summary.add(format_args!("topic {name}: partitions {old} -> {new}"));
                    }
                }
                record => summary.add(fmt::from_fn(|f| describe(f, record, image))),
            }
        }
        summary
    }

    /// Adds a change, in which all text from outside is a [`Text`].
    pub fn add(&mut self, change: impl Display) {
        if self.text.len() >= LINE_BYTES {
            self.more += 1;
            return;
        }
        let separator = if self.is_empty() { "" } else { "; " };
        let _ = write!(self.text, "{separator}{change}");
    }

    /// Whether nothing changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }
}

impl Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.more {
            0 => f.write_str(&self.text),
            more => write!(f, "{}; and {}", self.text, counted(more, "more change")),
        }
    }
}

/// A name or value from outside. Unless it is one plain word, it is quoted and escaped, so that it
/// cannot pass for another change, field or line.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a>(pub &'a str);

impl Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:,*/@".contains(&byte);
        match self.0.char_indices().nth(TEXT_CHARS_MAX) {
            Some((at, _)) => write!(f, "{:?}...", &self.0[..at]),
            None if !self.0.is_empty() && self.0.bytes().all(is_plain) => f.write_str(self.0),
            None => write!(f, "{:?}", self.0),
        }
    }
}

/// Broker ids.
fn ids(list: &[i32]) -> String {
    let ids: Vec<String> = list.iter().map(i32::to_string).collect();
    match ids.is_empty() {
        true => "none".to_owned(),
        false => Text(&ids.join(",")).to_string(),
    }
}

fn or_unset(value: Option<impl Display>) -> impl Display {
    fmt::from_fn(move |f| match &value {
        Some(value) => value.fmt(f),
        None => f.write_str(UNSET),
    })
}

/// `image` is the state before the record.
fn describe(f: &mut fmt::Formatter<'_>, record: &Record, image: &Image) -> fmt::Result {
    match record {
        Record::RemoveTopic(it) => match image.topic_by_id(it.topic_id) {
            Some(topic) => deleted(f, topic),
            None => f.write_str(record.name()),
        },
        Record::PartitionChange(it) => partition(f, it, image),
        Record::Config(it) => config(f, it, image),
        Record::ClientQuota(it) => quota(f, it, image),
        Record::AccessControlEntry(it) => {
            let entry = Acl {
                resource_type: it.resource_type,
                resource_name: it.resource_name.clone(),
                pattern_type: it.pattern_type,
                principal: it.principal.clone(),
                host: it.host.clone(),
                operation: it.operation,
                permission_type: it.permission_type,
            };
            acl(f, "created", &entry)
        }
        Record::RemoveAccessControlEntry(it) => match image.acls().by_id().get(&it.id) {
            Some(entry) => acl(f, "deleted", entry),
            None => f.write_str(record.name()),
        },
        Record::UserScramCredential(it) => credential(f, "set", &it.name, it.mechanism),
        Record::RemoveUserScramCredential(it) => credential(f, "deleted", &it.name, it.mechanism),
        Record::DelegationToken(it) => token(f, it, image),
        Record::RemoveDelegationToken(it) => {
            let owner = image.tokens().get(&it.token_id).map(|it| Text(&it.owner));
            let (id, owner) = (Text(&it.token_id), or_unset(owner));
            write!(f, "deleted delegation token {id} of {owner}")
        }
        Record::FeatureLevel(it) => {
            let levels = [image.features().level(&it.name), it.feature_level];
            let [old, new] = levels.map(|level| match it.name == METADATA_VERSION {
                true => MetadataVersion(level).name().to_owned(),
                false => level.to_string(),
            });
            write!(f, "feature {} {old} -> {new}", Text(&it.name))
        }
        Record::UnregisterBroker(it) => write!(f, "unregistered broker {}", it.broker_id),
        Record::UnregisterController(it) => {
            write!(f, "unregistered controller {}", it.controller_id)
        }
        Record::ClearElr(it) => match it.topic_name.as_str() {
            "" => f.write_str("cleared the eligible leader replicas of all topics"),
            name => write!(f, "cleared the eligible leader replicas of {}", Text(name)),
        },
        other => f.write_str(other.name()),
    }
}

fn topic_size(f: &mut fmt::Formatter<'_>, partitions: usize, replicas: usize) -> fmt::Result {
    let (partitions, replicas) = (
        counted(partitions, "partition"),
        counted(replicas, "replica"),
    );
    write!(f, " ({partitions}, {replicas})")
}

/// `rest` are the records after that of the topic.
fn created(
    f: &mut fmt::Formatter<'_>,
    topic: &TopicRecord,
    rest: &[VersionedRecord],
) -> fmt::Result {
    let own = rest.iter().map(|it| &it.record);
    let own = own.take_while(|it| !matches!(it, Record::Topic(_)));
    let mut replicas = own.filter_map(|record| match record {
        Record::Partition(it) => Some(it.replicas.len()),
        _ => None,
    });
    write!(f, "created topic {}", Text(&topic.name))?;
    match replicas.next() {
        Some(first) => topic_size(f, 1 + replicas.count(), first),
        None => Ok(()),
    }
}

fn deleted(f: &mut fmt::Formatter<'_>, topic: TopicRef<'_>) -> fmt::Result {
    write!(f, "deleted topic {}", Text(topic.name()))?;
    let first = topic.partition(PartitionId(0));
    let replicas = first.map_or(0, |it| it.replicas().len());
    topic_size(f, topic.partition_count(), replicas)
}

fn partition(
    f: &mut fmt::Formatter<'_>,
    change: &PartitionChangeRecord,
    image: &Image,
) -> fmt::Result {
    let index = change.partition_id;
    let topic = image.topic_by_id(change.topic_id);
    let found = topic.and_then(|it| Some((it.name(), it.partition(PartitionId(index))?)));
    let Some((name, old)) = found else {
        return write!(f, "partition {index} of a new topic");
    };
    write!(f, "partition {}-{index}", Text(name))?;
    let leader = |id: i32| Vec::from_iter((id >= 0).then_some(id));
    // -2 is no change.
    let new_leader = (change.leader != -2).then(|| leader(change.leader));
    let mut separator = ':';
    for (field, old, new) in [
        ("leader", &leader(old.leader())[..], &new_leader),
        ("replicas", old.replicas(), &change.replicas),
        ("adding", old.adding(), &change.adding_replicas),
        ("removing", old.removing(), &change.removing_replicas),
        ("ISR", old.isr(), &change.isr),
        ("ELR", old.elr(), &change.eligible_leader_replicas),
    ] {
        if let Some(new) = new.as_deref().filter(|new| *new != old) {
            write!(f, "{separator} {field} {} -> {}", ids(old), ids(new))?;
            separator = ',';
        }
    }
    Ok(())
}

fn config(f: &mut fmt::Formatter<'_>, record: &ConfigRecord, image: &Image) -> fmt::Result {
    let (kind, key) = (record.resource_type, record.name.as_str());
    let noun = match kind {
        keys::TOPIC => "topic",
        keys::BROKER => "broker",
        keys::GROUP => "group",
        keys::CLIENT_METRICS => "client metrics",
        _ => "resource",
    };
    match record.resource_name.as_str() {
        "" => write!(f, "{noun} (default)")?,
        name if (kind, name) == (APART.kind, &APART.name) => write!(f, "{noun} (default)")?,
        name => write!(f, "{noun} {}", Text(name))?,
    }
    let name = record.resource_name.clone();
    let old = image.config(&ConfigResource { kind, name });
    let is_secret = keys::is_secret(kind, key);
    let [old, new] = [old.and_then(|it| it.get(key)), record.value.as_deref()].map(|value| {
        or_unset(value.map(|value| match is_secret {
            true => REDACTED.to_owned(),
            false => Text(value).to_string(),
        }))
    });
    write!(f, ": {} {old} -> {new}", Text(key))
}

fn quota(f: &mut fmt::Formatter<'_>, record: &ClientQuotaRecord, image: &Image) -> fmt::Result {
    let parts = record.entity.iter();
    let entity: QuotaEntity = parts
        .map(|it| (it.entity_type.clone(), it.entity_name.clone()))
        .collect();
    f.write_str("quota of")?;
    for (kind, name) in &entity {
        match name {
            Some(name) => write!(f, " {} {}", Text(kind), Text(name))?,
            None => write!(f, " {} (default)", Text(kind))?,
        }
    }
    let old = image.quotas().get(&entity);
    let old = or_unset(old.and_then(|it| it.get(&record.key)));
    let new = or_unset((!record.remove).then_some(record.value));
    write!(f, ": {} {old} -> {new}", Text(&record.key))
}

fn acl(f: &mut fmt::Formatter<'_>, verb: &str, acl: &Acl) -> fmt::Result {
    write!(
        f,
        "{verb} ACL {} {} {} on {} {} ({}) from {}",
        Text(&acl.principal),
        permission_name(acl.permission_type),
        operation_name(acl.operation),
        resource_name(acl.resource_type),
        Text(&acl.resource_name),
        pattern_name(acl.pattern_type),
        Text(&acl.host)
    )
}

fn credential(f: &mut fmt::Formatter<'_>, verb: &str, user: &str, mechanism: i8) -> fmt::Result {
    let bits = if mechanism == 1 { 256 } else { 512 };
    write!(
        f,
        "{verb} the SCRAM-SHA-{bits} credential of {}",
        Text(user)
    )
}

fn token(f: &mut fmt::Formatter<'_>, record: &DelegationTokenRecord, image: &Image) -> fmt::Result {
    let (id, owner) = (Text(&record.token_id), Text(&record.owner));
    let new = iso_time(Timestamp(record.expiration_timestamp));
    match image.tokens().get(&record.token_id) {
        Some(old) => {
            let old = iso_time(old.expires_at);
            write!(f, "delegation token {id} of {owner}: expiry {old} -> {new}")
        }
        None => write!(f, "created delegation token {id} of {owner} (expiry {new})"),
    }
}
