//! A doubtful election compares the logs of the replicas first.
//!
//! An election is doubtful if nothing proves that Java's choice has every committed message.
//! `doubts` stops such an election in any change of a partition, which then has no leader.
//! `comparisons` keeps it as a `wait`, `broker_access` queries the brokers, and `verdict` names the
//! leader: Java's choice, unless another replica has a [proof](crate::types::proof). No record
//! marks a wait, so a new active controller starts each wait anew.

mod comparisons;
pub(super) mod doubts;
#[cfg(test)]
mod tests;
mod verdict;
pub(super) mod wait;

pub(super) use comparisons::Comparisons;
pub use comparisons::Tally;
