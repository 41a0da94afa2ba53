//! The node, which combines raft, the metadata image and the controller in one state machine
//! without IO.
//!
//! [`Node::step`] handles an event and returns effects, which the runtime executes in order.
//! [`Node::next_wakeup`] returns when to call it without an event. One thread runs the node.
//!
//! The state is split into types such as `Metadata` and `Snapshots`, none of which gets a reference
//! to the whole [`Node`]. The methods of [`Node`] connect these types, and only those methods give
//! inputs to raft.
//!
//! * The active controller *decides* a request on the working image, which includes uncommitted
//!   records. It *replays* the resulting records on that image, and *proposes* them to raft, in one
//!   batch with the records of other requests. Each reply waits until its records are committed. A
//!   reply without records waits for all uncommitted records, because the decision may depend on
//!   them. The reply to a forwarded admin write then waits for the brokers
//!   (`leader/propagation.rs`).
//! * Other nodes replay committed batches: from memory, or from the log on disk.
//! * After a loss of leadership the node returns to the committed image, and all replies that wait
//!   for a commit fail with NOT_CONTROLLER.
//! * Every controller registers itself with the active controller (KIP-919).
//! * A request with invalid records fails. If a periodic task creates invalid records, the node
//!   resigns. If that happens again in its next leadership, it skips the task.
//! * Before anything else, the node checks that it can replay its log (`load/start_check.rs`).
//! * A committed record that cannot be replayed stops the process: a restart is safe, a wrong image
//!   is not. Only [`Node::observer`], which decides nothing, skips it.

mod completions;
mod core;
mod disk;
mod elections;
mod fetches;
mod histories;
mod interface;
mod leader;
mod leadership;
mod load;
mod metadata;
mod ports;
mod register;
mod responses;
mod snapshots;
mod status;
mod tail;
mod termination;
#[cfg(test)]
mod tests;

pub use crate::raft::Loss;
pub use core::Node;
pub use interface::{
    Answer, Download, Effect, Event, FailedSnapshotLoad, NodeParts, PeerAnswer, PublishedState,
    ReplayedSnapshot, Request,
};
pub use responses::validate;
pub use snapshots::retention::{REPLAYABLE_PERIOD_MS, RetentionRules, StoredFiles};
pub use snapshots::snapshot_state::SnapshotRules;
pub use snapshots::{UNKNOWN_FIELDS_ADVICE, UNKNOWN_FIELDS_PROBLEM};
pub use status::counters::Counters;
pub use status::{
    BrokerAccessState, Connection, Election, FollowedFilesState, Reachability, Replica, Status,
};

/// The tracing target of the logger `kraftd.node.load`, which logs how committed records and
/// snapshots become the published image.
const LOAD_LOG_TARGET: &str = "kraftd::node::load";
