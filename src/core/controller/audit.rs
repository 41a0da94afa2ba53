//! Who changed what: the lines of the logger `kraftd.audit`, and which requests get audit records.
//!
//! An audit line is derived from the records that a request writes, not from the request itself. So
//! every API is covered, and a request that writes nothing has no line.

use core::net::IpAddr;
use std::fmt::{self, Display, Write as _};

use super::protections::ProtectionPolicy;
use super::security::authorize::{
    operation_name, pattern_type_name, permission_name, resource_type_name,
};
use super::topics::leftovers;
use super::view::Context;
use super::{Request, Settings};
use crate::controller::configs::own::PLACEHOLDER_BROKER;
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

const AUDIT_LOG_TARGET: &str = "kraftd::audit";

/// Once a line has this many bytes, further changes are counted instead of described.
const SUMMARY_BYTES_LIMIT: usize = 2_000;
/// The length at which a name or value is truncated. Every valid topic name is shorter.
const TEXT_CHARS_MAX: usize = 256;
/// The length at which a principal is truncated. It is enough for a certificate's subject name.
const PRINCIPAL_CHARS_MAX: usize = 1_024;

const UNSET: &str = "(unset)";
const REDACTED: &str = "[redacted]";

/// Whether the audit logger is enabled.
#[must_use]
pub fn is_enabled() -> bool {
    tracing::enabled!(target: AUDIT_LOG_TARGET, tracing::Level::INFO)
}

/// Whether the `records` of a request get an audit record. `image` is the metadata before them.
#[must_use]
pub fn is_recorded(records: &[VersionedRecord], image: &Image, settings: &Settings) -> bool {
    // An audit record is a NoOpRecord, which an old metadata.version does not support.
    let metadata_version = image.features().metadata_version();
    if !metadata_version.is_some_and(MetadataVersion::supports_no_op) {
        return false;
    }

    // Each change of the config itself is recorded, whatever its old and new values are.
    let is_switch = |versioned: &VersionedRecord| {
        matches!(&versioned.record, Record::Config(config)
            if config.resource_type == keys::BROKER && config.name == keys::AUDIT_RECORDS)
    };
    ProtectionPolicy::resolve(image, settings).has_audit_records() || records.iter().any(is_switch)
}

/// Whether `request` may get an audit line or an audit record, so that its origin must be kept.
#[must_use]
pub fn needs_origin(request: &Request, image: &Image, settings: &Settings) -> bool {
    let may_be_switch = matches!(
        request,
        Request::AlterConfigs(_) | Request::IncrementalAlterConfigs(_)
    );
    request.is_administrative()
        && (may_be_switch
            || is_enabled()
            || ProtectionPolicy::resolve(image, settings).has_audit_records())
}

/// The sender of an administrative request, and the name of its API.
#[derive(Clone, Debug)]
pub struct RequestOrigin {
    principal: String,
    address: Option<IpAddr>,
    api_name: &'static str,
}

impl RequestOrigin {
    /// The origin of the request in `context`. `request` is the name of the API.
    #[must_use]
    pub fn new(context: &Context, request: &'static str) -> Self {
        let mut principal = context.principal.to_string();
        if let Some((cut_index, _)) = principal.char_indices().nth(PRINCIPAL_CHARS_MAX) {
            principal.replace_range(cut_index.., "...");
        }

        Self {
            principal,
            address: context.client_address.map(|ip| ip.to_canonical()),
            api_name: request,
        }
    }

    fn address(&self) -> String {
        self.address.map(|ip| ip.to_string()).unwrap_or_default()
    }

    /// The audit record that precedes the request's `record_count` records in the metadata log.
    #[must_use]
    pub fn audit_record(&self, record_count: usize) -> VersionedRecord {
        let audit = Audit {
            principal: self.principal.clone(),
            address: self.address(),
            request: self.api_name.to_owned(),
            records: u32::try_from(record_count).unwrap_or(u32::MAX),
        };
        audit.record().at(0)
    }

    /// Writes the audit line for `changes`. `offset` is the offset of their first record.
    pub fn log(&self, changes: &dyn Display, offset: Option<Offset>) {
        tracing::info!(
            target: AUDIT_LOG_TARGET,
            principal = OneLine(&self.principal).to_string(),
            address = %self.address(),
            request = %self.api_name,
            offset = offset.map(|offset| offset.0),
            "{changes}"
        );
    }
}

