//! What has changed in the metadata, what caused it, and how to undo it.
//!
//! A [`change::Change`] is what happened to one entry, such as a topic or a config. A
//! [`feed::Event`] is a change with its offset and time. [`super::source`] supplies the batches.
//!
//! | job | file | function |
//! |---|---|---|
//! | turn a committed batch into events | `feed.rs` | `apply` |
//! | copy only the entry that a record changes | `excerpt.rs` | `excerpt` |
//! | give events only to the last of many records | `surplus.rs` | `of` |
//! | write the differences between two images | `diff.rs` | `write_text_of` |
//! | put a change into words | `change/words.rs` | `text` |
//! | select events by topic, broker and kind | `filter.rs` | `accepts` |
//! | sum up the events of one cause in one line | `causes.rs` | `lines` |
//! | tell what a change of a partition counts as | `effects.rs` | `of` |
//! | sum up the throttles of a reassignment | `throttles.rs` | `words` |
//! | find the changes that can break clients, during a replay | `scanner.rs` | `scan` |
//! | leave out the configs that cannot affect clients | `filter.rs` | `is_bookkeeping` |
//! | build the commands that take changes back | `undo/mod.rs` | `steps` |

pub mod causes;
pub mod change;
pub mod client_events;
pub mod diff;
pub mod effects;
mod excerpt;
pub mod feed;
pub mod filter;
pub(super) mod scanner;
pub mod surplus;
#[cfg(test)]
mod tests;
mod throttles;
pub mod undo;
