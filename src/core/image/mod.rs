//! The cluster metadata in memory: the result of a snapshot and the log after it.
//!
//! Only [`Image::replay`] changes an [`Image`]; it has one arm for each record type. A clone is
//! O(1): unchanged parts are shared, and a change copies only what it touches. So images can be
//! published, kept until their offset is committed, or given to a snapshot writer at no cost.
//!
//! Each topic has a *slot*, a small number that indexes the tables of topics. Each partition is a
//! *row* of fixed size, which refers to its lists of brokers by their ids in a *pool* of interned
//! values.
//!
//! Images are compared by value: ids of interned lists and slots of topics may differ between two
//! nodes and are not visible. Iterators are sorted by name, id or index unless they say otherwise.
//!
//! Invariants, checked by [`Image::check`] (the last one by tests). The replay also asserts parts
//! of 1, 5 and 6, which hold for every log:
//!
//! 1. lookups by name, by id and by folded name (with `_` for `.`) find exactly the existing
//!    topics;
//! 2. the ISR and the added and removed replicas are replicas of the partition, and no eligible
//!    leader is in the ISR;
//! 3. a partition has as many directories as replicas;
//! 4. the leader is none or an in-sync replica, and epochs are not negative;
//! 5. the stored counts and filters, and the copy of its config that each topic keeps, are correct;
//! 6. the pools contain all values that rows use, and few others;
//! 7. replaying the records of [`Image::emit`] on an empty image gives an equal image.

mod acls;
mod blank;
mod brokers;
mod check;
pub mod configs;
mod controllers;
pub mod diff;
mod directories;
mod emit;
pub mod epoch_bump;
mod features;
mod filters;
mod merge;
mod quotas;
mod replay;
mod replay_topics;
pub mod replayer;
mod replicas;
mod rows;
mod scan;
mod scram;
mod store;
mod sweep;
mod tallies;
#[cfg(test)]
mod tests;
mod tokens;
mod topics;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use acls::{Acl, Acls};
pub use brokers::{Broker, BrokerPhase, FeatureRange, unique_endpoints};
use configs::Configs;
pub use configs::{ConfigMap, ConfigResource};
pub use controllers::Controller;
pub use directories::Directories;
pub use emit::OmittedParts;
pub use features::Features;
pub use quotas::{QuotaEntity, QuotaValues, quota_record};
pub use replay::ReplayFault;
pub use scan::{FoundPartition, PartitionKey, ScanPosition};
pub use scram::{ScramCredential, ScramKey};
pub use store::ordered::OrderedMap;
pub use tokens::DelegationToken;
use topics::Topics;
use uuid::Uuid;
pub use views::{Partition, PartitionValue, TopicRef};

pub use crate::records::Endpoint;
use crate::types::{NodeId, Offset};

/// The state of a migration from ZooKeeper (Kafka 3.4 to 3.9).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ZkMigration {
    /// No migration was started, or it has finished.
    #[default]
    Done,
    /// The migration is waiting for the brokers (state 2, PRE_MIGRATION).
    Waiting,
    /// Changes are also written to ZooKeeper (state 1, MIGRATION).
    Running,
}

/// The metadata of a cluster at one offset of the log. See [the module's documentation](self).
#[derive(Clone, Debug, Default)]
pub struct Image {
    features: Arc<Features>,
    zk_migration: ZkMigration,
    has_omitted_fields: bool,
    brokers: Arc<BTreeMap<NodeId, Arc<Broker>>>,
    /// The offset of each broker's latest registration. Ignored by comparisons: after loading a
    /// snapshot it is the end of the snapshot.
    registered_at: Arc<BTreeMap<NodeId, Offset>>,
    /// The registered log directories, each with its broker.
    directory_owners: Arc<BTreeSet<(Uuid, NodeId)>>,
    controllers: Arc<BTreeMap<NodeId, Controller>>,
    topics: Topics,
    /// The replicas that are known to be empty, by topic id and partition index; see
    /// [`Self::is_blank`].
    blank_replicas: OrderedMap<(Uuid, i32), Vec<BlankReplica>>,
    configs: Configs,
    quotas: OrderedMap<QuotaEntity, QuotaValues>,
    next_producer_id: Option<i64>,
    acls: Acls,
    scram: OrderedMap<ScramKey, ScramCredential>,
    tokens: OrderedMap<String, Arc<DelegationToken>>,
    transaction: Option<Arc<Transaction>>,
}

