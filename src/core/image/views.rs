//! The public, read-only types for a topic and a partition of an image.

use uuid::Uuid;

use super::configs::ConfigMap;
use super::directories::Directories;
use super::rows::{ISR_EQUALS_REPLICAS, PartitionRow, Pools, RareFields, Topic};
use crate::types::PartitionId;

/// A topic of an image.
#[derive(Clone, Copy, Debug)]
pub struct TopicRef<'a> {
    pub(super) topic: &'a Topic,
    pub(super) pools: &'a Pools,
}

impl<'a> TopicRef<'a> {
    /// The name of the topic.
    #[must_use]
    pub fn name(self) -> &'a str {
        &self.topic.name
    }

    /// The name of the topic, as a pointer that shares the image's string.
    #[must_use]
    pub fn shared_name(self) -> std::sync::Arc<str> {
        self.topic.name.clone()
    }

    /// The id of the topic.
    #[must_use]
    pub fn id(self) -> Uuid {
        self.topic.id
    }

    /// The dynamic configs of the topic; `None` if it has none.
    #[must_use]
    pub const fn config(self) -> Option<&'a ConfigMap> {
        self.topic.config.as_ref()
    }

    /// How many partitions the topic has.
    #[must_use]
    pub fn partition_count(self) -> usize {
        self.topic.len()
    }

    /// The partition with this index.
    #[must_use]
    pub fn partition(self, id: PartitionId) -> Option<Partition<'a>> {
        let row = self.topic.row(id.0)?;
        Some(Partition {
            row,
            pools: self.pools,
        })
    }

    /// The partitions in order of their index.
    #[inline]
    pub fn partitions(self) -> impl Iterator<Item = (PartitionId, Partition<'a>)> {
        let pools = self.pools;
        self.topic
            .rows()
            .map(move |(id, row)| (id, Partition { row, pools }))
    }
}

/// A partition of an image. Its broker lists keep the order that they had in the record.
#[derive(Clone, Copy)]
pub struct Partition<'a> {
    pub(super) row: &'a PartitionRow,
    pub(super) pools: &'a Pools,
}

/// An owned list of broker ids, which is not interned.
type BrokerIds = smallvec::SmallVec<i32, 4>;

/// A copy of a [`Partition`] that can outlive its image.
#[derive(Clone, Debug, Default)]
pub struct PartitionValue {
    pub replicas: BrokerIds,
    pub directories: Directories,
    pub isr: BrokerIds,
    pub adding: BrokerIds,
    pub removing: BrokerIds,
    pub elr: BrokerIds,
    pub last_known_elr: BrokerIds,
    pub leader: i32,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub recovering: bool,
}

impl From<Partition<'_>> for PartitionValue {
    fn from(partition: Partition<'_>) -> Self {
        Self {
            replicas: partition.replicas().into(),
            directories: partition.directories(),
            isr: partition.isr().into(),
            adding: partition.adding().into(),
            removing: partition.removing().into(),
            elr: partition.elr().into(),
            last_known_elr: partition.last_known_elr().into(),
            leader: partition.leader(),
            leader_epoch: partition.leader_epoch(),
            partition_epoch: partition.partition_epoch(),
            recovering: partition.recovering(),
        }
    }
}

/// Prints only this partition's values. A derived `Debug` would also print the pools, which hold
/// the lists of all partitions.
impl std::fmt::Debug for Partition<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        PartitionValue::from(*self).fmt(f)
    }
}

impl<'a> Partition<'a> {
    /// Whether `broker` has a replica of the partition. The Bloom filter rules out most other
    /// brokers without reading the list of replicas.
    #[inline]
    #[must_use]
    pub fn has_replica(self, broker: i32) -> bool {
        self.row.broker_filter.may_contain(broker) && self.replicas().contains(&broker)
    }

    /// A cheap key for the state of the partition: two partitions of one image with the same key
    /// differ at most in their epochs.
    #[must_use]
    pub const fn state_key(self) -> [u32; 4] {
        let row = self.row;
        [
            row.replicas,
            row.isr,
            row.rare_fields,
            row.leader.cast_unsigned(),
        ]
    }

