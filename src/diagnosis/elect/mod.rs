//! `kraftd elect`: finds the best replica of each offline partition, and elects it.
//!
//! A replica is the best if, compared with each other replica, its log is equal or
//! [provably](kraftd_core::types::proof) better. If there is no such replica, the operator names
//! the leader or accepts a recommendation.
//!
//! ElectLeaders cannot name a replica: an unclean election takes the first running replica in the
//! replica list. So the command moves the best replica to the front of that list, elects, and then
//! restores the order.

mod case;
mod guards;
mod questions;
mod recommend;
mod reorder;
mod report;
mod steps;

pub use self::case::{LogQueryResult, Obstacle, Options, Outcome, PartitionElection};
pub use self::questions::{first_query, next_queries};
pub use self::reorder::Reorder;
pub use self::report::Report;
pub use self::steps::{Admin, Refusals, RestoreResult, execute, restore};
