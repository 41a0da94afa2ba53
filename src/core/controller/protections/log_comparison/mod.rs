//! Compares the replicas' logs before an election whose winner may lack committed messages.
//!
//! Kafka elects without looking at the logs, and the other replicas then truncate theirs to match
//! the leader. *Kafka's choice* is the replica that Kafka would elect; the others are its *rivals*.
//! Kafka's choice may lack committed messages if the election is unclean, or if its broker has
//! crashed or has a new log directory. Such an election takes these steps:
//!
//! 1. `gate` defers the election, in whatever change of the partition it occurs. The partition has
//!    no leader meanwhile.
//! 2. `comparisons` keeps it as a `waiting_election`, and has `broker_access` query the replicas.
//!    `deadlines` limits how long it waits for each of them, and `pacing` the work for very many
//!    elections.
//! 3. `verdict` names the leader: Kafka's choice, unless a rival has a
//!    [proof](crate::types::proof) that it has all messages of Kafka's choice and more, and
//!    returns the last of them. Electing a rival is called a *rescue*.
//! 4. `comparator` builds the record of the election, and `ending` a record of the evidence.
//!
//! An election is *on hold* if Kafka's choice is on a replaced disk (see `replaced_disks`). It then
//! has no deadline. It takes place if the comparison shows the new disk to be a complete copy, or
//! after the hold has ended.
//!
//! If Kafka's choice is a *held broker* (see `held_brokers`), it never leads, and a rival with an
//! equal log suffices. Without such a rival, the comparison repeats after a pause.
//!
//! No record marks a waiting election, so a new active controller starts each wait anew. `claims`
//! ends a wait before a change that would keep a successor from doing so.
//!
//! # Known limits
//!
//! * The checks read offsets, epochs, sizes and the header of one batch.
//!   [Some holes](crate::types::holes) in a log stay invisible, and so does corruption.
//! * The controller's clock decides which messages have expired. In a tiered topic, none has.
//! * kraftd trusts a broker that stopped cleanly and kept its directory id, even if it has lost
//!   files.
//! * Without eligible leader replicas (ELR), the controller can forget a broker's crash. That
//!   happens if the controller fails over, and the broker restarts cleanly before its election.
//!   Enabling ELR can also hide a crash.
//! * Cancelling a reassignment of a topic that allows unclean elections can remove the replicas in
//!   sync. That request compares no logs.

mod claims;
pub(super) mod comparator;
mod comparisons;
mod deadlines;
mod ending;
pub(super) mod gate;
mod pacing;
#[cfg(test)]
mod tests;
mod verdict;
pub(super) mod waiting_election;

pub(super) use comparisons::{ElectionRecordWriter, LogComparisons};
pub use ending::ComparisonCounts;
