//! What has changed in the metadata, what caused it, and how to undo it.
//!
//! A [`change::Change`] is what happened to one entry, such as a topic or a config. A
//! [`feed::Event`] is a change with its offset and time. [`super::source`] supplies the batches.
//!
//! | job | file | function |
//! |---|---|---|
//! | turn a committed batch into events | `feed.rs` | `apply` |
//! | tell what one record changes | `derive.rs` | `changes_of` |
//! | write the differences between two images | `diff.rs` | `write_text_of` |
//! | put a change into words | `change/words.rs` | `text` |
//! | select events by topic, broker and kind | `filter.rs` | `accepts` |
//! | select the events of one principal | `principal.rs` | `narrow` |
//! | sum up the events of one cause in one line | `causes.rs` | `lines` |
//! | tell what a change of a partition counts as | `effects.rs` | `of` |
//! | sum up the throttles of a reassignment | `throttles.rs` | `words` |
//! | find the changes that can break clients, during a replay | `scanner.rs` | `scan` |
//! | leave out the configs that cannot affect clients | `filter.rs` | `is_bookkeeping` |
//! | build the commands that take changes back | `undo/mod.rs` | `steps` |
//! | tell which of these commands are done | `undo/checklist.rs` | `progress` |

pub mod causes;
pub mod change;
pub mod client_events;
mod derive;
pub mod diff;
mod effects;
pub mod feed;
pub mod filter;
pub mod principal;
pub(super) mod scanner;
#[cfg(test)]
pub(super) mod tests;
mod throttles;
pub mod undo;
