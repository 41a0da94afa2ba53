//! The properties of a file with their places, for messages that name a line.

use std::path::{Path, PathBuf};

use encoding_rs::mem::decode_latin1;
use kraftd_core::types::quote;

use super::finding::HIDDEN;
use super::properties::{self, Malformed, ReadError};
use super::secret_names;

/// One property as it is written.
#[derive(Clone)]
pub struct Line {
    /// The number of the property's first line, from 1.
    pub number: usize,
    pub key: String,
    pub value: String,
    /// False if the key may be a secret or contain one, as after a missing `=`.
    pub has_public_name: bool,
    /// The positions in the value at which continued lines begin. No message shows a value with
    /// continued lines: after a stray backslash, the continued line is the next property.
    pub joins: Vec<usize>,
}

impl Line {
    /// A property that is not from a file.
    pub(crate) fn unnumbered(key: String, value: String) -> Self {
        Self {
            number: 0,
            has_public_name: secret_names::is_public(&key, &value, None),
            key,
            value,
            joins: Vec::new(),
        }
    }

    /// The property's name for a message. A name that may contain a secret is replaced by its line
    /// number.
    pub(crate) fn shown_name(&self) -> String {
        if self.has_public_name {
            quote(&self.key)
        } else if self.number == 0 {
            HIDDEN.to_owned()
        } else {
            format!("line {}", self.number)
        }
    }
}

/// Parses a `server.properties` or a client config, with duplicates. Kafka reads both as Latin-1.
pub(crate) fn parse(bytes: &[u8]) -> Result<Vec<Line>, Malformed> {
    let mut lines = Vec::<Line>::new();
    for property in properties::parse_lines(&decode_latin1(bytes))? {
        let previous = lines.last().map(|line| (&*line.key, &*line.value));
        let has_public_name = secret_names::is_public(&property.key, &property.value, previous);
        lines.push(Line {
            number: property.line,
            key: property.key,
            value: property.value,
            has_public_name,
            joins: property.joins,
        });
    }
    Ok(lines)
}

/// Why a properties file cannot be read or parsed.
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
    /// This error with the path `name`, for a caller that has read a copy of that file.
    #[must_use]
    pub fn named(mut self, name: &Path) -> Self {
        let (Self::Unreadable { path, .. }
        | Self::Malformed { path, .. }
        | Self::BrokenContinuation { path, .. }) = &mut self;
        name.clone_into(path);
        self
    }
}

pub(crate) fn bytes_and_lines(path: &Path) -> Result<(Vec<u8>, Vec<Line>), FileError> {
    let bytes = properties::read_content(path).map_err(|cause| FileError::Unreadable {
        path: path.to_path_buf(),
        cause,
    })?;
    let lines = parse(&bytes).map_err(|cause| FileError::Malformed {
        path: path.to_path_buf(),
        cause,
    })?;
    Ok((bytes, lines))
}

/// Reads the properties of a file, including duplicates.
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

/// The lines of a file with their numbers from 1. Each includes its `\n`, `\r\n` or `\r`.
pub(crate) fn numbered_lines(bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let is_end = |byte: u8, next: u8| byte == b'\n' || (byte == b'\r' && next != b'\n');
    (1..).zip(bytes.chunk_by(move |byte, next| !is_end(*byte, *next)))
}

/// The bytes of the file, with an empty comment in place of each line of a dropped property.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn without_keys(path: &Path, is_dropped: impl Fn(&str) -> bool) -> Result<Vec<u8>, FileError> {
    let (bytes, lines) = bytes_and_lines(path)?;

    let mut kept = Vec::new();
    let mut is_dropping = false;
    for (number, text) in numbered_lines(&bytes) {
        if let Ok(at) = lines.binary_search_by_key(&number, |line| line.number) {
            is_dropping = is_dropped(&lines[at].key);
        }
        kept.extend(if is_dropping { b"#\n" } else { text });
        // A backslash continues the dropped property on the next line.
        is_dropping &= text.trim_ascii_end().ends_with(b"\\");
    }
    Ok(kept)
}
