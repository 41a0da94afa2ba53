//! The formats of the small state files in a log directory, one module for each file.

pub mod commit_file;
pub(super) mod epoch_checkpoint;
pub(crate) mod held_file;
pub mod meta_properties;
pub mod origin_file;
pub(super) mod partition_metadata;
pub mod quorum_state;
mod slots;
pub mod vote_file;
pub(crate) mod voters_file;
