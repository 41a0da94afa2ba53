//! Lists of partitions with a limited length.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use kraftd_core::image::{FoundPartition, Image, TopicRef};
use kraftd_core::types::PartitionId;
use kraftd_core::types::format::{EXAMPLES_MAX, examples};
use smallvec::SmallVec;

use crate::applications::CoordinatorTopic;
use crate::json_stream::Json;

/// The most entries in a list, unless the user asks for all of them.
pub(crate) const LISTED_MAX: usize = 100;

/// A topic name and a partition index, displayed as `orders-3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionName {
    pub topic: Arc<str>,
    pub index: i32,
}

impl PartitionName {
    pub(crate) fn of(topic: TopicRef<'_>, PartitionId(index): PartitionId) -> Self {
        let topic = topic.shared_name();
        Self { topic, index }
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The partitions as short lines such as `orders: 0-3, 7`, for a list that has them all. Those of
/// one topic must follow each other. A long list of one topic takes several lines.
pub fn topic_lines(partitions: impl IntoIterator<Item = PartitionName>) -> Vec<String> {
    /// With their topic's name, that many ranges usually fit into a line of a terminal.
    const RANGES_PER_LINE: usize = 10;

    let partitions = Vec::from_iter(partitions);
    let mut lines = Vec::new();
    for of_topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
        let runs = of_topic.chunk_by(|a, b| a.index.checked_add(1) == Some(b.index));
        let ranges = Vec::from_iter(runs.map(|run| match run {
            [first, .., last] => format!("{}-{}", first.index, last.index),
            _ => run[0].index.to_string(),
        }));

        let topic = &of_topic[0].topic;
        let parts = ranges.chunks(RANGES_PER_LINE);
        lines.extend(parts.map(|part| format!("{topic}: {}", part.join(", "))));
    }
    lines
}

/// Whether a topic is internal to Kafka or to a tool. Internal topics are listed after user topics.
pub fn is_internal(topic: &str) -> bool {
    topic.starts_with("__")
}

/// A sort key that orders topics by name, with the internal topics last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TopicKey {
    is_internal: bool,
    name: Arc<str>,
}

/// A count of partitions, with a list of the first few in the order of topic name and index. Clones
/// share the list's memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionList {
    pub count: usize,
    is_cut: bool,
    /// How many of the counted partitions belong to each coordinator topic, such as
    /// `__consumer_offsets`. Internal topics sort last and are dropped first from a full list, so
    /// they are counted separately.
    coordinator_partition_counts: [usize; CoordinatorTopic::ALL.len()],
    indexes_by_topic: Arc<BTreeMap<TopicKey, SmallVec<i32, 4>>>,
}

impl PartitionList {
    /// Counts a partition, and lists it if it is among the first `limit` in sort order. Partitions
    /// may be added in any order, so the caller can scan the image in storage order, which is
    /// several times faster than by name.
    pub fn add(&mut self, limit: usize, partition: FoundPartition<'_>) {
        self.count += 1;
        self.is_cut = self.count > limit;

        let name = partition.topic.name();
        let index = partition.index.0;
        if let Some(topic) = CoordinatorTopic::from_name(name) {
            self.coordinator_partition_counts[topic as usize] += 1;
        }

        // If the list is full, skip a partition that sorts after the list's last entry.
        let is_left_out = self.is_cut
            && self
                .indexes_by_topic
                .last_key_value()
                .is_none_or(|(last_topic, indexes)| {
                    (last_topic.is_internal, &*last_topic.name, indexes.last())
                        < (is_internal(name), name, Some(&index))
                });
        if is_left_out {
            return;
        }

        let topics = Arc::make_mut(&mut self.indexes_by_topic);
        let key = TopicKey {
            is_internal: is_internal(name),
            name: partition.topic.shared_name(),
        };
        let indexes = topics.entry(key).or_default();
        indexes.insert(indexes.partition_point(|listed| *listed < index), index);

        // If the list was already full, drop its last entry to make room for the new entry.
        if self.is_cut
            && let Some(mut last_topic) = topics.last_entry()
        {
            last_topic.get_mut().pop();
            if last_topic.get().is_empty() {
                last_topic.remove();
            }
        }
    }

    pub fn names(&self) -> impl Iterator<Item = PartitionName> {
        self.indexes_by_topic.iter().flat_map(|(topic, indexes)| {
            indexes.iter().map(|&index| PartitionName {
                topic: Arc::clone(&topic.name),
                index,
            })
        })
    }

    /// Looks up the listed partitions in `image`, and skips those that no longer exist.
    pub fn find_in<'a>(&self, image: &'a Image) -> impl Iterator<Item = FoundPartition<'a>> {
        self.indexes_by_topic.iter().flat_map(|(key, indexes)| {
            let topic = image.topic_by_name(&key.name);
            indexes
                .iter()
                .map(|index| PartitionId(*index))
                .filter_map(move |index| {
                    Some(FoundPartition {
                        topic: topic?,
                        index,
                        state: topic?.partition(index)?,
                    })
                })
        })
    }

    pub(crate) fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.indexes_by_topic.keys().map(|topic| &topic.name)
    }

    /// Each coordinator topic that has partitions in the count, with the number of those
    /// partitions. The number includes partitions that were dropped from the list.
    pub(crate) fn coordinator_topics(
        &self,
    ) -> impl Iterator<Item = (CoordinatorTopic, usize)> + use<> {
        let counts = CoordinatorTopic::ALL
            .into_iter()
            .zip(self.coordinator_partition_counts);
        counts.filter(|(_, partitions)| *partitions > 0)
    }

    pub(crate) const fn is_cut(&self) -> bool {
        self.is_cut
    }

    pub(crate) fn examples(&self) -> String {
        examples(&Vec::from_iter(self.names().take(EXAMPLES_MAX)), self.count)
    }
}

/// The names of the listed partitions as a JSON array.
pub(crate) fn partition_names_json(partitions: &PartitionList) -> Json<'_> {
    Json::array(partitions.names().map(|name| name.to_string()))
}
