//! Arguments that name a file or a directory.

use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use kraftd_core::types::report::Volume;
use kraftd_storage::listing::Location;

#[derive(Debug, thiserror::Error)]
#[error("this argument cannot be stdin or stdout (-): name a file or directory")]
pub(super) struct StreamNotAllowed;

/// Whether an argument means stdin or stdout by convention.
pub(super) fn is_stdio(path: &Path) -> bool {
    path == Path::new("-")
}

/// Rejects `-`, which would silently be a file of that name.
pub(super) fn reject_stdio<P: AsRef<Path>>(path: P) -> Result<P, StreamNotAllowed> {
    if is_stdio(path.as_ref()) {
        return Err(StreamNotAllowed);
    }
    Ok(path)
}

/// The clap parser for a path argument. It rejects `-`.
pub(super) fn parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(reject_stdio)
}

/// The volume that contains `path`; `None` unless `path` is a node's log directory, or the metadata
/// partition in one.
pub(super) fn volume_of_log_directory(path: &Path) -> Option<Volume> {
    let root = Location::of(path).root?;
    crate::runtime::volume(&root)
}
