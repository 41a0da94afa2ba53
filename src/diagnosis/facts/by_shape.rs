//! A cache of a rule's results by the shape of a partition: its replicas, ISR, leader and so on. In
//! a large cluster, most partitions have the same shape as many others.

use std::hash::Hash;

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::image::Partition;

/// The most shapes that are cached. With hundreds of brokers, nearly every partition has its own.
pub(super) const SHAPES_MAX: usize = 20_000;

/// A rule's results for the partitions of one image. `Settings` holds the topic configs that the
/// rule reads.
pub struct ShapeCache<Settings, T>(IndexMap<([u32; 4], Settings), T, FixedState>);

impl<Settings, T> Default for ShapeCache<Settings, T> {
    fn default() -> Self {
        Self(IndexMap::default())
    }
}

impl<Settings: Hash + Eq, T> ShapeCache<Settings, T> {
    /// Returns the cached result for partitions like `state`, and runs `rule` if there is none.
    #[inline]
    pub fn get(
        &mut self,
        state: Partition<'_>,
        settings: Settings,
        rule: impl FnOnce() -> T,
    ) -> &T {
        if self.0.len() == SHAPES_MAX {
            self.0.clear();
        }
        self.0
            .entry((state.state_key(), settings))
            .or_insert_with(rule)
    }
}
