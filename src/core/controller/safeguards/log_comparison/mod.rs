//! A doubtful election compares the logs of the replicas first.
//!
//! An election is doubtful if nothing proves that Java's choice has every committed message.
//! `doubts` stops such an election in any change of a partition, which then has no leader.
//! `comparisons` keeps it as a `wait` until its `deadlines`, `broker_access` queries the brokers,
//! and `verdict` names the leader: Java's choice, unless another replica has a
//! [proof](crate::types::proof). `ending` records how the comparison ended. No record marks a wait,
//! so a new active controller starts each wait anew.
//!
//! Known limits:
//!
//! * They read offsets and epochs, not the messages. Damage in the middle of a log stays invisible.
//! * The controller's clock decides which messages have expired. In a tiered topic, none has.
//! * kraftd trusts a broker that stopped cleanly and kept its directory id, even if it has lost
//!   files.
//! * Without eligible leader replicas (ELR), the controller can forget a broker's crash. That
//!   happens if the controller fails over, and the broker restarts cleanly before its election.
//!   Enabling ELR can also hide a crash.
//! * Cancelling a reassignment of a topic that allows unclean elections can remove the replicas in
//!   sync. That request compares no logs.

pub(super) mod comparator;
mod comparisons;
mod deadlines;
pub(super) mod doubts;
mod ending;
#[cfg(test)]
mod tests;
mod verdict;
mod wait;

pub use comparisons::ComparisonCounts;
pub(super) use comparisons::Comparisons;
