//! The temporary replica order with which an unclean election elects the chosen replica, and how to
//! undo it.

use kraftd_core::image::Partition;
use kraftd_core::types::Uuid;

use crate::facts::listed::PartitionName;

/// The original and the temporary replica order of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reorder {
    pub partition: PartitionName,
    pub topic_id: Uuid,
    pub original_order: Vec<i32>,
    pub temporary_order: Vec<i32>,
    /// The replicas that a reassignment is removing, or that `--drop-unregistered` removes, sorted
    /// by id. They can leave the partition at any time.
    pub removing_replicas: Vec<i32>,
}

impl Reorder {
    /// Returns `replicas` without the replicas that are being removed.
    fn remaining_replicas(&self, replicas: &[i32]) -> Vec<i32> {
        let remaining_replicas = replicas
            .iter()
            .filter(|id| !self.removing_replicas.contains(id));
        remaining_replicas.copied().collect()
    }

    /// Sets the temporary order, with the broker `first_id` at the front. The other replicas that
    /// are being removed go last, because that is where the controller puts the replicas that a
    /// reassignment's target omits.
    pub(super) fn with_first_replica(mut self, first_id: i32) -> Self {
        self.temporary_order = [
            self.remaining_replicas(&self.original_order),
            self.removing_replicas.clone(),
        ]
        .concat();
        self.temporary_order.sort_by_key(|id| *id != first_id);
        self
    }

    /// The target replicas to send in a reassignment, so that the partition gets the temporary
    /// order.
    pub(super) fn temporary_target(&self) -> Vec<i32> {
        // A replica that is being removed can come first only if the target includes it, so the
        // target must then list all replicas. Such a target does not disturb a running
        // reassignment.
        if self.removing_replicas.contains(&self.temporary_order[0]) {
            self.temporary_order.clone()
        } else {
            self.remaining_replicas(&self.temporary_order)
        }
    }

    /// The reassignment target that restores the original order, whether or not a running
    /// reassignment has ended meanwhile.
    pub(super) fn original_target(&self) -> Vec<i32> {
        self.remaining_replicas(&self.original_order)
    }

    /// Whether the partition still has the temporary order. It does not if another client has
    /// changed its replicas.
    pub(super) fn is_in_effect(&self, partition: Partition<'_>) -> bool {
        match partition.removing() {
            [] => partition.replicas() == self.remaining_replicas(&self.temporary_order),
            removing_ids => {
                removing_ids == self.removing_replicas
                    && partition.replicas() == self.temporary_order
            }
        }
    }

    /// Whether the partition has its original order, apart from the replicas that are being
    /// removed.
    pub(super) fn is_undone(&self, partition: Partition<'_>) -> bool {
        self.remaining_replicas(partition.replicas()) == self.original_target()
    }
}
