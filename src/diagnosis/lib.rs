//! What is wrong with a cluster, since when, and what to do. `docs/checks.md` lists the checks.
//!
//! The diagnosis has no IO, and changes nothing in a cluster. The program collects the facts into a
//! [`Subject`], and [`diagnose`] returns the one [`Verdict`] that commands, API, page and metrics
//! show.
//!
//! | module | has |
//! |---|---|
//! | [`facts`] | what is known of the metadata, the quorum and the brokers, or why it is unknown |
//! | [`context`] | which operation is under way, and which evidence is valid in it |
//! | [`checks`] | the table of checks, and the rules that turn facts into findings |
//! | [`remedies`] | what an operator can do, with its sentence and its commands |
//! | [`acceptance`] | findings that the user has accepted |
//! | [`health`] | whether one node is live and ready |
//! | [`stop`], [`plan`], [`elect`] | the answers of `can-stop`, `plan` and `elect` |
//! | [`access`], [`protections`] | the answers of the commands with these names |
//!
//! Start with `diagnosis.rs` and `checks/table.rs`.

// `println!` panics if stdout is closed or full; only `cli` prints, and handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod acceptance;
pub mod access;
mod applications;
mod blind_spots;
pub mod checks;
pub mod context;
mod coverage;
mod diagnosis;
pub mod elect;
mod entry;
pub mod facts;
mod finding;
pub mod health;
pub mod json;
mod json_stream;
pub mod plan;
pub mod protections;
mod recurrence;
pub mod remedies;
pub mod stop;
#[cfg(test)]
mod tests;
mod verdict;

pub use kraftd_core::controller::configs::min_isr::Defaults;

pub use self::checks::table::Check;
pub use self::diagnosis::diagnose;
pub use self::entry::Entry;
pub use self::facts::cluster::{ClusterFacts, Suspects};
pub use self::facts::condition::{ByCondition, Condition};
pub use self::facts::counts::{Counts, Load};
pub use self::facts::fact::Fact;
pub use self::facts::layout::{THROTTLE_RATES, THROTTLED};
pub use self::facts::listed::{Listed, PartitionName};
pub use self::facts::quorum::QuorumView;
pub use self::facts::since::Since;
pub use self::facts::subject::Subject;
pub use self::facts::survey::Scope;
pub use self::facts::timeline::Timeline;
pub use self::finding::{Effect, Finding, Severity};
pub use self::json_stream::Json;
pub use self::recurrence::Recurrences;
pub use self::verdict::Verdict;