/// A replica without data: it got a new directory while its partition had no leader.
#[derive(Clone, Copy, Debug)]
struct BlankReplica {
    broker: i32,
    /// The directory that has the replica's data. `None` if the replica is new.
    old_directory: Option<Uuid>,
}

/// An open metadata transaction (KIP-868).
#[derive(Clone, Debug, PartialEq)]
struct Transaction {
    name: Option<String>,
    begin_offset: Offset,
    /// The image before the transaction, which an abort restores.
    image_before: Image,
}

/// Identifies the set of topics in an image, without keeping their partitions in memory.
pub struct TopicSet(store::index::Index);

impl TopicSet {
    /// Whether no topic was created or deleted between this set and `later`. A topic that was
    /// created and deleted again counts as a change.
    #[must_use]
    pub fn is_same(&self, later: &Self) -> bool {
        self.0.is_same(&later.0)
    }

    /// The slots (positions in the topic table) whose topic was created or deleted between this set
    /// and `later`. A slot can occur twice. Both sets must come from the same process. See
    /// [`Image::topic_in_slot`].
    pub fn changed_slots<'a>(&'a self, later: &'a Self) -> impl Iterator<Item = usize> {
        self.0
            .positions_missing_in(&later.0)
            .chain(later.0.positions_missing_in(&self.0))
    }
}

impl Image {
    /// The current set of topics, for a cheap comparison with a later image.
    #[must_use]
    pub fn topic_set(&self) -> TopicSet {
        TopicSet(self.topics.by_id.clone())
    }

    /// The image of an empty log.
    #[must_use]
    pub fn empty() -> Self {
        Self::default()
    }

    /// The finalized features.
    #[must_use]
    pub fn features(&self) -> &Features {
        &self.features
    }

    /// The state of a migration from ZooKeeper. As in Kafka 4, snapshots leave it out, so
    /// comparisons of images ignore it.
    #[must_use]
    pub fn zk_migration(&self) -> ZkMigration {
        self.zk_migration
    }

    /// Whether a replayed record had tagged fields that only a fork or a newer release knows. The
    /// image drops such fields, because it does not know how later records change them. Comparisons
    /// of images ignore this flag.
    #[must_use]
    pub fn has_omitted_fields(&self) -> bool {
        self.has_omitted_fields
    }

    /// All registered brokers.
    #[must_use]
    pub fn brokers(&self) -> &BTreeMap<NodeId, Arc<Broker>> {
        &self.brokers
    }

    /// The brokers that have registered this log directory, in ascending order.
    pub fn owners_of_directory(&self, directory: Uuid) -> impl DoubleEndedIterator<Item = NodeId> {
        let all_brokers = (directory, NodeId(i32::MIN))..=(directory, NodeId(i32::MAX));
        self.directory_owners.range(all_brokers).map(|(_, id)| *id)
    }

    /// Removes the entries of the brokers that are not registered.
    pub(crate) fn retain_registered<V>(&self, by_broker: &mut BTreeMap<NodeId, V>) {
        // Both maps are sorted, and one pass is much quicker than a lookup for each entry.
        let mut registered = self.brokers.keys().peekable();
        by_broker.retain(|id, _| {
            while registered.next_if(|other| *other < id).is_some() {}
            registered.peek() == Some(&id)
        });
    }

    /// The registration of a broker, if it has one.
    #[must_use]
    pub fn broker(&self, id: NodeId) -> Option<&Broker> {
        self.brokers.get(&id).map(|broker| &**broker)
    }

