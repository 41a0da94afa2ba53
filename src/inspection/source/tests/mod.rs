//! What a command or a node finds when it reads a log.

mod client_changes;
pub(super) mod history_follower;
mod recorded_loss;
