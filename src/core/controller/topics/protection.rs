//! Topics that cannot be deleted, and limits on partitions (KIP-578). Both hold for super users,
//! too.

use std::collections::BTreeMap;

use regex::Regex;

use crate::controller::View;
use crate::controller::partitions::rules::Rules;
use crate::controller::safeguards::SafeguardPolicy;
use crate::image::{Image, Partition};
use crate::keys::{self, BROKER_PARTITIONS_MAX, PARTITIONS_MAX, PROTECTED_TOPICS};
use crate::types::{ApiError, ErrorCode, NodeId};

/// Groups and transactions depend on them, so no limit applies.
const INTERNAL: [&str; 4] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__remote_log_metadata",
];

/// Whether brokers create this topic for their own use.
pub(crate) fn is_internal(topic: &str) -> bool {
    INTERNAL.contains(&topic)
}

fn violation(message: String) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

pub(super) struct Protected(Vec<Regex>);

impl Protected {
    pub(super) fn new(view: &View<'_>) -> Self {
        let patterns = keys::split_list(
            SafeguardPolicy::of(view)
                .value(PROTECTED_TOPICS)
                .unwrap_or_default(),
        );
        Self(
            patterns
                .iter()
                .filter_map(|it| keys::pattern::whole(it).ok())
                .collect(),
        )
    }

    pub(super) fn check(&self, topic: &str) -> Result<(), ApiError> {
        match self.0.iter().any(|it| it.is_match(topic)) {
            true => violation(format!(
                "Topic '{topic}' matches {PROTECTED_TOPICS}, so it cannot be deleted."
            )),
            false => Ok(()),
        }
    }
}

/// The counts during one request. A reassignment counts as done.
pub(in crate::controller) struct Limits<'a> {
    image: &'a Image,
    partitions: usize,
    partitions_max: Option<usize>,
    /// The brokers whose count the request has changed.
    replicas: BTreeMap<i32, usize>,
    replicas_max: Option<usize>,
}

impl<'a> Limits<'a> {
    pub(in crate::controller) fn new(view: &View<'a>) -> Self {
        let limit = |key| SafeguardPolicy::of(view).value(key)?.parse().ok();
        Self {
            image: view.image,
            partitions: view.image.partition_count(),
            partitions_max: limit(PARTITIONS_MAX),
            replicas: BTreeMap::new(),
            replicas_max: limit(BROKER_PARTITIONS_MAX),
        }
    }

    /// Counts new partitions with these replicas, unless they exceed a limit.
    pub(super) fn add<'b>(
        &mut self,
        topic: &str,
        lists: impl ExactSizeIterator<Item = &'b [i32]>,
    ) -> Result<(), ApiError> {
        let (total, is_exempt) = (self.partitions + lists.len(), is_internal(topic));
        if let Some(max) = self.partitions_max.filter(|max| total > *max && !is_exempt) {
            return violation(format!(
                "The cluster would have {total} partitions, but {PARTITIONS_MAX} is {max}."
            ));
        }
        self.add_replicas(lists.flatten().copied(), is_exempt)?;
        self.partitions = total;
        Ok(())
    }

    fn add_replicas(
        &mut self,
        ids: impl Iterator<Item = i32>,
        is_exempt: bool,
    ) -> Result<(), ApiError> {
        let Some(max) = self.replicas_max else {
            return Ok(());
        };
        let mut totals = BTreeMap::new();
        ids.for_each(|id| *totals.entry(id).or_insert_with(|| self.count(id)) += 1);
        if let Some((id, total)) = totals.iter().find(|it| *it.1 > max && !is_exempt) {
            return violation(format!(
                "Broker {id} would have {total} replicas, but {BROKER_PARTITIONS_MAX} is {max}."
            ));
        }
        self.replicas.extend(totals);
        Ok(())
    }

    fn count(&self, id: i32) -> usize {
        let changed = self.replicas.get(&id).copied();
        changed.unwrap_or_else(|| self.image.kept_replicas(id))
    }

    /// The brokers that a request drains: it takes all their replicas, or they are down, cordoned
    /// or demoted. `moves` has each partition with its target.
    pub(in crate::controller) fn drained(
        &self,
        view: &View<'a>,
        moves: impl Iterator<Item = (Partition<'a>, Vec<i32>)>,
    ) -> Vec<i32> {
        let (mut removed, rules) = (
            BTreeMap::<i32, usize>::new(),
            Rules::new(SafeguardPolicy::of(view)),
        );
        for (old, target) in moves.take_while(|_| self.replicas_max.is_some()) {
            old.kept_replicas()
                .filter(|id| !target.contains(id))
                .for_each(|id| *removed.entry(id).or_default() += 1);
        }
        let works = |id| {
            view.image
                .broker(NodeId(id))
                .is_some_and(|it| it.is_active() && it.has_uncordoned_dir())
        };
        removed.retain(|id, count| {
            *count >= self.count(*id) || !works(*id) || rules.demoted.contains(*id)
        });
        removed.into_keys().collect()
    }

    /// Counts a reassignment, unless it exceeds a limit and is no part of a drain.
    pub(in crate::controller) fn reassign(
        &mut self,
        topic: &str,
        old: Partition<'_>,
        target: &[i32],
        drained: &[i32],
    ) -> Result<(), ApiError> {
        let added = || {
            target
                .iter()
                .copied()
                .filter(|id| !old.kept_replicas().any(|it| it == *id))
        };
        let removed = || old.kept_replicas().filter(|id| !target.contains(id));
        let is_drain = added().count() <= removed().filter(|id| drained.contains(id)).count();
        self.add_replicas(added(), is_drain || is_internal(topic))?;
        for id in removed() {
            self.replicas.insert(id, self.count(id).saturating_sub(1));
        }
        Ok(())
    }
}
