//! Caches a result that is computed from a partition's "shape": its replicas, ISR, leader and other
//! state apart from the epochs. In a large cluster, many partitions have the same shape, so they
//! can share one result.

use std::hash::Hash;

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::image::Partition;

/// The most distinct partition states ("shapes") that are cached. A limit is needed because, with
/// hundreds of brokers, nearly every partition has a different replica list.
pub(super) const PARTITION_SHAPES_MAX: usize = 20_000;

/// Caches a result for each distinct partition state in one image. `Settings` holds the topic
/// configs on which the result also depends.
pub struct ShapeCache<Settings, T>(IndexMap<([u32; 4], Settings), T, FixedState>);

impl<Settings, T> Default for ShapeCache<Settings, T> {
    fn default() -> Self {
        Self(IndexMap::default())
    }
}

impl<Settings: Hash + Eq, T> ShapeCache<Settings, T> {
    /// Returns the result that is cached for this partition state and these `settings`. If there is
    /// none, calls `compute` and caches its result.
    #[inline]
    pub fn get_or_compute(
        &mut self,
        partition: Partition<'_>,
        settings: Settings,
        compute: impl FnOnce() -> T,
    ) -> &T {
        if self.0.len() == PARTITION_SHAPES_MAX {
            self.0.clear();
        }
        self.0
            .entry((partition.state_key(), settings))
            .or_insert_with(compute)
    }
}
