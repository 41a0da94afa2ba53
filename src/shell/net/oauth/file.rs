//! Files with keys or tokens.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use super::BYTES_MAX;

/// # Errors
/// The reason, as the end of a sentence about the file.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(BYTES_MAX).unwrap_or(u64::MAX) + 1;
    let file = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    file.map_err(|error| format!("cannot be read: {error}"))?;
    if bytes.len() > BYTES_MAX {
        return Err(format!("has more than {BYTES_MAX} bytes"));
    }
    Ok(bytes)
}

/// Like [`read`], on a thread that may block.
pub(super) async fn read_later(path: PathBuf) -> Result<Vec<u8>, String> {
    let read = tokio::task::spawn_blocking(move || read(&path)).await;
    read.unwrap_or_else(|_| Err("was not read, as this node is stopping".to_owned()))
}
