//! Differences, events and their undoing.

pub(in crate::inspection) mod derive;
mod diff;
mod events;
mod principal;
mod undo_retention;
