//! Operations on the file system.

pub(super) mod atomic;
pub mod lock;
