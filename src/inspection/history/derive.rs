//! What one record changes, derived from the record and the entry that it replaces.
//!
//! The result equals the [differences](super::diff) between the images before and after the record,
//! but its cost does not depend on the size of the image, and no part of the image is copied.

use std::collections::BTreeSet;

use kraftd_core::controller::partitions::partition_change::{RECOVERED, RECOVERING};
use kraftd_core::image::{
    Acl, Broker, ConfigMap, ConfigResource, DelegationToken, Image, PartitionValue, QuotaEntity,
    ScramCredential, ScramKey, TopicRef, configs,
};
use kraftd_core::records::{ClientQuotaRecord, ConfigRecord, FeatureLevelRecord, Record};
use kraftd_core::types::features::KRAFT_VERSION;
use kraftd_core::types::{NodeId, PartitionId, Uuid};

use super::change::{Change, ConfigChange, ConfigKind, Definition, Pair, PartitionChange};
use super::diff::{compare_images, masked_json};
use crate::inspection::tree::leaf::Leaf;

/// What is known of a record's changes before the record is replayed.
#[derive(Debug)]
pub(super) enum PendingChanges {
    /// The record has the whole new value of its entry.
    Known(Vec<Change>),
    /// The replay merges the record into a partition, so the new value is read afterwards.
    Partition {
        topic_id: Uuid,
        index: PartitionId,
        before: Option<PartitionValue>,
        is_unclean: bool,
    },
    /// The replay merges the record into a broker's registration, so the new value is read
    /// afterwards.
    Broker(NodeId, Option<Broker>),
    /// The image before a rare record, or one that does not name the entries that it changes.
    Comparison(Box<Image>),
}

impl PendingChanges {
    /// Captures what `record` will change. `image` must be the state before that record.
    pub(super) fn of(image: &Image, record: &Record, show_secrets: bool) -> Self {
        let broker = |id| Self::Broker(NodeId(id), image.broker(NodeId(id)).cloned());

        match record {
            Record::Partition(new) => Self::of_partition(
                image,
                (new.topic_id, PartitionId(new.partition_id)),
                (new.leader, new.leader_recovery_state),
            ),
            Record::PartitionChange(change) => Self::of_partition(
                image,
                (change.topic_id, PartitionId(change.partition_id)),
                (change.leader, change.leader_recovery_state),
            ),
            Record::RegisterBroker(registration) => broker(registration.broker_id),
            Record::UnregisterBroker(removal) => broker(removal.broker_id),
            Record::BrokerRegistrationChange(change) => broker(change.broker_id),
            Record::FenceBroker(fencing) => broker(fencing.id),
            Record::UnfenceBroker(unfencing) => broker(unfencing.id),
            Record::EndTransaction(_)
            | Record::ClearElr(_)
            | Record::RegisterController(_)
            | Record::UnregisterController(_)
            | Record::ZkMigrationState(_) => Self::Comparison(Box::new(image.clone())),
            _ => Self::Known(changes_of(image, record, show_secrets)),
        }
    }

    fn of_partition(
        image: &Image,
        (topic_id, index): (Uuid, PartitionId),
        (leader, recovery_state): (i32, i8),
    ) -> Self {
        let old = image.partition(topic_id, index).map(|found| found.state);
        let is_unclean = old.is_some_and(|old| {
            let is_recovering = match recovery_state {
                RECOVERING => true,
                RECOVERED => false,
                _ => old.recovering(),
            };
            old.is_unclean_election(leader, is_recovering)
        });

        Self::Partition {
            topic_id,
            index,
            before: old.map(PartitionValue::from),
            is_unclean,
        }
    }

    /// Passes the changes to `sink`. `image` must have the record, and no later one.
    pub(super) fn finish(self, image: &Image, show_secrets: bool, mut sink: impl FnMut(Change)) {
        match self {
            Self::Known(changes) => changes.into_iter().for_each(sink),
            Self::Partition {
                topic_id,
                index,
                before,
                is_unclean,
            } => {
                let Some(found) = image.partition(topic_id, index) else {
                    return;
                };
                let values = Pair::new(before, Some(found.state.into()));
                let change = PartitionChange::new(found.topic, index, values, is_unclean);

                // A PartitionRecord can repeat the state that its partition has.
                if change.values.before.is_none() || !change.fields.is_empty() {
                    sink(Change::Partition(change));
                }
            }
            Self::Broker(id, before) => {
                let after = image.broker(id).cloned();
                if let Some(values) = Pair::changed(before, after) {
                    sink(Change::Broker(id, Box::new(values)));
                }
            }
            Self::Comparison(before) => compare_images(&before, image, show_secrets, sink),
        }
    }
}

