//! The dynamic configs of topics, brokers, groups and client metrics subscriptions: their
//! validation, changes and descriptions.
//!
//! A request changes a resource as a whole: its operations are applied to the stored values, and
//! the result must be valid. The controller validates topics, groups and client metrics
//! subscriptions. A broker validates broker configs before it forwards a request, because its
//! plugins may have configs that the controller does not know. If a request comes directly to the
//! controller, the controller checks the values of the broker configs that it knows (KIP-1256).

mod alter;
mod client_metrics;
pub mod describe;
mod dynamic;
mod group;
pub(super) mod incremental;
mod java_regex;
pub(super) mod legacy;
pub mod loggers;
pub mod min_isr;
pub mod own;
mod places;
pub mod policies;
pub mod quota_names;
pub mod quotas;
pub mod releases;
#[cfg(test)]
mod tests;
pub mod topic;
pub mod unclean;
mod unknown;
mod unusable;

pub(super) use self::alter::new_topic_records;
pub use self::dynamic::parse_dynamic_number;
pub(super) use self::places::config_record;
pub use self::unusable::{IgnoredConfig, ignored_configs, min_isr_below_one};
