//! The settings of a file with their places, for messages that name a line.

use std::path::Path;

use super::properties::{self, Charset};

/// One setting as it is written.
#[derive(Clone)]
pub struct Line {
    /// Of its first line, from 1.
    pub number: usize,
    pub key: String,
    pub value: String,
}

pub(super) fn bytes_and_lines(path: &Path) -> Result<(Vec<u8>, Vec<Line>), String> {
    let name = path.display();
    let bytes =
        properties::read(path).map_err(|error| format!("{name} cannot be read: {error}"))?;
    let lines = properties::parse_lines(&bytes, Charset::Latin1);
    let lines = lines.map_err(|malformed| format!("{name}, {malformed}"))?;
    let lines = lines
        .into_iter()
        .map(|(number, key, value)| Line { number, key, value });
    Ok((bytes, lines.collect()))
}

/// With duplicates.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn read_lines(path: &Path) -> Result<Vec<Line>, String> {
    let (bytes, lines) = bytes_and_lines(path)?;
    match properties::broken_continuation(&bytes) {
        Some(number) => Err(format!(
            "{}, line {number}: remove the space after the \\",
            path.display()
        )),
        None => Ok(lines),
    }
}

/// The bytes of the file, in which the lines of some settings are empty comments.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn without_keys(path: &Path, is_dropped: impl Fn(&str) -> bool) -> Result<Vec<u8>, String> {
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