/// What a valid record changes in `image`, which must not have it yet. The result is empty unless
/// the record deletes its entry, or has the whole new value.
pub(super) fn changes_of(image: &Image, record: &Record, show_secrets: bool) -> Vec<Change> {
    let acl = |id: Uuid, after: Option<Acl>| {
        let before = image.acls().by_id().get(&id).map(|old| Acl::clone(old));
        Some(Change::Acl(id, Box::new(Pair::changed(before, after)?)))
    };
    let scram = |key: ScramKey, after: Option<&ScramCredential>| {
        let values = Pair::changed(image.scram().get(&key), after)?;
        Some(Change::Scram(
            key,
            masked_json(&values, Leaf::Scram, show_secrets),
        ))
    };
    let token = |id: &String, after: Option<&DelegationToken>| {
        let values = Pair::changed(image.tokens().get(id).map(AsRef::as_ref), after)?;
        let values = masked_json(&values, |token| Leaf::Token(id, token), show_secrets);
        Some(Change::Token(id.clone(), values))
    };

    let change = match record {
        Record::RemoveTopic(removal) => {
            let topic = image.topic_by_id(removal.topic_id);
            return topic.map_or_default(|topic| topic_deletion(topic, show_secrets));
        }
        Record::Config(config) => config_change(image, config, show_secrets),
        Record::ClientQuota(quota) => quota_change(image, quota),
        Record::FeatureLevel(feature) => feature_change(image, feature),
        Record::ProducerIds(block) => {
            let before = image.recorded_next_producer_id();
            Pair::changed(before, Some(block.next_producer_id)).map(Change::ProducerIds)
        }
        Record::AccessControlEntry(added) => acl(added.id, Some(added.into())),
        Record::RemoveAccessControlEntry(removed) => acl(removed.id, None),
        Record::UserScramCredential(set) => {
            scram((set.name.clone(), set.mechanism), Some(&set.into()))
        }
        Record::RemoveUserScramCredential(removed) => {
            scram((removed.name.clone(), removed.mechanism), None)
        }
        Record::DelegationToken(set) => token(&set.token_id, Some(&set.into())),
        Record::RemoveDelegationToken(removed) => token(&removed.token_id, None),
        _ => None,
    };
    Vec::from_iter(change)
}

/// The changes of a topic's creation. `earlier_configs` were stored under its name before that.
pub(super) fn topic_creation(
    topic: TopicRef<'_>,
    earlier_configs: Option<&ConfigMap>,
    show_secrets: bool,
) -> Vec<Change> {
    let definitions = Pair::new(None, Some(Definition::of(topic)));
    let configs = Pair::new(earlier_configs, topic.config());
    topic_with_configs(topic.name(), definitions, &configs, show_secrets)
}

fn topic_deletion(topic: TopicRef<'_>, show_secrets: bool) -> Vec<Change> {
    let definitions = Pair::new(Some(Definition::of(topic)), None);
    let configs = Pair::new(topic.config(), None);
    topic_with_configs(topic.name(), definitions, &configs, show_secrets)
}

/// The change of a whole topic, and then those of its configs, sorted by key.
fn topic_with_configs(
    name: &str,
    definitions: Pair<Definition>,
    configs: &Pair<&ConfigMap>,
    show_secrets: bool,
) -> Vec<Change> {
    let topic_id = definitions.after.as_ref().map(|created| created.id);
    let mut changes = vec![Change::Topic(name.to_owned(), Box::new(definitions))];

    let entries = configs.iter().flat_map(|all| all.iter());
    for key in BTreeSet::from_iter(entries.map(|(key, _)| key)) {
        let [before, after] = configs.map(|all| all.get(key)).map(Option::flatten);
        if let Some(values) = Pair::changed(before, after) {
            changes.push(Change::Config(ConfigChange {
                kind: ConfigKind::WithTopic,
                topic_id,
                ..ConfigChange::new(ConfigResource::topic(name), key, &values, show_secrets)
            }));
        }
    }
    changes
}

fn config_change(image: &Image, record: &ConfigRecord, show_secrets: bool) -> Option<Change> {
    let resource = ConfigResource {
        kind: record.resource_type,
        name: record.resource_name.clone(),
    };
    let before = image
        .config(&resource)
        .and_then(|all| all.get(&record.name));
    let values = Pair::changed(before, record.value.as_deref())?;

    let topic = match resource.kind {
        configs::TOPIC => image.topic_by_name(&resource.name),
        _ => None,
    };
    Some(Change::Config(ConfigChange {
        topic_id: topic.map(TopicRef::id),
        ..ConfigChange::new(resource, &record.name, &values, show_secrets)
    }))
}

fn quota_change(image: &Image, record: &ClientQuotaRecord) -> Option<Change> {
    let entity = QuotaEntity::from(record);
    let quotas = image.quotas().get(&entity);
    let before = quotas.and_then(|all| all.get(&record.key)).copied();
    let after = (!record.remove).then_some(record.value);

    // The bits are compared, so that NaN equals itself.
    let differs = before.map(f64::to_bits) != after.map(f64::to_bits);
    differs.then(|| Change::Quota(entity, record.key.clone(), Pair { before, after }))
}

fn feature_change(image: &Image, record: &FeatureLevelRecord) -> Option<Change> {
    // Only control records set `kraft.version`.
    if record.name == KRAFT_VERSION {
        return None;
    }

    // The image has no entry for a feature at level 0.
    let entry = |level: i16| (level != 0).then_some(level);
    let before = entry(image.features().level(&record.name));
    let values = Pair::changed(before, entry(record.feature_level))?;
    Some(Change::Feature(record.name.clone(), values))
}
