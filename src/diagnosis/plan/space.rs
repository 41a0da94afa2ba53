//! The sizes of the partitions, and the disk space that the brokers have for a plan.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::directory::Directory;
use kraftd_core::image::{FoundPartition, Image, PartitionKey};
use kraftd_core::types::PartitionId;

/// What the brokers have reported about their log directories. Empty if no broker has answered.
#[derive(Debug, Default)]
pub struct DiskSpace {
    /// The size in bytes of the largest replica of each partition.
    sizes: BTreeMap<PartitionKey, i64>,
    /// The bytes that each broker can receive before `kraftd status` warns of its disk usage.
    spare_by_broker: BTreeMap<i32, i64>,
    /// The brokers with log directories that seem to share a volume. That is a guess, because two
    /// equal disks look the same.
    with_shared_volume: BTreeSet<i32>,
}

impl DiskSpace {
    /// Records the log directories of one broker. `warn_percent` is the disk usage to stay below.
    pub fn add_broker(
        &mut self,
        image: &Image,
        broker: i32,
        directories: &[Directory],
        warn_percent: i64,
    ) {
        let directories =
            Vec::from_iter(directories.iter().filter(|directory| !directory.is_offline));
        let mut least_spare = i64::MAX;
        for directory in &directories {
            // Directories on one volume divide its free space among them.
            let on_same_volume = directories
                .iter()
                .filter(|other| other.shares_volume(directory));
            let sharing_count = on_same_volume.count();
            if sharing_count > 1 {
                self.with_shared_volume.insert(broker);
            }
            let reserve = directory.total / 100 * (100 - warn_percent);
            least_spare = least_spare.min((directory.free - reserve).max(0) / sharing_count as i64);

            for (name, replicas) in &directory.topics {
                let Some(topic) = image.topic_by_name(name) else {
                    continue;
                };
                for &(index, bytes) in replicas {
                    let size = self
                        .sizes
                        .entry(PartitionKey::new(topic.id(), PartitionId(index)))
                        .or_default();
                    *size = bytes.max(*size);
                }
            }
        }

        // A broker spreads new replicas over its directories by count, so the fullest one decides.
        self.spare_by_broker
            .insert(broker, least_spare.saturating_mul(directories.len() as i64));
    }

    /// Whether the broker's spare space rests on the guess that its directories share a volume.
    pub fn assumes_shared_volume(&self, broker: i32) -> bool {
        self.with_shared_volume.contains(&broker)
    }

    /// Whether any broker has reported its log directories.
    pub fn is_known(&self) -> bool {
        !self.spare_by_broker.is_empty()
    }

    pub fn partition_bytes(&self, partition: FoundPartition<'_>) -> Option<i64> {
        self.sizes.get(&partition.key()).copied()
    }

    pub fn spare_bytes(&self, broker: i32) -> Option<i64> {
        self.spare_by_broker.get(&broker).copied()
    }
}
