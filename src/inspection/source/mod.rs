//! Reads images and events from files, from a backup or from a running node.
//!
//! [`super::tree`] shows the images, and [`super::history`] explains the events.
//!
//! **From files**
//!
//! | job | file | function |
//! |---|---|---|
//! | read a directory, a backup or a cluster's copy alike | `origin.rs` | `load` |
//! | read an offset or a time that a user has typed | `point.rs` | `parse_at` |
//! | replay up to an offset or a time | `past.rs` | `load` |
//! | read the events of the whole log | `events.rs` | `read` |
//! | find since when brokers and partitions have their state | `timeline.rs` | `read` |
//! | compare the logged decisions with kraftd's | `rehearsal.rs` | `read` |
//!
//! **From a running node**
//!
//! | job | file | function |
//! |---|---|---|
//! | share the newest image with other threads | `live.rs` | `publish` |
//! | read the log while the node deletes or replaces it | `follower.rs` | `read` |
//! | replay it once for the events, the timeline and the graphs | `history_follower.rs` | `step` |
//! | keep the newest events and their lines in memory | `recent.rs` | `push` |
//! | read all changes of one topic on demand | `topic_history.rs` | `read` |
//! | get a value that another task renews | `refreshed.rs` | `get` |
//! | put off work on the old log until a request needs it | `on_demand.rs` | `defer` |
//! | tell whether a large change is under way | `activity.rs` | `is_burst` |
//!
//! **From both**
//!
//! | job | file | function |
//! |---|---|---|
//! | hand all that was found to the diagnosis | `observation.rs` | `subject` |
//! | select the recent changes that `status` shows | `client_changes.rs` | `select` |
//! | get the brokers' defaults for an undo | `broker_defaults.rs` | `topic_defaults` |

pub mod activity;
pub mod broker_defaults;
pub mod client_changes;
pub mod events;
pub mod follower;
pub mod history_follower;
pub mod live;
pub mod observation;
pub mod on_demand;
pub mod origin;
pub mod past;
pub mod point;
pub mod recent;
pub mod refreshed;
pub mod rehearsal;
#[cfg(test)]
mod tests;
pub mod timeline;
pub mod topic_history;
