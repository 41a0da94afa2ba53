//! Directories that consist of one snapshot, their archive, and their way to a node.

pub mod archive;
pub mod files;
mod mounts;
pub mod rebuild;
pub mod replace;
pub mod staged;
