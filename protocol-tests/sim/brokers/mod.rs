//! Model brokers. They use the controller as Java's do, and replicate numbered messages.
//!
//! A fetch between two brokers takes no time. Everything that involves the controller is a message
//! that can be late or lost, so brokers act on old metadata. `world/brokers.rs` runs them.

pub(crate) mod ailment;
pub(crate) mod answers;
pub(crate) mod broker;
pub(crate) mod metadata;
pub(crate) mod protocol;
pub(crate) mod replica;
pub(crate) mod wear;

/// The id of the first broker.
pub(crate) const FIRST: i32 = 11;
