//! Protects topics from deletion, and limits the number of partitions (KIP-578). Both apply to
//! super users, too.

use std::collections::BTreeMap;

use regex::Regex;

use crate::controller::protections::ProtectionPolicy;
use crate::controller::{View, policy_violation};
use crate::image::{Image, Partition};
use crate::keys::{self, BROKER_PARTITIONS_MAX, PARTITIONS_MAX, PROTECTED_TOPICS};
use crate::types::{ApiError, NodeId};

/// Kafka's internal topics. Groups and transactions depend on them, so no partition limit applies
/// to them.
const INTERNAL_TOPICS: [&str; 4] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__remote_log_metadata",
];

/// Whether brokers create this topic for their own use.
pub(crate) fn is_internal(topic: &str) -> bool {
    INTERNAL_TOPICS.contains(&topic)
}

/// The name patterns of the topics that cannot be deleted.
pub(super) struct ProtectedTopics(Vec<Regex>);

impl ProtectedTopics {
    pub(super) fn new(view: &View<'_>) -> Self {
        let config = ProtectionPolicy::of(view).value(PROTECTED_TOPICS);
        let patterns = keys::split_list(config.unwrap_or_default());
        let regexes = patterns
            .iter()
            .filter_map(|pattern| keys::pattern::whole(pattern).ok());
        Self(regexes.collect())
    }

    pub(super) fn check(&self, topic: &str) -> Result<(), ApiError> {
        if self.0.iter().any(|pattern| pattern.is_match(topic)) {
            return Err(policy_violation(format!(
                "Topic '{topic}' matches {PROTECTED_TOPICS}, so it cannot be deleted."
            )));
        }
        Ok(())
    }
}

/// Enforces the limits on partitions per cluster and replicas per broker. It keeps the counts up to
/// date during one request, and counts each reassignment as if it had completed.
pub(in crate::controller) struct PartitionLimits<'a> {
    image: &'a Image,
    partition_count: usize,
    partitions_max: Option<usize>,
    /// The new replica count of each broker whose count the request has changed.
    changed_replica_counts: BTreeMap<i32, usize>,
    broker_replicas_max: Option<usize>,
}

impl<'a> PartitionLimits<'a> {
    pub(in crate::controller) fn new(view: &View<'a>) -> Self {
        let configured_limit = |key| ProtectionPolicy::of(view).value(key)?.parse().ok();
        Self {
            image: view.image,
            partition_count: view.image.partition_count(),
            partitions_max: configured_limit(PARTITIONS_MAX),
            changed_replica_counts: BTreeMap::new(),
            broker_replicas_max: configured_limit(BROKER_PARTITIONS_MAX),
        }
    }

    /// Counts new partitions with these replica lists, or rejects them if they exceed a limit.
    pub(super) fn add_partitions<'b>(
        &mut self,
        topic: &str,
        replica_lists: impl ExactSizeIterator<Item = &'b [i32]>,
    ) -> Result<(), ApiError> {
        let total = self.partition_count + replica_lists.len();
        let is_exempt = is_internal(topic);
        if let Some(max) = self.partitions_max.filter(|max| total > *max && !is_exempt) {
            return Err(policy_violation(format!(
                "The cluster would have {total} partitions, but {PARTITIONS_MAX} is {max}."
            )));
        }

        self.add_replicas(replica_lists.flatten().copied(), is_exempt)?;
        self.partition_count = total;
        Ok(())
    }

    /// Counts one more replica for each of `ids`, or rejects them all if a broker would exceed its
    /// limit.
    fn add_replicas(
        &mut self,
        ids: impl Iterator<Item = i32>,
        is_exempt: bool,
    ) -> Result<(), ApiError> {
        let Some(max) = self.broker_replicas_max else {
            return Ok(());
        };

        let mut new_replica_counts = BTreeMap::new();
        for id in ids {
            *new_replica_counts
                .entry(id)
                .or_insert_with(|| self.replica_count(id)) += 1;
        }

        if !is_exempt
            && let Some((id, total)) = new_replica_counts.iter().find(|(_, total)| **total > max)
        {
            return Err(policy_violation(format!(
                "Broker {id} would have {total} replicas, but {BROKER_PARTITIONS_MAX} is {max}."
            )));
        }
        self.changed_replica_counts.extend(new_replica_counts);
        Ok(())
    }

    fn replica_count(&self, id: i32) -> usize {
        let changed_count = self.changed_replica_counts.get(&id).copied();
        changed_count.unwrap_or_else(|| self.image.kept_replica_count(id))
    }

    /// The brokers that a reassignment request drains. A broker is drained if the request removes
    /// all its replicas, or removes some of them while the broker is down, cordoned or demoted.
    /// `reassignments` has each partition with its target replicas.
    pub(in crate::controller) fn drained_brokers(
        &self,
        view: &View<'a>,
        reassignments: impl Iterator<Item = (Partition<'a>, Vec<i32>)>,
    ) -> Vec<i32> {
        // Drained brokers matter only for exemptions from the limit on replicas per broker.
        if self.broker_replicas_max.is_none() {
            return Vec::new();
        }

        let mut removed_counts = BTreeMap::<i32, usize>::new();
        for (old, target) in reassignments {
            for id in old.kept_replicas().filter(|id| !target.contains(id)) {
                *removed_counts.entry(id).or_default() += 1;
            }
        }

        let demoted_brokers = ProtectionPolicy::of(view).demoted();
        let takes_replicas = |id| {
            view.image
                .broker(NodeId(id))
                .is_some_and(|broker| broker.is_active() && broker.has_uncordoned_dir())
        };
        removed_counts.retain(|id, removed_count| {
            *removed_count >= self.replica_count(*id)
                || !takes_replicas(*id)
                || demoted_brokers.contains(*id)
        });
        removed_counts.into_keys().collect()
    }

    /// Counts a reassignment, or rejects it if a broker would exceed its replica limit. A
    /// reassignment that only moves replicas away from `drained_brokers` is never rejected.
    pub(in crate::controller) fn add_reassignment(
        &mut self,
        topic: &str,
        old: Partition<'_>,
        target: &[i32],
        drained_brokers: &[i32],
    ) -> Result<(), ApiError> {
        let added_replicas = || {
            target
                .iter()
                .copied()
                .filter(|id| !old.kept_replicas().any(|kept| kept == *id))
        };
        let removed_replicas = || old.kept_replicas().filter(|id| !target.contains(id));

        let is_drain = added_replicas().count()
            <= removed_replicas()
                .filter(|id| drained_brokers.contains(id))
                .count();
        self.add_replicas(added_replicas(), is_drain || is_internal(topic))?;
        for id in removed_replicas() {
            self.changed_replica_counts
                .insert(id, self.replica_count(id).saturating_sub(1));
        }
        Ok(())
    }
}
