//! Blank replicas: those that got a new directory while their partition had no leader, so that no
//! leader has filled them.
//!
//! Only the order of records shows this. Snapshots lack it, so comparisons of images ignore it, and
//! an image from a snapshot treats such a replica as one that has data.

use super::{BlankReplica, FoundPartition, Image};
use crate::records::PartitionChangeRecord;
use crate::types::{NodeId, PartitionId};

impl Image {
    /// Whether the broker's replica of this partition is known to be blank. A replica that has
    /// returned to its old directory is not.
    #[must_use]
    pub fn is_blank(&self, partition: FoundPartition<'_>, broker: i32) -> bool {
        let key = (partition.topic.id(), partition.index.0);
        let mut blank_replicas = self.blank_replicas.get(&key).into_iter().flatten();
        blank_replicas.any(|replica| {
            replica.broker == broker
                && replica.old_directory != partition.state.directory_of(broker)
        })
    }

    /// The replicas that this record makes blank: in a partition without a leader, those that it
    /// adds or moves out of an offline directory. Call this before the record is applied.
    pub(super) fn replicas_blanked_by(
        &self,
        record: &PartitionChangeRecord,
    ) -> Option<Vec<BlankReplica>> {
        let new_directories = record.directories.as_ref()?;
        let topic = self.topic_by_id(record.topic_id)?;
        let old = topic.partition(PartitionId(record.partition_id))?;
        if old.leader() >= 0 {
            return None;
        }

        let is_online = |broker: i32, directory| {
            self.broker(NodeId(broker))
                .is_some_and(|registration| registration.has_online_dir(directory))
        };
        let replicas = record.replicas.as_deref().unwrap_or_else(|| old.replicas());
        let mut blank_replicas = Vec::new();
        for (&broker, &new_directory) in replicas.iter().zip(new_directories) {
            let old_directory = old.directory_of(broker);
            if old_directory
                .is_none_or(|directory| directory != new_directory && !is_online(broker, directory))
            {
                blank_replicas.push(BlankReplica {
                    broker,
                    old_directory,
                });
            }
        }
        (!blank_replicas.is_empty()).then_some(blank_replicas)
    }

    /// Updates the blank replicas of a partition after `record` was applied. `blanked` is the
    /// result of [`Self::replicas_blanked_by`] from before.
    pub(super) fn update_blank_replicas(
        &mut self,
        record: &PartitionChangeRecord,
        blanked: Option<Vec<BlankReplica>>,
    ) {
        let key = (record.topic_id, record.partition_id);
        if let Some(mut replicas) = blanked {
            // A replica that is already blank keeps its entry, which names the directory with its
            // data.
            let already_blank = self.blank_replicas.get(&key).map_or(&[][..], Vec::as_slice);
            replicas.retain(|new| already_blank.iter().all(|old| old.broker != new.broker));
            replicas.extend(already_blank);
            self.blank_replicas.insert(key, replicas);
        }

        // With a leader, the replicas of the partition can be filled.
        if record.leader >= 0 && !self.blank_replicas.is_empty() {
            self.blank_replicas.remove(&key);
            // If all partitions have a leader, any remaining entries belong to deleted topics.
            if self.leaderless_count() == 0 {
                self.blank_replicas = Default::default();
            }
        }
    }
}