/// A description of the changes of one request, as a text of limited size.
#[derive(Debug, Default)]
pub struct ChangeSummary {
    text: String,
    /// The number of changes that are not in `text`.
    omitted_count: usize,
}

impl ChangeSummary {
    /// Describes the changes that `records` make to `image`.
    #[must_use]
    pub fn of(records: &[VersionedRecord], image: &Image) -> Self {
        let is_same_change = |a: &VersionedRecord, b: &VersionedRecord| match (&a.record, &b.record)
        {
            (Record::Partition(a), Record::Partition(b)) => a.topic_id == b.topic_id,
            _ => false,
        };
        let is_deletion = records
            .first()
            .is_some_and(|first| matches!(first.record, Record::RemoveTopic(_)));

        let mut summary = Self::default();
        let mut later_records = records;
        for group in records.chunk_by(is_same_change) {
            later_records = &later_records[group.len()..];
            match &group[0].record {
                Record::NoOp(_) => {}
                // The config removals of a deleted topic are not listed apart from the deletion.
                Record::Config(_) if is_deletion => {}
                record if leftovers::is_config_removal(image, record) => {}
                Record::Topic(topic) => summary.add(fmt::from_fn(|f| {
                    describe_created_topic(f, topic, later_records)
                })),
                // Only partitions added to an existing topic are listed. A new topic is not in the
                // image, and its partitions were described with its TopicRecord.
                Record::Partition(partition) => {
                    if let Some(topic) = image.topic_by_id(partition.topic_id) {
                        let name = EscapedText(topic.name());
                        let old_count = topic.partition_count();
                        let new_count = old_count + group.len();
                        summary.add(format_args!(
                            "topic {name}: partitions {old_count} -> {new_count}"
                        ));
                    }
                }
                record => summary.add(fmt::from_fn(|f| describe_record(f, record, image))),
            }
        }
        summary
    }

    /// Adds the description of one change. The caller must wrap each text from a client in
    /// [`EscapedText`].
    pub fn add(&mut self, change: impl Display) {
        if self.text.len() >= SUMMARY_BYTES_LIMIT {
            self.omitted_count += 1;
            return;
        }

        let separator = if self.is_empty() { "" } else { "; " };
        let _ = write!(self.text, "{separator}{change}");
    }

    /// Whether the summary has no change.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }
}

impl Display for ChangeSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.omitted_count {
            0 => f.write_str(&self.text),
            omitted_count => write!(
                f,
                "{}; and {}",
                self.text,
                counted(omitted_count, "more change")
            ),
        }
    }
}

/// Displays a name or value that a client has chosen. Unless the text is one plain word, it is
/// quoted and escaped, so that a client cannot forge another change, field or line in the audit
/// log.
#[derive(Clone, Copy, Debug)]
pub struct EscapedText<'a>(pub &'a str);

impl Display for EscapedText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:,*/@".contains(&byte);
        match self.0.char_indices().nth(TEXT_CHARS_MAX) {
            Some((cut_index, _)) => write!(f, "{:?}...", &self.0[..cut_index]),
            None if !self.0.is_empty() && self.0.bytes().all(is_plain) => f.write_str(self.0),
            None => write!(f, "{:?}", self.0),
        }
    }
}

/// Formats broker ids as a comma-separated list.
fn format_broker_ids(broker_ids: &[i32]) -> String {
    if broker_ids.is_empty() {
        return "none".to_owned();
    }

    let ids: Vec<String> = broker_ids.iter().map(i32::to_string).collect();
    EscapedText(&ids.join(",")).to_string()
}

fn or_unset(value: Option<impl Display>) -> impl Display {
    fmt::from_fn(move |f| match &value {
        Some(value) => value.fmt(f),
        None => f.write_str(UNSET),
    })
}

