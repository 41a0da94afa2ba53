//! Blank replicas: replicas that got a new log directory while their partition had no leader. They
//! are empty, because there was no leader to fetch from.
//!
//! Only the order of records shows that a replica is blank. Snapshots do not store this fact, so
//! comparisons of images ignore it, and an image from a snapshot assumes that every replica has
//! data.

use super::{BlankReplica, FoundPartition, Image};
use crate::records::PartitionChangeRecord;
use crate::types::{NodeId, PartitionId};

impl Image {
    /// Whether the broker's replica of this partition is known to be blank (empty), because it got
    /// a new directory while the partition had no leader. A replica that has returned to its old
    /// directory is not blank.
    #[must_use]
    pub fn is_blank(&self, partition: FoundPartition<'_>, broker: i32) -> bool {
        let key = (partition.topic.id(), partition.index.0);
        let mut blank_replicas = self.blank_replicas.get(&key).into_iter().flatten();
        blank_replicas.any(|replica| {
            replica.broker == broker
                && replica.old_directory != partition.state.directory_of(broker)
        })
    }

    /// The replicas that this record leaves without data. If the partition has no leader, these are
    /// the replicas that the record adds or moves out of an offline directory. Call this before the
    /// record is applied.
    pub(super) fn replicas_blanked_by(
        &self,
        record: &PartitionChangeRecord,
    ) -> Option<Vec<BlankReplica>> {
        let new_directories = record.directories.as_ref()?;
        let topic = self.topic_by_id(record.topic_id)?;
        let old_partition = topic.partition(PartitionId(record.partition_id))?;
        if old_partition.leader() >= 0 {
            return None;
        }

        let is_online = |broker: i32, directory| {
            self.broker(NodeId(broker))
                .is_some_and(|registration| registration.has_online_dir(directory))
        };
        let replicas = record
            .replicas
            .as_deref()
            .unwrap_or_else(|| old_partition.replicas());
        let mut blank_replicas = Vec::new();
        for (&broker, &new_directory) in replicas.iter().zip(new_directories) {
            let old_directory = old_partition.directory_of(broker);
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

    /// Updates the blank (empty) replicas of a partition after `record` was applied.
    /// `newly_blank_replicas` is what [`Self::replicas_blanked_by`] returned before that.
    pub(super) fn update_blank_replicas(
        &mut self,
        record: &PartitionChangeRecord,
        newly_blank_replicas: Option<Vec<BlankReplica>>,
    ) {
        let key = (record.topic_id, record.partition_id);
        if let Some(mut replicas) = newly_blank_replicas {
            // A replica that is already blank keeps its entry, which names the directory with its
            // data.
            let known_blank_replicas = self.blank_replicas.get(&key).map_or(&[][..], Vec::as_slice);
            replicas.retain(|new| {
                known_blank_replicas
                    .iter()
                    .all(|old| old.broker != new.broker)
            });
            replicas.extend(known_blank_replicas);
            self.blank_replicas.insert(key, replicas);
        }

        // Once the partition has a leader, its blank replicas can fetch the data.
        if record.leader >= 0 && !self.blank_replicas.is_empty() {
            self.blank_replicas.remove(&key);
            // If all partitions have a leader, any remaining entries belong to deleted topics.
            if self.leaderless_count() == 0 {
                self.blank_replicas = Default::default();
            }
        }
    }
}
