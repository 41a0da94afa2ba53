//! The difference between two images.
//!
//! Memory that both images share is skipped, so the difference of an image and its fork, or of two
//! images a few records apart, costs only what differs. Everything else is compared by value, so
//! the images may come from different processes with different interned ids and slots.
//!
//! A difference is empty exactly if the images are equal. Open transactions are compared, too; to
//! ignore them, compare the results of [`Image::settled`].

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

use super::merge::{merge, merge_unshared};
use super::{
    Acl, Broker, Controller, DelegationToken, Image, QuotaEntity, ScramCredential, ScramKey,
    ZkMigration,
};
use crate::types::{NodeId, Offset};

/// A quota of an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaKey<'a> {
    /// The entity.
    pub entity: &'a QuotaEntity,
    /// The key of the quota.
    pub key: &'a str,
}

/// An open metadata transaction (KIP-868).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction<'a> {
    /// The offset of the record that began it.
    pub begin: Offset,
    /// Its name.
    pub name: Option<&'a str>,
}

/// The difference between two images; see the module. Each list is in order of its keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Diff<'a> {
    /// Finalized features by name, including `metadata.version`.
    pub features: Vec<Change<&'a str, i16>>,
    /// The state of a migration from ZooKeeper.
    pub zk_migration: Option<Change<(), ZkMigration>>,
    /// Brokers; [`BrokerField::between`] lists the changed fields.
    pub brokers: Vec<Change<NodeId, &'a Broker>>,
    /// Controllers.
    pub controllers: Vec<Change<NodeId, &'a Controller>>,
    /// Topics with the partitions that differ, by name.
    pub topics: Vec<TopicChange<'a>>,
    /// Configurations by key, including those of deleted topics.
    pub configs: Vec<Change<ConfigKey<'a>, &'a str>>,
    /// Client quotas by key.
    pub quotas: Vec<Change<QuotaKey<'a>, f64>>,
    /// The first unused producer id.
    pub next_producer_id: Option<Change<(), i64>>,
    /// Access control entries by id.
    pub acls: Vec<Change<Uuid, &'a Acl>>,
    /// SCRAM credentials, by user and mechanism.
    pub scram: Vec<Change<&'a ScramKey, &'a ScramCredential>>,
    /// Delegation tokens, by id.
    pub tokens: Vec<Change<&'a str, &'a DelegationToken>>,
    /// The open transaction. It also differs if the images before it differ.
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

    /// The same with the topics in the order of storage, in which they are faster to read.
    #[must_use]
    pub fn diff_unordered<'a>(&'a self, after: &'a Self) -> Diff<'a> {
        Diff {
            features: self.diff_features(after),
            zk_migration: single(Some(self.zk_migration), Some(after.zk_migration)),
            brokers: self.diff_brokers(after),
            controllers: merge(&self.controllers, &after.controllers, |a, b| a == b)
                .map(|change| change.map_key(|id| *id))
                .collect(),
            topics: topics::diff(self, after),
            configs: self.configs.diff(&after.configs),
            quotas: self.diff_quotas(after),
            next_producer_id: single(self.next_producer_id, after.next_producer_id),
            acls: merge_unshared(self.acls.by_id(), after.acls.by_id(), |a, b| a == b)
                .map(|change| change.map_key(|id| *id).map_values(|acl| &**acl))
                .collect(),
            scram: merge_unshared(&self.scram, &after.scram, |a, b| a == b).collect(),
            tokens: merge_unshared(&self.tokens, &after.tokens, |a, b| a == b)
                .map(|change| change.map_key(String::as_str).map_values(|token| &**token))
                .collect(),
            transaction: self.diff_transaction(after),
        }
    }

    fn diff_features<'a>(&'a self, after: &'a Self) -> Vec<Change<&'a str, i16>> {
        let (old, new) = (&self.features, &after.features);
        let level = |known: &super::Features| known.metadata_version().map(|version| version.0);
        let first = single(level(old), level(new))
            .map(|change| change.map_key(|()| crate::types::features::METADATA_VERSION));
        let others = merge(&old.others, &new.others, |a, b| a == b)
            .map(|change| change.map_key(String::as_str).map_values(|level| *level));
        let mut all: Vec<_> = first.into_iter().chain(others).collect();
        all.sort_unstable_by_key(|change| change.key);
        all
    }

    fn diff_brokers<'a>(&'a self, after: &'a Self) -> Vec<Change<NodeId, &'a Broker>> {
        if Arc::ptr_eq(&self.brokers, &after.brokers) {
            return Vec::new();
        }
        let same = |a: &Arc<Broker>, b: &Arc<Broker>| Arc::ptr_eq(a, b) || a == b;
        merge(&self.brokers, &after.brokers, same)
            .map(|change| change.map_key(|id| *id).map_values(|broker| &**broker))
            .collect()
    }

    fn diff_quotas<'a>(&'a self, after: &'a Self) -> Vec<Change<QuotaKey<'a>, f64>> {
        let none = super::quotas::NO_VALUES;
        let entities = merge_unshared(&self.quotas, &after.quotas, super::quotas::same_values);
        entities
            .flat_map(|Change { key, before, after }| {
                let (before, after) = (before.unwrap_or(none), after.unwrap_or(none));
                merge(before, after, super::quotas::same_value).map(move |change| {
                    let quota = |name: &'a String| QuotaKey {
                        entity: key,
                        key: name,
                    };
                    change.map_key(quota).map_values(|value| *value)
                })
            })
            .collect()
    }

    fn diff_transaction<'a>(&'a self, after: &'a Self) -> Option<Change<(), OpenTransaction<'a>>> {
        let same = match (&self.transaction, &after.transaction) {
            (None, None) => true,
            (Some(old), Some(new)) => {
                Arc::ptr_eq(old, new)
                    || (old.begin == new.begin
                        && old.name == new.name
                        && old.before.diff(&new.before).is_empty())
            }
            (Some(_), None) | (None, Some(_)) => false,
        };
        (!same).then(|| Change {
            key: (),
            before: self.shown_transaction(),
            after: after.shown_transaction(),
        })
    }

    fn shown_transaction(&self) -> Option<OpenTransaction<'_>> {
        let begin = self.open_transaction()?;
        let name = self.open_transaction_name();
        Some(OpenTransaction { begin, name })
    }
}

/// The change of a single value.
fn single<V: PartialEq>(before: Option<V>, after: Option<V>) -> Option<Change<(), V>> {
    (before != after).then_some(Change {
        key: (),
        before,
        after,
    })
}
