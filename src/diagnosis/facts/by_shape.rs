//! Most partitions of a large cluster look like others, so a rule can reuse its results.

use std::hash::Hash;

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::image::Partition;

/// With hundreds of brokers, nearly each partition has its own shape.
pub(super) const SHAPES_MAX: usize = 20_000;

/// Results for the partitions of one image. `Settings` is what the rule reads of their topic.
pub struct ByShape<Settings, T>(IndexMap<([u32; 4], Settings), T, FixedState>);

impl<Settings, T> Default for ByShape<Settings, T> {
    fn default() -> Self {
        Self(IndexMap::default())
    }
}

impl<Settings: Hash + Eq, T> ByShape<Settings, T> {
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
        self.0.entry((state.shape(), settings)).or_insert_with(rule)
    }
}
