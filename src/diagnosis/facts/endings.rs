//! The outcomes of the replica comparisons that the metadata log records before elections.

use std::collections::BTreeMap;

use kraftd_core::records::comparison::{Comparison, Doubt};
use kraftd_core::types::{Timestamp, Uuid};

/// The replica comparisons in one topic that have ended with the same doubt, or without one.
#[derive(Clone, Debug)]
pub(crate) struct ComparisonGroup {
    /// The latest of these comparisons.
    pub last: Comparison,
    /// The time of the latest such comparison of each partition, by partition index.
    pub times: BTreeMap<i32, Timestamp>,
}

/// The replica comparisons in the log. They are grouped by doubt and then by topic, so that a later
/// election of a partition does not hide an earlier loss. The number of partitions limits the size.
#[derive(Clone, Debug, Default)]
pub(crate) struct ComparisonOutcomes {
    pub by_doubt: BTreeMap<Option<Doubt>, BTreeMap<Uuid, (Timestamp, ComparisonGroup)>>,
}

impl ComparisonOutcomes {
    pub(crate) fn add(&mut self, last: Comparison, time: Timestamp) {
        let topics = self.by_doubt.entry(last.doubt()).or_default();
        let earlier = topics.remove(&last.topic_id);
        let mut times = earlier.map(|(_, group)| group.times).unwrap_or_default();
        times.insert(last.partition, time);
        topics.insert(last.topic_id, (time, ComparisonGroup { last, times }));
    }

    /// The outcome of the comparison that preceded the election of this partition at `time`.
    pub(crate) fn outcome(&self, topic_id: Uuid, index: i32, time: Timestamp) -> Option<&str> {
        let mut groups = self
            .by_doubt
            .values()
            .filter_map(|topics| topics.get(&topic_id));
        let (_, group) = groups.find(|(_, group)| group.times.get(&index) == Some(&time))?;
        Some(group.last.outcome())
    }

    /// The time of the topic's last comparison that left a doubt.
    pub(crate) fn last_doubt(&self, topic_id: Uuid) -> Option<Timestamp> {
        let doubted = self.by_doubt.iter().filter(|(doubt, _)| doubt.is_some());
        let groups = doubted.filter_map(|(_, topics)| topics.get(&topic_id));
        groups.map(|(time, _)| *time).max()
    }

    pub(crate) fn forget(&mut self, topic_id: Uuid) {
        for topics in self.by_doubt.values_mut() {
            topics.remove(&topic_id);
        }
    }
}
