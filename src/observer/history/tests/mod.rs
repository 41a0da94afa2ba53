//! Differences, events and their undoing.

pub(in crate::observer) mod derive;
mod diff;
mod events;
mod undo_retention;
