//! The small files of a log directory.

pub(crate) mod commit_file;
pub(super) mod epoch_checkpoint;
pub mod meta_properties;
pub mod origin_file;
pub(super) mod partition_metadata;
pub mod quorum_state;
mod slots;
pub(super) mod vote_file;
pub(crate) mod voters_file;
