//! Directories that consist of one snapshot, and their archive.

pub mod archive;
pub mod rebuild;
pub mod replace;
