//! The files of the metadata log: the core's commands to the disk, recovery at a start, and checks.

pub mod backup;
pub mod copy;
pub mod directory;
pub mod fault;
pub mod format;
pub mod formats;
pub mod fs;
pub mod listing;
mod log;
mod misplaced;
pub mod named;
pub mod reader;
pub mod recovery;
pub mod snapshot;
pub mod store;
pub mod strays;
#[cfg(test)]
mod tests;
pub mod threads;
pub mod verify;

pub use fault::{FaultKind, StorageFault};
pub use formats::meta_properties::MetaProperties;
pub use recovery::finding::RESTORE;
pub use recovery::{OpenOptions, RepairOptions};
