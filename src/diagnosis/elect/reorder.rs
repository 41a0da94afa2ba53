//! A temporary order of replicas, and the way back.

use kraftd_core::image::Partition;
use kraftd_core::types::Uuid;

use crate::facts::listed::PartitionName;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reorder {
    pub partition: PartitionName,
    pub topic_id: Uuid,
    pub original: Vec<i32>,
    pub temporary: Vec<i32>,
    /// The replicas that a reassignment removes, sorted. The reassignment can end at any time.
    pub removing: Vec<i32>,
}

impl Reorder {
    fn kept(&self, replicas: &[i32]) -> Vec<i32> {
        let kept = replicas.iter().filter(|id| !self.removing.contains(id));
        kept.copied().collect()
    }

    /// Moves `first` to the front. The controller appends the replicas that a target lacks.
    pub(super) fn with_first(mut self, first: i32) -> Self {
        self.temporary = [self.kept(&self.original), self.removing.clone()].concat();
        self.temporary.sort_by_key(|id| *id != first);
        self
    }

    /// The target that gives the temporary order. A target with all replicas leaves a running
    /// reassignment as it is.
    pub(super) fn forward(&self) -> Vec<i32> {
        match self.removing.contains(&self.temporary[0]) {
            true => self.temporary.clone(),
            false => self.kept(&self.temporary),
        }
    }

    /// The target that gives the original order, before and after the end of a reassignment.
    pub(super) fn back(&self) -> Vec<i32> {
        self.kept(&self.original)
    }

    /// Whether no other client has changed the temporary list.
    pub(super) fn is_in_effect(&self, now: Partition<'_>) -> bool {
        match now.removing() {
            [] => now.replicas() == self.kept(&self.temporary),
            removing => removing == self.removing && now.replicas() == self.temporary,
        }
    }

    pub(super) fn is_undone(&self, now: Partition<'_>) -> bool {
        self.kept(now.replicas()) == self.back()
    }
}
