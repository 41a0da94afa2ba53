//! What is wrong with a cluster, since when, and what to do. `docs/status.md` lists the checks.
//!
//! A [`Subject`] is an image with its [`Counts`] and its [`Timeline`]. [`Verdict::new`] checks it
//! and adds the findings about the quorum. Command line, API, page and metrics show that verdict,
//! with the same sentences.

pub mod access;
pub mod agreement;
mod candidates;
mod check;
mod cluster;
mod comparisons;
mod condition;
mod counts;
mod cut_off;
pub mod elect;
mod elections;
mod endings;
pub mod explain;
mod finding;
mod first_acl;
pub mod health;
pub mod histories;
mod isr_order;
pub mod json;
mod layout;
pub mod meter;
mod moves;
pub mod node;
mod outages;
pub mod plan;
mod producer_ids;
mod progress;
pub mod protections;
pub mod quorum;
pub mod refusals;
pub mod remedy;
mod rules;
mod second_process;
pub mod series;
pub mod settings;
mod sick;
pub mod stop;
pub mod strays;
mod subject;
mod survey;
#[cfg(test)]
mod tests;
pub mod timeline;
mod topics;
mod trouble;
mod upgrades;
mod verdict;

pub use self::check::Check;
pub use self::condition::{ByCondition, Condition};
pub use self::counts::{Counts, Load};
pub use self::finding::{Effect, Finding, Severity};
pub use self::layout::{THROTTLE_RATES, THROTTLED};
pub use self::quorum::QuorumView;
pub use self::subject::Subject;
pub use self::survey::{Listed, PartitionName, Scope};
pub use self::timeline::{Since, Timeline};
pub use self::verdict::Verdict;
pub use crate::controller::configs::min_isr::Defaults;
