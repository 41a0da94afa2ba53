//! The temporary replica order that makes the chosen replica win, and how to undo it.

use kraftd_core::image::Partition;
use kraftd_core::types::Uuid;

use crate::facts::listed::PartitionName;

/// The original and the temporary replica order of one partition.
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
    fn without_removing(&self, replicas: &[i32]) -> Vec<i32> {
        let without_removing = replicas.iter().filter(|id| !self.removing.contains(id));
        without_removing.copied().collect()
    }

    /// Sets the temporary order, with `first` at the front. The replicas that are being removed go
    /// last, because the controller appends the replicas that a reassignment's target lacks.
    pub(super) fn with_first(mut self, first: i32) -> Self {
        self.temporary = [self.without_removing(&self.original), self.removing.clone()].concat();
        self.temporary.sort_by_key(|id| *id != first);
        self
    }

    /// The reassignment target that gives the temporary order.
    pub(super) fn temporary_target(&self) -> Vec<i32> {
        // A replica that is being removed can come first only if the target names it. A target with
        // all replicas leaves a running reassignment as it is.
        if self.removing.contains(&self.temporary[0]) {
            self.temporary.clone()
        } else {
            self.without_removing(&self.temporary)
        }
    }

    /// The reassignment target that restores the original order, whether or not a running
    /// reassignment has ended meanwhile.
    pub(super) fn original_target(&self) -> Vec<i32> {
        self.without_removing(&self.original)
    }

    /// Whether the partition has the temporary order, which no other client has changed.
    pub(super) fn is_in_effect(&self, partition: Partition<'_>) -> bool {
        match partition.removing() {
            [] => partition.replicas() == self.without_removing(&self.temporary),
            removing => removing == self.removing && partition.replicas() == self.temporary,
        }
    }

    /// Whether the partition has its original order, apart from the replicas that are being
    /// removed.
    pub(super) fn is_undone(&self, partition: Partition<'_>) -> bool {
        self.without_removing(partition.replicas()) == self.original_target()
    }
}
