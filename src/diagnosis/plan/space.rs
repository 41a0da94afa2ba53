//! The partition sizes and the brokers' free disk space, which a reassignment plan takes into
//! account.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::directory::Directory;
use kraftd_core::image::{FoundPartition, Image, PartitionKey};
use kraftd_core::types::PartitionId;

/// What the brokers have reported about their log directories. Empty if no broker has answered.
#[derive(Debug, Default)]
pub struct DiskSpace {
    /// The size in bytes of the largest replica of each partition.
    bytes_by_partition: BTreeMap<PartitionKey, i64>,
    /// The bytes that each broker can receive before `kraftd status` warns of its disk usage.
    spare_bytes_by_broker: BTreeMap<i32, i64>,
    /// The brokers with log directories that seem to share a volume. That is only a guess, because
    /// two separate disks with the same size and usage look like one volume.
    shared_volume_brokers: BTreeSet<i32>,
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
        let mut least_spare_bytes = i64::MAX;
        for directory in &directories {
            // Directories on one volume divide its free space among them.
            let same_volume_directories = directories
                .iter()
                .filter(|other| other.shares_volume(directory));
            let sharing_count = same_volume_directories.count();
            if sharing_count > 1 {
                self.shared_volume_brokers.insert(broker);
            }
            let reserved_bytes = directory.total / 100 * (100 - warn_percent);
            least_spare_bytes = least_spare_bytes
                .min((directory.free - reserved_bytes).max(0) / sharing_count as i64);

            for (name, replicas) in &directory.topics {
                let Some(topic) = image.topic_by_name(name) else {
                    continue;
                };
                for &(index, bytes) in replicas {
                    let size = self
                        .bytes_by_partition
                        .entry(PartitionKey::new(topic.id(), PartitionId(index)))
                        .or_default();
                    *size = bytes.max(*size);
                }
            }
        }

        // A broker spreads new replicas over its directories by count, and not by free space. So
        // assume that each directory can take only as much as the fullest one.
        self.spare_bytes_by_broker.insert(
            broker,
            least_spare_bytes.saturating_mul(directories.len() as i64),
        );
    }

    /// Whether [`Self::spare_bytes`] for this broker relies on the guess that some of its log
    /// directories share a volume.
    pub fn assumes_shared_volume(&self, broker: i32) -> bool {
        self.shared_volume_brokers.contains(&broker)
    }

    /// Whether any broker has reported its log directories.
    pub fn is_known(&self) -> bool {
        !self.spare_bytes_by_broker.is_empty()
    }

    pub fn partition_bytes(&self, partition: FoundPartition<'_>) -> Option<i64> {
        self.bytes_by_partition.get(&partition.key()).copied()
    }

    pub fn spare_bytes(&self, broker: i32) -> Option<i64> {
        self.spare_bytes_by_broker.get(&broker).copied()
    }
}
