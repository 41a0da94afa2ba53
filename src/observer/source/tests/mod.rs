//! What a command or a node finds when it reads a log.

mod client_changes;
mod recorded_loss;
