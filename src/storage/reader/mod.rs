//! Reads metadata files without changing them: a directory that a node is using, a copy of such a
//! directory, or a single file.
//!
//! Nothing here changes a file or uses `.lock`. All files are opened together and stay open, so a
//! process that rolls, renames or deletes segments does not disturb a reader. Bytes that are
//! appended after the opening are not read.
//!
//! [`Source`] holds the open files. [`Walk`] returns their batches and the damage between them.
//! [`Replay`] returns the metadata records up to an offset or a time. The recovery at a start reads
//! the log through them too.

mod ahead;
mod cursor;
pub(super) mod file;
pub(super) mod frame;
mod replay;
pub(crate) mod scan;
mod seek;
mod source;
mod survey;
mod tail;
pub(super) mod walk;

#[cfg(test)]
mod tests;

pub use self::ahead::read_ahead;
pub use self::cursor::Cursor;
pub use self::file::{MetadataFile, Role};
pub use self::replay::{LogReach, Replay, ReplayedRecord, Target};
pub use self::source::{Source, SourceKind};
pub use self::tail::Tail;
pub use self::walk::{Damage, DamageKind, Item, LogWalk, Walk};
pub use super::log::segment::log_path;