/// Describes the change that one record makes. `image` is the metadata before the record.
fn describe_record(f: &mut fmt::Formatter<'_>, record: &Record, image: &Image) -> fmt::Result {
    match record {
        Record::RemoveTopic(removal) => match image.topic_by_id(removal.topic_id) {
            Some(topic) => describe_deleted_topic(f, topic),
            None => f.write_str(record.name()),
        },
        Record::PartitionChange(change) => describe_partition_change(f, change, image),
        Record::Config(config) => describe_config_change(f, config, image),
        Record::ClientQuota(quota) => describe_quota_change(f, quota, image),
        Record::AccessControlEntry(acl_record) => {
            let entry = Acl {
                resource_type: acl_record.resource_type,
                resource_name: acl_record.resource_name.clone(),
                pattern_type: acl_record.pattern_type,
                principal: acl_record.principal.clone(),
                host: acl_record.host.clone(),
                operation: acl_record.operation,
                permission_type: acl_record.permission_type,
            };
            describe_acl(f, "created", &entry)
        }
        Record::RemoveAccessControlEntry(removal) => match image.acls().by_id().get(&removal.id) {
            Some(entry) => describe_acl(f, "deleted", entry),
            None => f.write_str(record.name()),
        },
        Record::UserScramCredential(credential) => {
            describe_credential(f, "set", &credential.name, credential.mechanism)
        }
        Record::RemoveUserScramCredential(removal) => {
            describe_credential(f, "deleted", &removal.name, removal.mechanism)
        }
        Record::DelegationToken(token) => describe_token(f, token, image),
        Record::RemoveDelegationToken(removal) => {
            let token = image.tokens().get(&removal.token_id);
            let id = EscapedText(&removal.token_id);
            let owner = or_unset(token.map(|token| EscapedText(&token.owner)));
            write!(f, "deleted delegation token {id} of {owner}")
        }
        Record::FeatureLevel(feature) => {
            let format_level = |level: i16| {
                if feature.name == METADATA_VERSION {
                    MetadataVersion(level).name().to_owned()
                } else {
                    level.to_string()
                }
            };
            let old = format_level(image.features().level(&feature.name));
            let new = format_level(feature.feature_level);
            write!(f, "feature {} {old} -> {new}", EscapedText(&feature.name))
        }
        Record::UnregisterBroker(removal) => write!(f, "unregistered broker {}", removal.broker_id),
        Record::UnregisterController(removal) => {
            write!(f, "unregistered controller {}", removal.controller_id)
        }
        Record::ClearElr(clear_elr) => match clear_elr.topic_name.as_str() {
            "" => f.write_str("cleared the eligible leader replicas of all topics"),
            name => write!(
                f,
                "cleared the eligible leader replicas of {}",
                EscapedText(name)
            ),
        },
        other => f.write_str(other.name()),
    }
}

fn describe_topic_size(
    f: &mut fmt::Formatter<'_>,
    partitions: usize,
    replicas: usize,
) -> fmt::Result {
    let partitions = counted(partitions, "partition");
    let replicas = counted(replicas, "replica");
    write!(f, " ({partitions}, {replicas})")
}

/// Describes a new topic. Its partitions are among `later_records`, which follow its TopicRecord.
fn describe_created_topic(
    f: &mut fmt::Formatter<'_>,
    topic: &TopicRecord,
    later_records: &[VersionedRecord],
) -> fmt::Result {
    let topic_records = later_records
        .iter()
        .map(|versioned| &versioned.record)
        .take_while(|record| !matches!(record, Record::Topic(_)));
    let mut replica_counts = topic_records.filter_map(|record| match record {
        Record::Partition(partition) => Some(partition.replicas.len()),
        _ => None,
    });

    write!(f, "created topic {}", EscapedText(&topic.name))?;
    match replica_counts.next() {
        Some(replication_factor) => {
            describe_topic_size(f, 1 + replica_counts.count(), replication_factor)
        }
        None => Ok(()),
    }
}

fn describe_deleted_topic(f: &mut fmt::Formatter<'_>, topic: TopicRef<'_>) -> fmt::Result {
    write!(f, "deleted topic {}", EscapedText(topic.name()))?;
    let first_partition = topic.partition(PartitionId(0));
    let replication_factor = first_partition.map_or(0, |partition| partition.replicas().len());
    describe_topic_size(f, topic.partition_count(), replication_factor)
}

fn describe_partition_change(
    f: &mut fmt::Formatter<'_>,
    change: &PartitionChangeRecord,
    image: &Image,
) -> fmt::Result {
    let index = change.partition_id;
    let topic = image.topic_by_id(change.topic_id);
    let name_and_state =
        topic.and_then(|topic| Some((topic.name(), topic.partition(PartitionId(index))?)));
    let Some((name, old)) = name_and_state else {
        return write!(f, "partition {index} of a new topic");
    };
    write!(f, "partition {}-{index}", EscapedText(name))?;

    let leader_as_list = |id: i32| Vec::from_iter((id >= 0).then_some(id));
    // In the record, a leader of -2 means that the leader does not change.
    let new_leader = (change.leader != -2).then(|| leader_as_list(change.leader));

    let mut separator = ':';
    for (field, old, new) in [
        ("leader", &leader_as_list(old.leader())[..], &new_leader),
        ("replicas", old.replicas(), &change.replicas),
        ("adding", old.adding(), &change.adding_replicas),
        ("removing", old.removing(), &change.removing_replicas),
        ("ISR", old.isr(), &change.isr),
        ("ELR", old.elr(), &change.eligible_leader_replicas),
    ] {
        if let Some(new) = new.as_deref().filter(|new| *new != old) {
            write!(
                f,
                "{separator} {field} {} -> {}",
                format_broker_ids(old),
                format_broker_ids(new)
            )?;
            separator = ',';
        }
    }
    Ok(())
}

