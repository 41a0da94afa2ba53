//! How the comparisons in the metadata log have ended.

use std::collections::BTreeMap;

use kraftd_core::records::comparison::{Comparison, Doubt};
use kraftd_core::types::{Timestamp, Uuid};

/// The comparisons in one topic that have ended in the same way.
#[derive(Clone, Debug)]
pub(crate) struct Alike {
    pub last: Comparison,
    /// The last one of each partition.
    pub times: BTreeMap<i32, Timestamp>,
}

/// The comparisons in the log, by their doubt and their topic. So a later election of a partition
/// does not hide an earlier loss. The number of partitions limits the size.
#[derive(Clone, Debug, Default)]
pub(crate) struct Endings {
    pub by_doubt: BTreeMap<Option<Doubt>, BTreeMap<Uuid, (Timestamp, Alike)>>,
}

impl Endings {
    pub(crate) fn add(&mut self, last: Comparison, time: Timestamp) {
        let topics = self.by_doubt.entry(last.doubt()).or_default();
        let earlier = topics.remove(&last.topic_id);
        let mut times = earlier.map(|(_, alike)| alike.times).unwrap_or_default();
        times.insert(last.partition, time);
        topics.insert(last.topic_id, (time, Alike { last, times }));
    }

    /// How the comparison before this election has ended.
    pub(crate) fn outcome(&self, topic_id: Uuid, index: i32, time: Timestamp) -> Option<&str> {
        let mut groups = self
            .by_doubt
            .values()
            .filter_map(|topics| topics.get(&topic_id));
        let (_, alike) = groups.find(|(_, alike)| alike.times.get(&index) == Some(&time))?;
        Some(alike.last.outcome())
    }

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
