//! The states in which a partition needs attention.

use kraftd_core::controller::configs::min_isr::MinIsr;
use kraftd_core::image::Partition;

/// A state in which a partition needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Offline,
    UnderMinIsr,
    UnderReplicated,
    Reassigning,
}

impl Condition {
    /// All conditions, the worst first.
    pub const ALL: [Self; 4] = [
        Self::Offline,
        Self::UnderMinIsr,
        Self::UnderReplicated,
        Self::Reassigning,
    ];

    /// The condition's name in URLs, JSON and metric labels.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::UnderMinIsr => "underMinIsr",
            Self::UnderReplicated => "underReplicated",
            Self::Reassigning => "reassigning",
        }
    }

    /// The condition's name in output for the user.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::UnderMinIsr => "below min ISR",
            Self::UnderReplicated => "under-replicated",
            Self::Reassigning => "being reassigned",
        }
    }

    /// Whether the partition is in this condition.
    pub fn applies(self, partition: Partition<'_>, min_isr: MinIsr<'_>) -> bool {
        let leader = partition.leader();
        let replica_count = partition.replicas().len();

        // As in the brokers' metrics, only a partition with a leader counts as lacking replicas.
        let is_isr_below = |size| leader >= 0 && partition.isr().len() < size;

        // Replicas that a reassignment is adding do not make a partition under-replicated. They can
        // still raise the effective min ISR, which is capped at the length of the whole replica
        // list.
        match self {
            Self::Offline => leader < 0,
            Self::UnderMinIsr => is_isr_below(min_isr.required_isr_size(partition)),
            Self::UnderReplicated => {
                is_isr_below(replica_count.saturating_sub(partition.adding().len()))
            }
            Self::Reassigning => partition.reassigning(),
        }
    }
}

/// The number of partitions in each [`Condition`].
pub type ConditionCounts = [usize; Condition::ALL.len()];
