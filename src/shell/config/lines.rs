//! The settings of a file with their places, for messages that name a line.

use std::path::{Path, PathBuf};

use super::properties::{self, Charset, Malformed, ReadError};

/// One setting as it is written.
#[derive(Clone)]
pub struct Line {
    /// Of its first line, from 1.
    pub number: usize,
    pub key: String,
    pub value: String,
}

/// Why the lines of a properties file are unknown.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{} cannot be read: {cause}", .path.display())]
    Unreadable { path: PathBuf, cause: ReadError },
    #[error("{}, {cause}", .path.display())]
    Malformed { path: PathBuf, cause: Malformed },
    #[error("{}, line {line}: remove the space after the \\", .path.display())]
    BrokenContinuation { path: PathBuf, line: usize },
}

impl FileError {
    /// The same error about the file `name`, of which the file that was read is a copy.
    #[must_use]
    pub fn named(mut self, name: &Path) -> Self {
        let (Self::Unreadable { path, .. }
        | Self::Malformed { path, .. }
        | Self::BrokenContinuation { path, .. }) = &mut self;
        name.clone_into(path);
        self
    }
}

pub(super) fn bytes_and_lines(path: &Path) -> Result<(Vec<u8>, Vec<Line>), FileError> {
    let bytes = properties::read(path).map_err(|cause| FileError::Unreadable {
        path: path.to_path_buf(),
        cause,
    })?;
    let lines = properties::parse_lines(&bytes, Charset::Latin1);
    let lines = lines.map_err(|cause| FileError::Malformed {
        path: path.to_path_buf(),
        cause,
    })?;

    let lines = lines
        .into_iter()
        .map(|(number, key, value)| Line { number, key, value });
    Ok((bytes, lines.collect()))
}

/// With duplicates.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn read_lines(path: &Path) -> Result<Vec<Line>, FileError> {
    let (bytes, lines) = bytes_and_lines(path)?;
    match properties::broken_continuation(&bytes) {
        Some(line) => Err(FileError::BrokenContinuation {
            path: path.to_path_buf(),
            line,
        }),
        None => Ok(lines),
    }
}

/// The bytes of the file, in which the lines of some settings are empty comments.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn without_keys(path: &Path, is_dropped: impl Fn(&str) -> bool) -> Result<Vec<u8>, FileError> {
    let (bytes, lines) = bytes_and_lines(path)?;
    let (mut kept, mut is_dropping) = (Vec::new(), false);
    let is_end = |first: &u8, next: &u8| *first == b'\n' || *first == b'\r' && *next != b'\n';
    for (number, text) in (1..).zip(bytes.chunk_by(|first, next| !is_end(first, next))) {
        if let Ok(at) = lines.binary_search_by_key(&number, |line| line.number) {
            is_dropping = is_dropped(&lines[at].key);
        }
        kept.extend(if is_dropping { b"#\n" } else { text });
        is_dropping &= text.trim_ascii_end().ends_with(b"\\");
    }
    Ok(kept)
}
