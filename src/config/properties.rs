//! Reads `server.properties` files as pairs, in the order of the file.
//!
//! The format is that of Java's `Properties.load`: `=`, `:` or blanks between key and value, `\` at
//! a line's end continues it, `\uXXXX` escapes, `#` and `!` comments, blanks at the end of a value
//! kept. Server files are Latin-1, the files of a config provider UTF-8.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use encoding_rs::mem::decode_latin1;
use encoding_rs::{Encoding, UTF_8};
use java_properties::{LineContent, PropertiesIter};

/// The largest file that is read: the path may be a device.
pub(crate) const FILE_BYTES_MAX: u64 = 1 << 20;

const UTF8_BOM: &[u8] = "\u{feff}".as_bytes();

/// Why a file cannot be read. The message leaves the path to the caller.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{}", super::access::describe(.path, .cause))]
    Io {
        path: PathBuf,
        cause: Arc<io::Error>,
    },
    #[error("it is larger than {FILE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the file is in UTF-16 or binary, which Kafka cannot read either: save it as UTF-8")]
    Utf16,
}

/// The only syntax error that a properties file can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\\u is not followed by four hexadecimal digits of a character")]
pub struct InvalidEscape;

/// An error in a properties file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Malformed {
    /// The line of the [`InvalidEscape`], from 1, if the parser knows it.
    pub(crate) line: Option<usize>,
}

impl std::error::Error for Malformed {}

/// Formats the error as `line 3: message`.
impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {InvalidEscape}"),
            None => InvalidEscape.fmt(f),
        }
    }
}

/// Reads the bytes of a text file that follow its byte order mark, which some editors write.
///
/// The mark does not select the encoding: Kafka reads `server.properties` as Latin-1 in any case,
/// and a password must have the same value here.
pub(crate) fn read_content(path: &Path) -> Result<Vec<u8>, ReadError> {
    let bytes = read(path)?;
    reject_utf16(&bytes)?;
    Ok(bytes.strip_prefix(UTF8_BOM).unwrap_or(&bytes).to_vec())
}

/// Fails for a text in UTF-16, also if it has no byte order mark or was appended to another text.
pub(crate) fn reject_utf16(bytes: &[u8]) -> Result<(), ReadError> {
    let has_mark = Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8);

    // UTF-16 puts a NUL between any two ASCII characters, and no real text has one there.
    let has_wide_ascii = bytes.windows(3).any(|part| matches!(part, [0, 1..=127, 0]));
    if has_mark || has_wide_ascii {
        return Err(ReadError::Utf16);
    }
    Ok(())
}

/// The text of a file in UTF-8. As in Java, invalid bytes become U+FFFD.
///
/// # Errors
/// The file cannot be read, has more than 1 MiB, or is in UTF-16.
pub fn read_text(path: &Path) -> Result<String, ReadError> {
    Ok(String::from_utf8_lossy(&read_content(path)?).into_owned())
}

/// What `text` means as a value in a server's file, except that line ends are a part of it.
///
/// # Errors
/// The text has an invalid escape.
pub fn unescape(text: &str) -> Result<String, InvalidEscape> {
    let mut line = "key=".to_owned();
    let mut is_escaped = false;
    for letter in text.replace("\r\n", "\n").chars() {
        match letter {
            '\n' if !is_escaped => line.push_str("\\n"),
            '\r' if !is_escaped => line.push_str("\\r"),
            _ => line.push(letter),
        }
        is_escaped = letter == '\\' && !is_escaped;
    }

    let pairs = parse(&decode_latin1(line.as_bytes())).map_err(|_| InvalidEscape)?;
    Ok(pairs.into_iter().map(|(_, value)| value).collect())
}

/// A property with its place in the file.
pub(crate) struct Property {
    /// The number of the property's first line, from 1.
    pub(crate) line: usize,
    pub(crate) key: String,
    pub(crate) value: String,
    /// The positions in the value at which continued lines begin.
    pub(crate) joins: Vec<usize>,
}

/// Parses the pairs, with duplicates.
pub(crate) fn parse(text: &str) -> Result<Vec<(String, String)>, Malformed> {
    let properties = parse_text(text)?.into_iter();
    let pairs = properties.map(|property| (property.key, property.value));
    Ok(pairs.collect())
}

