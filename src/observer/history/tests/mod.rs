//! Differences, events and their undoing.

mod diff;
mod events;
mod undo_retention;
