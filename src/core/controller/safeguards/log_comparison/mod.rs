//! A doubtful election compares the logs of the replicas first.
//!
//! An election is doubtful if nothing proves that Java's choice has every committed message.
//! `doubts` stops such an election in any change of a partition, which then has no leader.
//! `comparisons` keeps it as a `wait` until its `deadlines`, `broker_access` queries the brokers,
//! and `verdict` names the leader: Java's choice, unless another replica has a
//! [proof](crate::types::proof). `ending` records how the comparison ended. No record marks a wait,
//! so a new active controller starts each wait anew.

pub(super) mod comparator;
mod comparisons;
mod deadlines;
pub(super) mod doubts;
mod ending;
#[cfg(test)]
mod tests;
mod verdict;
mod wait;

pub(super) use comparisons::Comparisons;
pub use comparisons::Tally;