    /// The offset of the broker's latest registration record. For a record from a snapshot, this is
    /// the offset that was passed to [`Self::replay`]. The offset differs from the broker epoch if
    /// the same incarnation registered again. Equal images may have different offsets.
    #[must_use]
    pub fn registered_at(&self, id: NodeId) -> Option<Offset> {
        self.registered_at.get(&id).copied()
    }

    /// All registered controllers.
    #[must_use]
    pub fn controllers(&self) -> &BTreeMap<NodeId, Controller> {
        &self.controllers
    }

    /// How many topics there are.
    #[must_use]
    pub fn topic_count(&self) -> usize {
        self.topics.slots.len()
    }

    /// How many partitions there are.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.topics.tallies.partition_count
    }

    /// How many partitions have no leader.
    #[must_use]
    pub fn leaderless_count(&self) -> usize {
        self.topics.tallies.leaderless_count
    }

    /// How many partitions are not led by their first replica.
    #[must_use]
    pub fn not_led_by_preferred_count(&self) -> usize {
        self.topics.tallies.not_led_by_preferred
    }

    /// How many replicas a broker will have once all reassignments have ended.
    #[must_use]
    pub fn kept_replica_count(&self, broker: i32) -> usize {
        self.topics.tallies.kept_replica_count(broker)
    }

    /// A digest of the set of topics: the sum of their ids, which are random and so need no hash.
    /// Controllers compare their digests with each other, so all releases must compute the same
    /// value.
    #[must_use]
    pub const fn topic_id_sum(&self) -> i64 {
        self.topics.id_sum
    }

    /// The topic in a slot, if the slot is used. A slot is a position in the topic table. A topic
    /// keeps its slot in all images that are derived from this one.
    #[must_use]
    pub fn topic_in_slot(&self, slot: usize) -> Option<TopicRef<'_>> {
        self.topics
            .topic_in_slot(slot)
            .map(|topic| self.topic_ref(topic))
    }

    /// The slot (position in the topic table) of the topic with this name.
    #[must_use]
    pub fn slot_of(&self, name: &str) -> Option<usize> {
        self.topics.slot_by_name(name)
    }

    /// All topics with their slots, in the order of the slots.
    pub fn topics_in_slots(&self) -> impl Iterator<Item = (usize, TopicRef<'_>)> + Clone {
        let slots = self.topics.slots.range();
        slots.filter_map(|slot| Some((slot, self.topic_in_slot(slot)?)))
    }

    /// The topic with this name.
    #[must_use]
    pub fn topic_by_name(&self, name: &str) -> Option<TopicRef<'_>> {
        self.topic_in_slot(self.slot_of(name)?)
    }

    /// The topic with this id.
    #[must_use]
    pub fn topic_by_id(&self, id: Uuid) -> Option<TopicRef<'_>> {
        self.topic_in_slot(self.topics.slot_by_id(id)?)
    }

    /// All topics in the order of their names. This sorts them, which takes O(n log n).
    pub fn topics(&self) -> impl Iterator<Item = TopicRef<'_>> {
        let mut topics: Vec<_> = self.topics_unordered().collect();
        topics.sort_unstable_by_key(|topic| topic.name());
        topics.into_iter()
    }

    /// All topics in an arbitrary order, which may differ between equal images.
    pub fn topics_unordered(&self) -> impl Iterator<Item = TopicRef<'_>> {
        self.topics.slots.iter().map(|topic| self.topic_ref(topic))
    }

    /// The sorted names of other topics that differ from `name` only in `.` and `_`. Kafka does not
    /// allow such topics together.
    #[must_use]
    pub fn colliding_topics(&self, name: &str) -> Vec<&str> {
        let topics = self.topics.colliding_topics(name);
        let mut names: Vec<&str> = topics.into_iter().map(|topic| &*topic.name).collect();
        names.sort_unstable();
        names
    }

    /// The dynamic configs of a resource; `None` if it has none.
    #[must_use]
    pub fn config(&self, resource: &ConfigResource) -> Option<&ConfigMap> {
        self.configs.get(resource.kind, &resource.name)
    }

    /// The dynamic configs of one node, without the cluster-wide defaults; `None` if it has none.
    #[must_use]
    pub fn node_config(&self, id: NodeId) -> Option<&ConfigMap> {
        self.configs.of_node(id)
    }

    /// The dynamic configs of a topic; `None` if it has none.
    #[must_use]
    pub fn topic_config(&self, topic: &str) -> Option<&ConfigMap> {
        self.configs.get(configs::TOPIC, topic)
    }

    /// All configured resources, in order of type and name.
    pub fn configs(&self) -> impl Iterator<Item = (i8, &str, &ConfigMap)> {
        self.configs.iter()
    }

    /// The configured resources of one type, in order of their names.
    pub fn configs_of(&self, kind: i8) -> impl Iterator<Item = (&str, &ConfigMap)> {
        self.configs.of_kind(kind)
    }

    /// All client quotas.
    #[must_use]
    pub const fn quotas(&self) -> &OrderedMap<QuotaEntity, QuotaValues> {
        &self.quotas
    }

    /// The first unused producer id.
    #[must_use]
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id.unwrap_or(0)
    }

    /// The first unused producer id; `None` if no record has set it.
    #[must_use]
    pub fn recorded_next_producer_id(&self) -> Option<i64> {
        self.next_producer_id
    }

    /// All access control entries.
    #[must_use]
    pub const fn acls(&self) -> &Acls {
        &self.acls
    }

    /// All SCRAM credentials.
    #[must_use]
    pub const fn scram(&self) -> &OrderedMap<ScramKey, ScramCredential> {
        &self.scram
    }

    /// The SCRAM credentials of one user, by mechanism.
    pub fn scram_of<'a>(
        &'a self,
        user: &'a str,
    ) -> impl Iterator<Item = (i8, &'a ScramCredential)> {
        let first_position = self.scram.locate(|(name, _)| name.as_str() < user);
        let credentials = self.scram.iter_at(first_position);
        credentials.map_while(move |((name, mechanism), credential)| {
            (name == user).then_some((*mechanism, credential))
        })
    }

    /// All delegation tokens.
    #[must_use]
    pub const fn tokens(&self) -> &OrderedMap<String, Arc<DelegationToken>> {
        &self.tokens
    }

    /// The offset of the record that began the open metadata transaction, if one is open.
    #[must_use]
    pub fn open_transaction(&self) -> Option<Offset> {
        self.transaction
            .as_ref()
            .map(|transaction| transaction.begin_offset)
    }

    /// The name of the open metadata transaction.
    #[must_use]
    pub fn open_transaction_name(&self) -> Option<&str> {
        self.transaction.as_ref()?.name.as_deref()
    }

    /// The image without the records of an open transaction. This is the state that is published
    /// and written to snapshots.
    #[must_use]
    pub fn without_open_transaction(&self) -> &Self {
        match &self.transaction {
            Some(transaction) => &transaction.image_before,
            None => self,
        }
    }

    /// Makes a stored topic readable, by pairing it with the pools of interned lists that its
    /// partitions refer to.
    fn topic_ref<'a>(&'a self, topic: &'a rows::Topic) -> TopicRef<'a> {
        TopicRef {
            topic,
            pools: &self.topics.pools,
        }
    }
}

impl PartialEq for Image {
    fn eq(&self, other: &Self) -> bool {
        let topics_equal = self.topics.slots.is_same(&other.topics.slots)
            || (self.topic_count() == other.topic_count()
                && self.partition_count() == other.partition_count()
                && self
                    .topics_unordered()
                    .all(|topic| other.topic_by_id(topic.id()) == Some(topic)));

        topics_equal
            && self.configs == other.configs
            && self.features == other.features
            && self.brokers == other.brokers
            && self.controllers == other.controllers
            && quotas::same_quotas(&self.quotas, &other.quotas)
            && self.next_producer_id == other.next_producer_id
            && self.acls == other.acls
            && self.scram == other.scram
            && self.tokens == other.tokens
            && self.transaction == other.transaction
    }
}
