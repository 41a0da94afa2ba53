//! What is wrong with a cluster, since when, and what to do. `docs/status.md` lists the checks.
//!
//! A [`Subject`] has the `facts`: an image with its [`Counts`] and its [`Timeline`], and the
//! [`ClusterFacts`]. [`diagnose`] runs the `checks` on it, whose findings have `remedies`. Command
//! line, API, page and metrics show that one [`Verdict`]. The questions `stop`, `plan`, `elect` and
//! `access` read the same facts.

pub mod acceptance;
pub mod access;
pub mod checks;
mod diagnosis;
pub mod elect;
pub mod facts;
mod finding;
pub mod health;
pub mod json;
pub mod plan;
pub mod protections;
pub mod remedies;
pub mod stop;
#[cfg(test)]
mod tests;
mod verdict;

pub use self::checks::table::Check;
pub use self::diagnosis::diagnose;
pub use self::facts::cluster::ClusterFacts;
pub use self::facts::condition::{ByCondition, Condition};
pub use self::facts::counts::{Counts, Load};
pub use self::facts::fact::Fact;
pub use self::facts::layout::{THROTTLE_RATES, THROTTLED};
pub use self::facts::listed::{Listed, PartitionName};
pub use self::facts::quorum::QuorumView;
pub use self::facts::subject::Subject;
pub use self::facts::survey::Scope;
pub use self::facts::timeline::{Since, Timeline};
pub use self::finding::{Effect, Finding, Severity};
pub use self::verdict::Verdict;
pub use crate::controller::configs::min_isr::Defaults;
