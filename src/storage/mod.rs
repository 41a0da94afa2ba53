//! The files of the metadata log: the commands of [`crate::disk`], recovery at a start, and checks.

pub mod archive;
mod atomic;
pub mod bootstrap;
pub(crate) mod commit_file;
pub mod directory;
mod epoch_checkpoint;
pub mod fault;
pub mod files;
mod finding;
mod frame;
mod index;
pub(crate) mod listing;
pub mod lock;
mod log;
pub mod meta_properties;
mod pace;
mod partition_metadata;
pub(crate) mod presence;
pub mod quorum_state;
pub mod reader;
pub mod rebuild;
pub(crate) mod recorded_loss;
mod recovery;
pub(crate) mod scan;
mod segment;
mod slots;
pub mod snapshot;
mod space;
mod takeover;
#[cfg(test)]
mod testing;
pub mod verify;
mod vote_file;

pub use fault::{FaultKind, StorageFault};
pub(crate) use finding::RESTORE;
pub use meta_properties::MetaProperties;
pub use recovery::{OpenOptions, RepairOptions};
