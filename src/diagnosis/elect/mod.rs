//! `kraftd elect`: the best replica of each offline partition, and the steps that elect it.
//!
//! The best replica equals each other one, or replaces it by a [proof](kraftd_core::types::proof).
//! Without such a replica, the operator chooses, or accepts a recommendation.
//!
//! ElectLeaders cannot name a replica: an unclean election takes the first one that runs. So the
//! best replica moves to the front of its list for the time of the election.

mod case;
mod guards;
mod questions;
mod recommend;
mod reorder;
mod report;
mod steps;

pub use self::case::{Answer, Case, Obstacle, Options, Outcome};
pub use self::questions::{first_query, next_queries};
pub use self::reorder::Reorder;
pub use self::report::Report;
pub use self::steps::{Admin, Refusals, Restored, execute, restore};
