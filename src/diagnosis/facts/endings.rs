//! Before some elections, the controller compares the logs of a partition's replicas, and records
//! the result in the metadata log. This module collects those results.

use std::collections::BTreeMap;

use kraftd_core::records::comparison::{Comparison, Doubt};
use kraftd_core::types::{Timestamp, Uuid};

/// The comparisons of replica logs in one topic that share a [`Doubt`], which is the reason why the
/// election may have lost messages. Comparisons without such a reason form a group, too.
#[derive(Clone, Debug)]
pub(crate) struct ComparisonGroup {
    /// The latest of these comparisons.
    pub last_comparison: Comparison,
    /// The time of the latest such comparison of each partition, by partition index.
    pub time_by_partition: BTreeMap<i32, Timestamp>,
}

/// The comparisons of replica logs that the metadata log has recorded. They are grouped by
/// [`Doubt`] (why the election may have lost messages) and then by topic, so that a later safe
/// election does not overwrite an earlier possible loss. A group has at most one entry per
/// partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct ComparisonOutcomes {
    pub by_doubt: BTreeMap<Option<Doubt>, BTreeMap<Uuid, (Timestamp, ComparisonGroup)>>,
    /// The highest log end offset that a compared replica of each topic has reported.
    highest_log_ends: BTreeMap<Uuid, i64>,
}

impl ComparisonOutcomes {
    pub(crate) fn add(&mut self, comparison: Comparison, time: Timestamp) {
        let topic_id = comparison.topic_id;
        for end in comparison.replicas.iter().filter_map(|replica| replica.end) {
            let highest_end = self.highest_log_ends.entry(topic_id).or_default();
            *highest_end = end.max(*highest_end);
        }

        let topics = self.by_doubt.entry(comparison.doubt()).or_default();
        let earlier_times = topics
            .remove(&topic_id)
            .map(|(_, group)| group.time_by_partition);
        let mut time_by_partition = earlier_times.unwrap_or_default();
        time_by_partition.insert(comparison.partition, time);

        let group = ComparisonGroup {
            last_comparison: comparison,
            time_by_partition,
        };
        topics.insert(topic_id, (time, group));
    }

    /// The outcome of the comparison that preceded the election of this partition at `time`.
    pub(crate) fn outcome(&self, topic_id: Uuid, index: i32, time: Timestamp) -> Option<&str> {
        let mut groups = self
            .by_doubt
            .values()
            .filter_map(|topics| topics.get(&topic_id));
        let (_, group) =
            groups.find(|(_, group)| group.time_by_partition.get(&index) == Some(&time))?;
        Some(group.last_comparison.outcome())
    }

    /// The time of the topic's last comparison after which the election may have lost messages.
    pub(crate) fn last_possible_loss_time(&self, topic_id: Uuid) -> Option<Timestamp> {
        let entries_with_doubt = self.by_doubt.iter().filter(|(doubt, _)| doubt.is_some());
        let groups = entries_with_doubt.filter_map(|(_, topics)| topics.get(&topic_id));
        groups.map(|(time, _)| *time).max()
    }

    /// Whether replicas of this topic have reported their logs, and each log ended at offset 0.
    pub(crate) fn were_all_logs_empty(&self, topic_id: Uuid) -> bool {
        self.highest_log_ends.get(&topic_id) == Some(&0)
    }

    pub(crate) fn forget_topic(&mut self, topic_id: Uuid) {
        self.highest_log_ends.remove(&topic_id);
        for topics in self.by_doubt.values_mut() {
            topics.remove(&topic_id);
        }
    }
}
