//! The records of an image in canonical order, for snapshots.
//!
//! The record types have Kafka's order: features with `metadata.version` first, brokers,
//! controllers, topics with their partitions, configs, client quotas, producer ids, ACLs, SCRAM
//! credentials, delegation tokens. Records of one type are sorted, so that equal images give equal
//! records.
//!
//! As in Kafka, state that the metadata.version of the image does not support is omitted and listed
//! in the result, for example after a downgrade.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::quotas::quota_record;
use super::{Broker, Controller, FeatureRange, FoundPartition, Image, Partition, ScanPosition};
use crate::records::{
    ConfigRecord, FeatureLevelRecord, PartitionRecord, ProducerIdsRecord, Record,
    RegisterBrokerRecord, RegisterControllerRecord, SupportedFeature, TopicRecord, VersionedRecord,
};
use crate::types::features::{ELR_VERSION, MetadataVersion};
use crate::types::{PartitionId, ids};

/// The descriptions of the parts of an image that its records omit, for a log message.
pub type OmittedParts = BTreeSet<&'static str>;

/// Creates the records for one metadata.version.
struct Emitter<'a> {
    sink: &'a mut dyn FnMut(&VersionedRecord),
    version: MetadataVersion,
    /// Whether eligible leader replicas are written.
    writes_elr: bool,
    omitted_parts: OmittedParts,
    /// The one `PartitionRecord` that is overwritten for each partition, so that its lists are
    /// allocated only once.
    partition_record: VersionedRecord,
}

/// Passes the `PartitionRecord`s of up to `count` partitions, starting at `from`, to `sink`.
/// Returns the position of the next partition, or `None` at the end.
pub(super) fn emit_partition_records(
    image: &Image,
    from: ScanPosition,
    count: usize,
    sink: &mut dyn FnMut(VersionedRecord),
) -> Option<ScanPosition> {
    let mut pass_copy = |record: &VersionedRecord| sink(record.clone());
    let mut emitter = Emitter::new(image, &mut pass_copy);
    let emit_partition = |partition: FoundPartition<'_>| {
        emitter.emit_partition(partition.topic.id(), partition.index, partition.state);
        true
    };
    image.walk(from, count, |_| true, emit_partition)
}

impl Image {
    /// Passes the records of a snapshot to `sink`, and returns the parts of the image that they
    /// omit. Replaying the records on an empty image gives [`Self::without_open_transaction`]. The
    /// image's metadata.version determines the record versions; an image without one uses the
    /// lowest metadata.version.
    pub fn emit(&self, sink: &mut dyn FnMut(VersionedRecord)) -> OmittedParts {
        self.emit_borrowed(&mut |record| sink(record.clone()))
    }

    /// Like [`Self::emit`], but only lends each record. This allocates nothing for a partition.
    pub fn emit_borrowed(&self, sink: &mut dyn FnMut(&VersionedRecord)) -> OmittedParts {
        let image = self.without_open_transaction();
        let mut emitter = Emitter::new(image, sink);
        emitter.emit_features(image);
        emitter.emit_registrations(image);
        emitter.emit_topics(image);
        emitter.emit_configs(image);
        emitter.emit_quotas(image);
        emitter.emit_producer_ids(image);
        emitter.emit_acls(image);
        emitter.emit_scram(image);
        emitter.emit_tokens(image);
        emitter.omitted_parts
    }
}

impl<'a> Emitter<'a> {
    fn new(image: &Image, sink: &'a mut dyn FnMut(&VersionedRecord)) -> Self {
        let version = image.features.metadata_version();
        let version = version.unwrap_or(MetadataVersion::MINIMUM);
        Self {
            sink,
            version,
            writes_elr: version.is_elr_supported() && image.features.level(ELR_VERSION) >= 1,
            omitted_parts: OmittedParts::new(),
            partition_record: Record::from(PartitionRecord::default())
                .at(version.partition_record_version()),
        }
    }

    fn emit_record(&mut self, record: impl Into<Record>, version: i16) {
        (self.sink)(&record.into().at(version));
    }

    /// Returns whether to write an optional part of the image. If the part is set but the
    /// metadata.version does not support it, its `description` is added to the omitted parts.
    fn check_support(
        &mut self,
        is_supported: bool,
        is_set: bool,
        description: &'static str,
    ) -> bool {
        if is_set && !is_supported {
            self.omitted_parts.insert(description);
        }
        is_set && is_supported
    }

    fn emit_features(&mut self, image: &Image) {
        for (name, level) in image.features.iter() {
            let record = FeatureLevelRecord {
                name: name.to_owned(),
                feature_level: level,
                ..FeatureLevelRecord::default()
            };
            self.emit_record(record, 0);
        }
    }

    fn emit_registrations(&mut self, image: &Image) {
        for broker in image.brokers.values() {
            let record = self.broker_record(broker);
            self.emit_record(record, self.version.register_broker_record_version());
        }

        let has_controllers = !image.controllers.is_empty();
        if self.check_support(
            self.version.controller_registration(),
            has_controllers,
            "the registrations of controllers",
        ) {
            for controller in image.controllers.values() {
                self.emit_record(controller_record(controller), 0);
            }
        }
    }

