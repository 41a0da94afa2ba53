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

/// Whether a topic belongs to Kafka or a tool. Lists have such topics after those of the users.
pub fn is_internal(topic: &str) -> bool {
    topic.starts_with("__")
}

/// Sorts topics by name, with the internal ones last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TopicKey {
    is_internal: bool,
    name: Arc<str>,
}

/// Counts partitions, and lists the first of them by topic name and index. Clones share the list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionList {
    pub count: usize,
    is_cut: bool,
    /// The number of partitions of each coordinator's topic. Internal topics are the first to be
    /// cut from the list, so they need their own counts.
    coordinator_partitions: [usize; CoordinatorTopic::ALL.len()],
    indexes: Arc<BTreeMap<TopicKey, SmallVec<[i32; 4]>>>,
}

impl PartitionList {
    /// Counts a partition, and lists it if it is among the first `limit`. Partitions may come in
    /// any order, because a scan in the image's order is several times faster than one by name.
    pub fn add(&mut self, limit: usize, partition: FoundPartition<'_>) {
        self.count += 1;
        self.is_cut = self.count > limit;

        let name = partition.topic.name();
        let index = partition.index.0;
        if let Some(topic) = CoordinatorTopic::named(name) {
            self.coordinator_partitions[topic as usize] += 1;
        }

        // A full list takes no partition that sorts after its last entry.
        let is_left_out = self.is_cut
            && self.indexes.last_key_value().is_none_or(|(last, indexes)| {
                (last.is_internal, &*last.name, indexes.last())
                    < (is_internal(name), name, Some(&index))
            });
        if is_left_out {
            return;
        }

        let topics = Arc::make_mut(&mut self.indexes);
        let key = TopicKey {
            is_internal: is_internal(name),
            name: partition.topic.shared_name(),
        };
        let indexes = topics.entry(key).or_default();
        indexes.insert(indexes.partition_point(|listed| *listed < index), index);

        // In a full list, the new entry displaces the last one.
        if self.is_cut
            && let Some(mut last) = topics.last_entry()
        {
            last.get_mut().pop();
            if last.get().is_empty() {
                last.remove();
            }
        }
    }

    pub fn names(&self) -> impl Iterator<Item = PartitionName> {
        self.indexes.iter().flat_map(|(topic, indexes)| {
            indexes.iter().map(|&index| PartitionName {
                topic: Arc::clone(&topic.name),
                index,
            })
        })
    }

    /// The listed partitions that `image` has.
    pub fn find_in<'a>(&self, image: &'a Image) -> impl Iterator<Item = FoundPartition<'a>> {
        self.indexes.iter().flat_map(|(key, indexes)| {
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
        self.indexes.keys().map(|topic| &topic.name)
    }

    /// The coordinators' topics with their numbers of partitions, listed or not.
    pub(crate) fn coordinator_topics(
        &self,
    ) -> impl Iterator<Item = (CoordinatorTopic, usize)> + use<> {
        let counts = CoordinatorTopic::ALL
            .into_iter()
            .zip(self.coordinator_partitions);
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
pub(crate) fn names(listed: &PartitionList) -> Json<'_> {
    Json::array(listed.names().map(|name| name.to_string()))
}
