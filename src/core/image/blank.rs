//! The replicas that got a new directory while their partition had no leader: no leader has filled
//! them.
//!
//! Only the order of records shows this. Snapshots lack it, so comparisons of images ignore it, and
//! an image from a snapshot takes such a replica for one that has data.

use super::{Blank, FoundPartition, Image};
use crate::records::PartitionChangeRecord;
use crate::types::{NodeId, PartitionId};

impl Image {
    /// Whether the replica of this broker is known to be such a replica.
    #[must_use]
    pub fn is_blank(&self, found: FoundPartition<'_>, broker: i32) -> bool {
        let (topic, index, partition) = (found.topic, found.index, found.state);
        let known = self.blank.get(&(topic.id(), index.0));
        let mut known = known.into_iter().flatten();
        known.any(|it| it.0 == broker && it.1 != partition.directory_of(broker))
    }

    /// The replicas of a partition without a leader that this record adds, or moves out of an
    /// offline directory.
    pub(super) fn blanked_by(&self, record: &PartitionChangeRecord) -> Option<Vec<Blank>> {
        let directories = record.directories.as_ref()?;
        let old = self
            .topic_by_id(record.topic_id)?
            .partition(PartitionId(record.partition_id));
        let old = old.filter(|it| it.leader() < 0)?;
        let replicas = record.replicas.as_deref().unwrap_or_else(|| old.replicas());
        let blank = replicas.iter().zip(directories).filter(|(id, new)| {
            let is_online = |it| {
                self.broker(NodeId(**id))
                    .is_some_and(|own| own.has_online_dir(it))
            };
            old.directory_of(**id)
                .is_none_or(|it| it != **new && !is_online(it))
        });
        Some(Vec::from_iter(
            blank.map(|(id, _)| (*id, old.directory_of(*id))),
        ))
        .filter(|it| !it.is_empty())
    }

    /// After the record was applied, with the result of [`Self::blanked_by`] from before.
    pub(super) fn note_blank(&mut self, record: &PartitionChangeRecord, blank: Option<Vec<Blank>>) {
        let key = (record.topic_id, record.partition_id);
        if let Some(mut blank) = blank {
            let known = self.blank.get(&key).map_or(&[][..], Vec::as_slice);
            blank.retain(|new| known.iter().all(|it| it.0 != new.0));
            blank.extend(known);
            self.blank.insert(key, blank);
        }
        if record.leader >= 0 && !self.blank.is_empty() {
            self.blank.remove(&key);
            // Only the partitions of deleted topics can be left.
            if self.leaderless_count() == 0 {
                self.blank = Default::default();
            }
        }
    }
}
