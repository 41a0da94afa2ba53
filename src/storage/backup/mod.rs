//! Backup and restore: builds a log directory from one snapshot, packs it into an archive, and
//! installs it on a node.

pub mod archive;
pub mod files;
mod mounts;
pub mod rebuild;
pub mod replace;
pub mod staged;
