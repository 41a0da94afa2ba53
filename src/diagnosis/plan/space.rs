//! The sizes of the partitions, and the space that the brokers have for a plan.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::directory::Directory;
use kraftd_core::image::{FoundPartition, Image, PartitionKey};
use kraftd_core::types::PartitionId;

/// In bytes. Empty if no broker has answered.
#[derive(Debug, Default)]
pub struct Space {
    /// Of the largest replica.
    sizes: BTreeMap<PartitionKey, i64>,
    /// What each broker can take before `status` warns.
    spare: BTreeMap<i32, i64>,
    /// The brokers with directories that count as one volume. Equal disks look the same.
    guessed: BTreeSet<i32>,
}

impl Space {
    pub fn add(
        &mut self,
        image: &Image,
        broker: i32,
        directories: &[Directory],
        warn_percent: i64,
    ) {
        let directories = Vec::from_iter(directories.iter().filter(|known| !known.is_offline));
        let mut least = i64::MAX;
        for directory in &directories {
            let sharing = directories
                .iter()
                .filter(|other| other.shares_volume(directory));
            let sharing = sharing.count();
            self.guessed.extend((sharing > 1).then_some(broker));
            let reserve = directory.total / 100 * (100 - warn_percent);
            least = least.min((directory.free - reserve).max(0) / sharing as i64);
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
        self.spare
            .insert(broker, least.saturating_mul(directories.len() as i64));
    }

    pub fn is_guessed(&self, broker: i32) -> bool {
        self.guessed.contains(&broker)
    }

    pub fn is_known(&self) -> bool {
        !self.spare.is_empty()
    }

    pub fn size(&self, found: FoundPartition<'_>) -> Option<i64> {
        self.sizes.get(&found.key()).copied()
    }

    pub fn spare(&self, broker: i32) -> Option<i64> {
        self.spare.get(&broker).copied()
    }
}