/// Parses the properties, with duplicates, and records the first line of each and where its
/// continued lines begin.
pub(crate) fn parse_lines(text: &str) -> Result<Vec<Property>, Malformed> {
    let mut properties = parse_text(text)?;

    // The library does not say where it has joined lines, so each line is parsed again, alone.
    let text = text.replace("\r\n", "\n");
    let lines = Vec::from_iter(text.split(['\n', '\r']));
    for property in &mut properties {
        let first = property.line.saturating_sub(1);
        let own_lines = lines.get(first..).unwrap_or_default();
        let continued = own_lines.iter().take_while(|line| line.ends_with('\\'));

        let mut length = 0;
        for (index, line) in continued.enumerate() {
            let name = if index == 0 { "" } else { "name=" };
            let alone = parse_text(&format!("{name}{line}")).unwrap_or_default();
            length += alone.first().map_or(0, |part| part.value.len());
            if length >= property.value.len() {
                break;
            }
            property.joins.push(length);
        }
    }
    Ok(properties)
}

fn parse_text(text: &str) -> Result<Vec<Property>, Malformed> {
    let text = without_comments(text);
    let lines = PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8);

    let mut pairs = Vec::new();
    for line in lines {
        let line = line.map_err(|error| Malformed {
            line: error.line_number(),
        })?;
        let number = line.line_number();
        if let LineContent::KVPair(key, value) = line.consume_content() {
            pairs.push(Property {
                line: number,
                key,
                value,
                joins: Vec::new(),
            });
        }
    }
    Ok(pairs)
}

/// Removes comment lines, in which the library would decode escapes like that of `# c:\users`, and
/// a backslash at the end of the file, which Java ignores.
fn without_comments(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    let mut continued = false;
    let mut rest = text;
    while !rest.is_empty() {
        let end = rest.find(['\n', '\r']).unwrap_or(rest.len());
        let (line, after) = rest.split_at(end);

        let start = line.trim_start_matches([' ', '\t', '\x0c']);
        let is_comment = !continued && start.starts_with(['#', '!']);
        if !is_comment {
            continued = ends_with_continuation(line);
            let is_dangling = continued && after.is_empty();
            kept.push_str(if is_dangling {
                &line[..line.len() - 1]
            } else {
                line
            });
        }

        // Every line end stays, so that the library reports the right line numbers.
        let ending = if after.starts_with("\r\n") {
            2
        } else {
            after.len().min(1)
        };
        kept.push_str(&after[..ending]);
        rest = &after[ending..];
    }
    kept
}

/// Whether a line ends with a backslash that is not itself escaped.
fn ends_with_continuation(line: &str) -> bool {
    let backslashes = line.len() - line.trim_end_matches('\\').len();
    backslashes % 2 == 1
}

/// The number of the first line that does not continue because blanks follow its backslash.
pub(crate) fn broken_continuation(bytes: &[u8]) -> Option<usize> {
    let text = without_comments(&decode_latin1(bytes));
    let is_broken = |line: &str| {
        let visible = line.trim_end_matches([' ', '\t']);
        visible.len() < line.len() && ends_with_continuation(visible)
    };
    text.lines().position(is_broken).map(|at| at + 1)
}

/// Reads a file of at most [`FILE_BYTES_MAX`]. A pipe, such as `<(decrypt client.properties)`, has
/// its text only once, so later calls get the result of the first one.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, ReadError> {
    type Contents = BTreeMap<PathBuf, Result<Vec<u8>, ReadError>>;
    static PIPES: Mutex<Contents> = Mutex::new(BTreeMap::new());
    if !path.metadata().is_ok_and(|file| file.file_type().is_fifo()) {
        return read_uncached(path);
    }

    let mut pipes = PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    let first = pipes.entry(path.to_path_buf());
    first.or_insert_with(|| read_uncached(path)).clone()
}