fn describe_config_change(
    f: &mut fmt::Formatter<'_>,
    record: &ConfigRecord,
    image: &Image,
) -> fmt::Result {
    let kind = record.resource_type;
    let key = record.name.as_str();
    let resource_label = match kind {
        keys::TOPIC => "topic",
        keys::BROKER => "broker",
        keys::GROUP => "group",
        keys::CLIENT_METRICS => "client metrics",
        _ => "resource",
    };
    match record.resource_name.as_str() {
        "" => write!(f, "{resource_label} (default)")?,
        name if (kind, name) == (PLACEHOLDER_BROKER.kind, &PLACEHOLDER_BROKER.name) => {
            write!(f, "{resource_label} (default)")?
        }
        name => write!(f, "{resource_label} {}", EscapedText(name))?,
    }

    let name = record.resource_name.clone();
    let old_configs = image.config(&ConfigResource { kind, name });
    let is_secret = keys::is_secret(kind, key);
    let format_value = |value: &str| {
        if is_secret {
            REDACTED.to_owned()
        } else {
            EscapedText(value).to_string()
        }
    };
    let old = or_unset(
        old_configs
            .and_then(|configs| configs.get(key))
            .map(format_value),
    );
    let new = or_unset(record.value.as_deref().map(format_value));
    write!(f, ": {} {old} -> {new}", EscapedText(key))
}

fn describe_quota_change(
    f: &mut fmt::Formatter<'_>,
    record: &ClientQuotaRecord,
    image: &Image,
) -> fmt::Result {
    let parts = record.entity.iter();
    let entity: QuotaEntity = parts
        .map(|part| (part.entity_type.clone(), part.entity_name.clone()))
        .collect();
    f.write_str("quota of")?;
    for (kind, name) in entity.iter() {
        match name {
            Some(name) => write!(f, " {} {}", EscapedText(kind), EscapedText(name))?,
            None => write!(f, " {} (default)", EscapedText(kind))?,
        }
    }

    let old = image.quotas().get(&entity);
    let old = or_unset(old.and_then(|quotas| quotas.get(&record.key)));
    let new = or_unset((!record.remove).then_some(record.value));
    write!(f, ": {} {old} -> {new}", EscapedText(&record.key))
}

fn describe_acl(f: &mut fmt::Formatter<'_>, verb: &str, acl: &Acl) -> fmt::Result {
    write!(
        f,
        "{verb} ACL {} {} {} on {} {} ({}) from {}",
        EscapedText(&acl.principal),
        permission_name(acl.permission_type),
        operation_name(acl.operation),
        resource_type_name(acl.resource_type),
        EscapedText(&acl.resource_name),
        pattern_type_name(acl.pattern_type),
        EscapedText(&acl.host)
    )
}

fn describe_credential(
    f: &mut fmt::Formatter<'_>,
    verb: &str,
    user: &str,
    mechanism: i8,
) -> fmt::Result {
    let hash_bits = if mechanism == 1 { 256 } else { 512 };
    write!(
        f,
        "{verb} the SCRAM-SHA-{hash_bits} credential of {}",
        EscapedText(user)
    )
}

fn describe_token(
    f: &mut fmt::Formatter<'_>,
    record: &DelegationTokenRecord,
    image: &Image,
) -> fmt::Result {
    let id = EscapedText(&record.token_id);
    let owner = EscapedText(&record.owner);
    let new = iso_time(Timestamp(record.expiration_timestamp));

    match image.tokens().get(&record.token_id) {
        Some(old) => {
            let old = iso_time(old.expires_at);
            write!(f, "delegation token {id} of {owner}: expiry {old} -> {new}")
        }
        None => write!(f, "created delegation token {id} of {owner} (expiry {new})"),
    }
}
