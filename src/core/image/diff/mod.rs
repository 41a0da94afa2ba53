//! The difference between two images.
//!
//! Memory that both images share is skipped. So comparing an image with a changed clone, or two
//! images a few records apart, takes time only for what differs. Everything else is compared by
//! value, so the images may come from different processes with different interned ids and slots.
//!
//! A difference is empty exactly if the images are equal. Open transactions are compared, too; to
//! ignore them, compare the results of [`Image::without_open_transaction`].

mod fields;
#[cfg(test)]
mod tests;
mod topics;

pub use super::configs::ConfigKey;
pub use super::merge::Change;
use std::sync::Arc;

use uuid::Uuid;

pub use fields::{BrokerField, PartitionField};
pub use topics::{TopicChange, TopicChangeKind};

use super::merge::{diff_maps, diff_sorted_entries, diff_unshared_chunks};
use super::{
    Acl, Broker, Controller, DelegationToken, Image, QuotaEntity, ScramCredential, ScramKey,
    ZkMigration,
};
use crate::types::{NodeId, Offset};

/// Identifies one quota of one entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaKey<'a> {
    /// The user, client id or IP address that has the quota.
    pub entity: &'a QuotaEntity,
    /// The key of the quota, such as `producer_byte_rate`.
    pub key: &'a str,
}

/// An open metadata transaction (KIP-868).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction<'a> {
    /// The offset of the record that began the transaction.
    pub begin_offset: Offset,
    /// The name of the transaction, if it has one.
    pub name: Option<&'a str>,
}

/// The difference between two images. Each list is sorted by its keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Diff<'a> {
    /// The changed finalized features by name, including `metadata.version`.
    pub features: Vec<Change<&'a str, i16>>,
    /// The change of the state of a migration from ZooKeeper.
    pub zk_migration: Option<Change<(), ZkMigration>>,
    /// The changed broker registrations. [`BrokerField::between`] lists the changed fields.
    pub brokers: Vec<Change<NodeId, &'a Broker>>,
    /// The changed controller registrations.
    pub controllers: Vec<Change<NodeId, &'a Controller>>,
    /// The changed topics by name, each with the partitions that differ.
    pub topics: Vec<TopicChange<'a>>,
    /// The changed configs, including those of deleted topics.
    pub configs: Vec<Change<ConfigKey<'a>, &'a str>>,
    /// The changed client quotas.
    pub quotas: Vec<Change<QuotaKey<'a>, f64>>,
    /// The change of the first unused producer id.
    pub next_producer_id: Option<Change<(), i64>>,
    /// The changed ACLs by id.
    pub acls: Vec<Change<Uuid, &'a Acl>>,
    /// The changed SCRAM credentials, by user and mechanism.
    pub scram: Vec<Change<&'a ScramKey, &'a ScramCredential>>,
    /// The changed delegation tokens by id.
    pub tokens: Vec<Change<&'a str, &'a DelegationToken>>,
    /// The change of the open transaction. A transaction with the same name and offset also counts
    /// as changed if the images that an abort would restore differ.
    pub transaction: Option<Change<(), OpenTransaction<'a>>>,
}