    /// The assigned brokers; the first one is the preferred leader.
    #[must_use]
    #[inline]
    pub fn replicas(self) -> &'a [i32] {
        self.pools.replicas.value(self.row.replicas)
    }

    /// The in-sync replicas.
    #[must_use]
    #[inline]
    pub fn isr(self) -> &'a [i32] {
        match self.row.isr {
            ISR_EQUALS_REPLICAS => self.replicas(),
            id => self.pools.broker_lists.value(id),
        }
    }

    /// The log directory of each replica, in the order of [`Self::replicas`] (KIP-858). After a
    /// record without directories, each replica has `DIR_MIGRATING`.
    #[must_use]
    pub fn directories(self) -> Directories {
        self.directory_ids().collect()
    }

    /// [`Self::directories`] as an iterator.
    #[inline]
    pub(super) fn directory_ids(self) -> impl Iterator<Item = Uuid> {
        let known_directories = &self.pools.known_directories;
        let replicas = self.replicas().iter();
        let brokers_with_directories =
            replicas.zip(self.pools.directories.value(self.rare_fields().directories));
        brokers_with_directories
            .map(|(broker, directory_ref)| known_directories.id(*broker, *directory_ref))
    }

    /// Replicas that a reassignment adds; [`Self::replicas`] contains them.
    #[must_use]
    #[inline]
    pub fn adding(self) -> &'a [i32] {
        self.pools.broker_list(self.rare_fields().adding)
    }

    /// Replicas that a reassignment removes; [`Self::replicas`] still contains them.
    #[must_use]
    #[inline]
    pub fn removing(self) -> &'a [i32] {
        self.pools.broker_list(self.rare_fields().removing)
    }

    /// The replicas that stay after a reassignment.
    #[inline]
    pub fn kept_replicas(self) -> impl Iterator<Item = i32> {
        let replicas = self.replicas().iter().copied();
        let removing = self.removing();
        replicas.filter(move |id| !removing.contains(id))
    }

    /// The eligible leader replicas (KIP-966).
    #[must_use]
    #[inline]
    pub fn elr(self) -> &'a [i32] {
        self.pools.broker_list(self.rare_fields().elr)
    }

    /// The last known members of the ELR, for an election without other candidates (KIP-966).
    #[must_use]
    #[inline]
    pub fn last_known_elr(self) -> &'a [i32] {
        self.pools.broker_list(self.rare_fields().last_known_elr)
    }

    /// The broker id of the leader, or -1 if there is none.
    #[must_use]
    pub fn leader(self) -> i32 {
        self.row.leader
    }

    /// The leader epoch, which every change record with a leader increments.
    #[must_use]
    pub fn leader_epoch(self) -> i32 {
        self.row.leader_epoch
    }

    /// The partition epoch, which every change record increments.
    #[must_use]
    pub fn partition_epoch(self) -> i32 {
        self.row.partition_epoch
    }

    /// True after an unclean election until the leader has recovered (KIP-704).
    #[must_use]
    #[inline]
    pub fn recovering(self) -> bool {
        self.rare_fields().recovering
    }

    /// Whether a change from this state to `leader` is an election that may lose acknowledged
    /// messages. `is_recovering` is the leader recovery state after the change. It rules out the
    /// end of a reassignment, where a replica can safely join the ISR and become leader in the same
    /// change.
    #[must_use]
    pub fn is_unclean_election(self, leader: i32, is_recovering: bool) -> bool {
        let is_in_isr_or_elr = self.isr().contains(&leader) || self.elr().contains(&leader);
        leader >= 0 && leader != self.leader() && !is_in_isr_or_elr && is_recovering
    }

    /// Whether a reassignment adds or removes replicas.
    #[must_use]
    #[inline]
    pub fn reassigning(self) -> bool {
        let rare_fields = self.rare_fields();
        rare_fields.adding != 0 || rare_fields.removing != 0
    }

    /// Whether the first replica is the leader.
    #[must_use]
    pub fn led_by_preferred(self) -> bool {
        !self.pools.lacks_preferred_leader(self.row)
    }

    /// The directory of the replica on `broker`.
    #[must_use]
    pub fn directory_of(self, broker: i32) -> Option<Uuid> {
        let position = self.replicas().iter().position(|id| *id == broker)?;
        let directory_ref = self
            .pools
            .directories
            .value(self.rare_fields().directories)
            .get(position)?;
        Some(self.pools.known_directories.id(broker, *directory_ref))
    }

    /// Whether the partition has a leader, its ISR equals its list of replicas, and no reassignment
    /// is running. This is fast, because it reads no broker list.
    #[must_use]
    #[inline]
    pub fn is_fully_in_sync(self) -> bool {
        self.row.isr == ISR_EQUALS_REPLICAS && self.leader() >= 0 && !self.reassigning()
    }

    /// Whether the partition's Bloom filter contains all its brokers. A search for the partitions
    /// of a broker would otherwise skip it.
    pub(super) fn has_complete_filter(self) -> bool {
        let is_in_filter = |id: &i32| self.row.broker_filter.may_contain(*id);

        is_in_filter(&self.leader())
            && self.replicas().iter().all(is_in_filter)
            && self.isr().iter().all(is_in_filter)
            && self.elr().iter().all(is_in_filter)
    }

    /// Whether the partition has no reassignment and no (last known) eligible leader replicas.
    #[must_use]
    pub fn has_no_reassignment_or_elr(self) -> bool {
        self.rare_fields().broker_list_ids() == [0; 4]
    }

    #[inline]
    pub(super) fn rare_fields(self) -> RareFields {
        *self.pools.rare_fields.value(self.row.rare_fields)
    }
}

impl PartialEq for Partition<'_> {
    fn eq(&self, other: &Self) -> bool {
        // Every change raises the partition epoch, so most differences show in the first
        // comparison.
        self.partition_epoch() == other.partition_epoch()
            && self.replicas() == other.replicas()
            && self.isr() == other.isr()
            && self.directories() == other.directories()
            && self.adding() == other.adding()
            && self.removing() == other.removing()
            && self.elr() == other.elr()
            && self.last_known_elr() == other.last_known_elr()
            && self.leader() == other.leader()
            && self.leader_epoch() == other.leader_epoch()
            && self.recovering() == other.recovering()
    }
}

impl PartialEq for TopicRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.id() == other.id()
            && self.name() == other.name()
            && self.partition_count() == other.partition_count()
            && self.partitions().eq(other.partitions())
    }
}