    fn broker_record(&mut self, broker: &Broker) -> RegisterBrokerRecord {
        let mut record = RegisterBrokerRecord {
            broker_id: broker.id.0,
            incarnation_id: broker.incarnation,
            broker_epoch: broker.epoch.0,
            rack: broker.rack.clone(),
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
            end_points: broker.endpoints.clone(),
            features: supported_features(&broker.features),
            ..RegisterBrokerRecord::default()
        };

        // The remaining fields are written only if the metadata.version supports them.
        record.is_migrating_zk_broker = self.check_support(
            self.version.supports_migration(),
            broker.is_migrating,
            "the migration state of brokers",
        );

        let has_directories = !broker.directories.is_empty();
        if self.check_support(
            self.version.directory_assignment(),
            has_directories,
            "the log directories of brokers",
        ) {
            record.log_dirs.clone_from(&broker.directories);
        }

        let has_cordoned_directories = broker.cordoned_directories.is_some();
        if self.check_support(
            self.version.cordoned_log_dirs(),
            has_cordoned_directories,
            "the cordoned log directories of brokers",
        ) {
            record
                .cordoned_log_dirs
                .clone_from(&broker.cordoned_directories);
        }
        record
    }

    fn emit_topics(&mut self, image: &Image) {
        for topic in image.topics() {
            let record = TopicRecord {
                name: topic.name().to_owned(),
                topic_id: topic.id(),
                ..TopicRecord::default()
            };
            self.emit_record(record, 0);
            for (id, partition) in topic.partitions() {
                self.emit_partition(topic.id(), id, partition);
            }
        }
    }

    fn emit_partition(&mut self, topic_id: Uuid, id: PartitionId, partition: Partition<'_>) {
        let Record::Partition(record) = &mut self.partition_record.record else {
            unreachable!("`new` creates a PartitionRecord");
        };

        record.partition_id = id.0;
        record.topic_id = topic_id;
        overwrite(&mut record.replicas, partition.replicas());
        overwrite(&mut record.isr, partition.isr());
        overwrite(&mut record.removing_replicas, partition.removing());
        overwrite(&mut record.adding_replicas, partition.adding());
        record.leader = partition.leader();
        record.leader_recovery_state = i8::from(partition.recovering());
        record.leader_epoch = partition.leader_epoch();
        record.partition_epoch = partition.partition_epoch();

        // If the metadata.version has no directories, a reader assumes `DIR_MIGRATING` for every
        // replica. So only other directory ids are reported as omitted.
        let mut directories = partition.directory_ids();
        if self.version.directory_assignment() {
            record.directories.clear();
            record.directories.extend(directories);
        } else if directories.any(|id| id != ids::DIR_MIGRATING) {
            self.omitted_parts.insert("the directories of replicas");
        }
        if self.writes_elr {
            record.eligible_leader_replicas = to_vec_unless_empty(partition.elr());
            record.last_known_elr = to_vec_unless_empty(partition.last_known_elr());
        } else if !partition.elr().is_empty() || !partition.last_known_elr().is_empty() {
            self.omitted_parts
                .insert("the eligible leader replicas of partitions");
        }

        (self.sink)(&self.partition_record);
    }

    fn emit_configs(&mut self, image: &Image) {
        for (resource_type, name, map) in image.configs() {
            for (key, value) in map.iter() {
                let record = ConfigRecord {
                    resource_type,
                    resource_name: name.to_owned(),
                    name: key.to_owned(),
                    value: Some(value.to_owned()),
                    ..ConfigRecord::default()
                };
                self.emit_record(record, 0);
            }
        }
    }

    fn emit_quotas(&mut self, image: &Image) {
        for (entity, values) in image.quotas.iter() {
            for (key, value) in values.iter() {
                self.emit_record(quota_record(entity, key, Some(*value)), 0);
            }
        }
    }

    fn emit_producer_ids(&mut self, image: &Image) {
        if let Some(next_producer_id) = image.next_producer_id {
            let record = ProducerIdsRecord {
                broker_id: -1,
                broker_epoch: -1,
                next_producer_id,
                ..ProducerIdsRecord::default()
            };
            self.emit_record(record, 0);
        }
    }

    fn emit_acls(&mut self, image: &Image) {
        for (id, acl) in image.acls.by_id().iter() {
            self.emit_record(acl.record(*id), 0);
        }
    }

    fn emit_scram(&mut self, image: &Image) {
        if !self.check_support(
            self.version.supports_scram(),
            !image.scram.is_empty(),
            "SCRAM credentials",
        ) {
            return;
        }

        for (key, credential) in image.scram.iter() {
            self.emit_record(credential.record(key), 0);
        }
    }

    fn emit_tokens(&mut self, image: &Image) {
        if !self.check_support(
            self.version.supports_delegation_tokens(),
            !image.tokens.is_empty(),
            "delegation tokens",
        ) {
            return;
        }

        for (id, token) in image.tokens.iter() {
            self.emit_record(token.record(id), 0);
        }
    }
}

fn controller_record(controller: &Controller) -> RegisterControllerRecord {
    RegisterControllerRecord {
        controller_id: controller.id.0,
        incarnation_id: controller.incarnation,
        zk_migration_ready: controller.zk_migration_ready,
        end_points: controller.endpoints.clone(),
        features: supported_features(&controller.features),
        ..RegisterControllerRecord::default()
    }
}

fn supported_features(ranges: &BTreeMap<String, FeatureRange>) -> Vec<SupportedFeature> {
    let features = ranges.iter().map(|(name, (min, max))| SupportedFeature {
        name: name.clone(),
        min_supported_version: *min,
        max_supported_version: *max,
        ..SupportedFeature::default()
    });
    features.collect()
}

/// Replaces the content of `list`, and keeps its memory.
#[inline]
fn overwrite(list: &mut Vec<i32>, brokers: &[i32]) {
    list.clear();
    // For so few items, a loop is faster than a call of `memcpy`.
    for broker in brokers {
        list.push(*broker);
    }
}

fn to_vec_unless_empty(list: &[i32]) -> Option<Vec<i32>> {
    (!list.is_empty()).then(|| list.to_vec())
}
