//! Differences, events and their undoing.

pub(in crate::observer) mod derive;
mod diff;
mod events;
mod principal;
mod undo_retention;
