//! The types that the crates above the core share, and that the core never uses.
//!
//! Most of them are what `kraftd-network` reads from a broker and the diagnosis judges. They are
//! plain data, without IO.

pub mod backoff;
pub mod certificate;
pub mod directory;
pub mod drill;
mod failure;
pub mod layers;
pub mod listed_topic;
pub mod reason;
pub mod stray;

pub use failure::{Failure, FailureKind};
