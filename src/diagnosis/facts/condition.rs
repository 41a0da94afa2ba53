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
    /// The worst first.
    pub const ALL: [Self; 4] = [
        Self::Offline,
        Self::UnderMinIsr,
        Self::UnderReplicated,
        Self::Reassigning,
    ];

    /// The name in URLs, JSON and labels.
    pub const fn key(self) -> &'static str {
        ["offline", "underMinIsr", "underReplicated", "reassigning"][self as usize]
    }

    pub const fn label(self) -> &'static str {
        [
            "offline",
            "below min ISR",
            "under-replicated",
            "being reassigned",
        ][self as usize]
    }

    /// As on the brokers, only partitions with a leader lack replicas. Replicas that a reassignment
    /// adds are not missing, but they do raise the minimum, which the whole list of replicas caps.
    pub fn applies(self, partition: Partition<'_>, min_isr: MinIsr<'_>) -> bool {
        let (leader, replicas) = (partition.leader(), partition.replicas().len());
        let lacks = |wanted| leader >= 0 && partition.isr().len() < wanted;
        match self {
            Self::Offline => leader < 0,
            Self::UnderMinIsr => lacks(min_isr.needed(partition)),
            Self::UnderReplicated => lacks(replicas.saturating_sub(partition.adding().len())),
            Self::Reassigning => partition.reassigning(),
        }
    }
}

/// The number of partitions in each [`Condition`].
pub type ByCondition = [usize; Condition::ALL.len()];
