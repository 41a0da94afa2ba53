//! Files with keys or tokens.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};

use super::BYTES_MAX;

/// Reads a file of at most [`BYTES_MAX`] bytes.
///
/// # Errors
/// The file is unreadable or too large. The caller puts the file's name before the message.
pub(super) fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(BYTES_MAX).unwrap_or(u64::MAX) + 1;
    let file = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    file.context("cannot be read")?;

    ensure!(bytes.len() <= BYTES_MAX, "has more than {BYTES_MAX} bytes");
    Ok(bytes)
}

/// Reads a file of at most [`BYTES_MAX`] bytes on a thread that may block.
pub(super) async fn read_async(path: PathBuf) -> anyhow::Result<Vec<u8>> {
    let read = tokio::task::spawn_blocking(move || read(&path)).await;
    read.unwrap_or_else(|_| Err(anyhow!("was not read, as this node is stopping")))
}