fn read_uncached(path: &Path) -> Result<Vec<u8>, ReadError> {
    let failed = |cause| ReadError::Io {
        path: path.to_path_buf(),
        cause: Arc::new(cause),
    };

    let mut bytes = Vec::new();
    let mut limited = File::open(path).map_err(failed)?.take(FILE_BYTES_MAX + 1);
    limited.read_to_end(&mut bytes).map_err(failed)?;

    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(ReadError::TooLarge);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fixture() -> Vec<(String, Vec<u8>, Option<serde_json::Value>)> {
        let text = std::fs::read_to_string("../../fixtures/4.4.0/config/properties.tsv").unwrap();
        let rows = text.lines().skip(1).map(|line| {
            let fields: Vec<_> = line.split('\t').collect();
            let input: String = serde_json::from_str(fields[1]).unwrap();
            let bytes = input.chars().map(|c| u8::try_from(u32::from(c)).unwrap());
            let pairs = (fields[2] != "refused").then(|| serde_json::from_str(fields[2]).unwrap());
            (fields[0].to_owned(), bytes.collect(), pairs)
        });
        rows.collect()
    }

    /// Java accepts the two halves of a surrogate pair as two escapes; a Rust text cannot hold a
    /// half, and the library decodes escape by escape.
    const DIFFERENT: [&str; 1] = ["surrogate pair"];

    #[test]
    fn pairs_equal_those_of_java() {
        for (name, bytes, expected) in fixture() {
            let pairs = parse(&decode_latin1(&bytes)).ok().map(|pairs| {
                let map: serde_json::Map<_, _> = pairs
                    .into_iter()
                    .map(|(key, value)| (key, value.into()))
                    .collect();
                serde_json::Value::Object(map)
            });
            assert_eq!(
                pairs != expected,
                DIFFERENT.contains(&name.as_str()),
                "{name}"
            );
        }
    }

    #[test]
    fn malformed_escape_is_reported_with_its_line() {
        let error = parse("a=1\n\nb=\\u12").unwrap_err();
        assert_eq!(error.line, Some(3));
    }

    #[test]
    fn blank_after_a_backslash_is_found_with_its_line() {
        assert_eq!(broken_continuation(b"# \\ \r\na=b \\ \r\n c"), Some(2));
        assert_eq!(broken_continuation(b"a=b \\\n c \nd=e\\\\ \n"), None);
    }

    #[test]
    fn variable_has_the_escapes_of_a_file_and_keeps_its_line_ends() {
        for (text, value) in [
            ("a \\\n  b \\\r\n c", "a b c"),
            (r"a\nb\u0041\\\,\", "a\nbA\\,"),
            ("a\n#b=c\\\\\nd\n", "a\n#b=c\\\nd\n"),
            ("=é", "=Ã©"),
            ("", ""),
        ] {
            assert_eq!(unescape(text).unwrap(), value, "{text}");
        }
        assert!(unescape(r"c:\users").is_err());
    }

    fn file_with(bytes: &[u8]) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        file
    }

    #[test]
    fn byte_order_mark_changes_neither_the_first_key_nor_the_encoding() {
        for mark in ["", "\u{feff}"] {
            let file = file_with(format!("{mark}a=é\u{80}").as_bytes());
            assert_eq!(read_text(file.path()).unwrap(), "a=é\u{80}");
            let lines = crate::read_lines(file.path()).unwrap();
            assert_eq!([&lines[0].key, &lines[0].value], ["a", "Ã©Â\u{80}"]);

            let file = file_with(format!("{mark}# \\ \r\na=b \\ \r\n c").as_bytes());
            let content = read_content(file.path()).unwrap();
            assert_eq!(broken_continuation(&content), Some(2));
        }
    }

    #[test]
    fn file_over_the_limit_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("large");
        std::fs::write(&path, vec![b'#'; FILE_BYTES_MAX as usize + 1]).unwrap();
        assert!(matches!(read(&path), Err(ReadError::TooLarge)));
    }

    #[test]
    fn utf16_is_refused_by_name() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            for (start, text) in [("", "\u{feff}a=1"), ("", "a=1"), ("b=2\n", "a=1")] {
                let wide = text.encode_utf16().flat_map(order);
                let bytes = Vec::from_iter(start.bytes().chain(wide));
                let error = read_content(file_with(&bytes).path()).unwrap_err();
                assert!(error.to_string().contains("UTF-16"), "{error}");
            }
        }

        // Kafka starts with a file that a crash has padded with zeros.
        assert!(read_content(file_with(b"a=1\n\0\0\0\0").path()).is_ok());
    }
}