impl Diff<'_> {
    /// Whether the images are equal.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Image {
    /// The difference to `after`. Costs nothing for a clone and O(n log n) for unrelated images.
    #[must_use]
    pub fn diff<'a>(&'a self, after: &'a Self) -> Diff<'a> {
        let mut diff = self.diff_unordered(after);
        diff.topics.sort_unstable_by_key(|change| change.name);
        diff
    }

    /// Like [`Self::diff`], but the topics are in storage order, not sorted by name. They are
    /// faster to read in that order.
    #[must_use]
    pub fn diff_unordered<'a>(&'a self, after: &'a Self) -> Diff<'a> {
        Diff {
            features: self.diff_features(after),
            zk_migration: value_change(Some(self.zk_migration), Some(after.zk_migration)),
            brokers: self.diff_brokers(after),
            controllers: diff_maps(&self.controllers, &after.controllers, |a, b| a == b)
                .map(|change| change.map_key(|id| *id))
                .collect(),
            topics: topics::diff(self, after),
            configs: self.configs.diff(&after.configs),
            quotas: self.diff_quotas(after),
            next_producer_id: value_change(self.next_producer_id, after.next_producer_id),
            acls: diff_unshared_chunks(self.acls.by_id(), after.acls.by_id(), |a, b| a == b)
                .map(|change| change.map_key(|id| *id).map_values(|acl| &**acl))
                .collect(),
            scram: diff_unshared_chunks(&self.scram, &after.scram, |a, b| a == b).collect(),
            tokens: diff_unshared_chunks(&self.tokens, &after.tokens, |a, b| a == b)
                .map(|change| change.map_key(String::as_str).map_values(|token| &**token))
                .collect(),
            transaction: self.diff_transaction(after),
        }
    }

    fn diff_features<'a>(&'a self, after: &'a Self) -> Vec<Change<&'a str, i16>> {
        let old_features = &self.features;
        let new_features = &after.features;
        let metadata_version_level =
            |features: &super::Features| features.metadata_version().map(|version| version.0);
        let metadata_version_change = value_change(
            metadata_version_level(old_features),
            metadata_version_level(new_features),
        )
        .map(|change| change.map_key(|()| crate::types::features::METADATA_VERSION));
        let other_changes = diff_maps(
            &old_features.other_levels,
            &new_features.other_levels,
            |a, b| a == b,
        )
        .map(|change| change.map_key(String::as_str).map_values(|level| *level));

        let mut changes: Vec<_> = metadata_version_change
            .into_iter()
            .chain(other_changes)
            .collect();
        changes.sort_unstable_by_key(|change| change.key);
        changes
    }

    fn diff_brokers<'a>(&'a self, after: &'a Self) -> Vec<Change<NodeId, &'a Broker>> {
        if Arc::ptr_eq(&self.brokers, &after.brokers) {
            return Vec::new();
        }
        let is_same = |a: &Arc<Broker>, b: &Arc<Broker>| Arc::ptr_eq(a, b) || a == b;
        diff_maps(&self.brokers, &after.brokers, is_same)
            .map(|change| change.map_key(|id| *id).map_values(|broker| &**broker))
            .collect()
    }

    fn diff_quotas<'a>(&'a self, after: &'a Self) -> Vec<Change<QuotaKey<'a>, f64>> {
        let no_values = super::quotas::NO_VALUES;
        let changed_entities =
            diff_unshared_chunks(&self.quotas, &after.quotas, super::quotas::same_values);
        changed_entities
            .flat_map(|Change { key, before, after }| {
                let before = before.unwrap_or(no_values);
                let after = after.unwrap_or(no_values);
                let is_same = |a: &&f64, b: &&f64| super::quotas::same_value(a, b);
                diff_sorted_entries(before.iter(), after.iter(), is_same).map(move |change| {
                    let quota_key = |name: &'a String| QuotaKey {
                        entity: key,
                        key: name,
                    };
                    change.map_key(quota_key).map_values(|value| *value)
                })
            })
            .collect()
    }

    fn diff_transaction<'a>(&'a self, after: &'a Self) -> Option<Change<(), OpenTransaction<'a>>> {
        let is_same = match (&self.transaction, &after.transaction) {
            (None, None) => true,
            (Some(old), Some(new)) => {
                Arc::ptr_eq(old, new)
                    || (old.begin_offset == new.begin_offset
                        && old.name == new.name
                        && old.image_before.diff(&new.image_before).is_empty())
            }
            (Some(_), None) | (None, Some(_)) => false,
        };
        (!is_same).then(|| Change {
            key: (),
            before: self.transaction_summary(),
            after: after.transaction_summary(),
        })
    }

    fn transaction_summary(&self) -> Option<OpenTransaction<'_>> {
        let begin = self.open_transaction()?;
        let name = self.open_transaction_name();
        Some(OpenTransaction {
            begin_offset: begin,
            name,
        })
    }
}

/// The change of a single value, or `None` if it is unchanged.
fn value_change<V: PartialEq>(before: Option<V>, after: Option<V>) -> Option<Change<(), V>> {
    (before != after).then_some(Change {
        key: (),
        before,
        after,
    })
}
