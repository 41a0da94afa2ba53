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

/// The length of lists, unless all entries are requested.
pub(crate) const LISTED_MAX: usize = 100;

/// Written `orders-3`.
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

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TopicKey {
    is_internal: bool,
    name: Arc<str>,
}

/// A number of partitions, and the first of them by topic and index. Clones share their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    pub count: usize,
    is_cut: bool,
    /// Internal topics are the first to be cut from the list, so they have their own counts.
    of_coordinators: [usize; CoordinatorTopic::ALL.len()],
    indexes: Arc<BTreeMap<TopicKey, SmallVec<[i32; 4]>>>,
}

impl Listed {
    /// Partitions may come in any order: a visit in the order of storage is several times faster
    /// than one by name.
    pub fn add(&mut self, limit: usize, found: FoundPartition<'_>) {
        self.count += 1;
        self.is_cut = self.count > limit;
        let (name, index) = (found.topic.name(), found.index.0);
        if let Some(topic) = CoordinatorTopic::named(name) {
            self.of_coordinators[topic as usize] += 1;
        }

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
            name: found.topic.shared_name(),
        };
        let indexes = topics.entry(key).or_default();
        indexes.insert(indexes.partition_point(|known| *known < index), index);
        if let Some(mut last) = topics.last_entry().filter(|_| self.is_cut) {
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
        let counts = CoordinatorTopic::ALL.into_iter().zip(self.of_coordinators);
        counts.filter(|(_, partitions)| *partitions > 0)
    }

    pub(crate) const fn is_cut(&self) -> bool {
        self.is_cut
    }

    pub(crate) fn examples(&self) -> String {
        examples(&Vec::from_iter(self.names().take(EXAMPLES_MAX)), self.count)
    }
}

pub(crate) fn names(listed: &Listed) -> Json<'_> {
    Json::array(listed.names().map(|name| name.to_string()))
}
