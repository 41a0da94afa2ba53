//! The rules for topic names.

/// The maximum length, in characters: the name is part of a directory's name on every broker.
pub(crate) const LENGTH_MAX: usize = 249;

/// Whether a byte may occur in a topic name: ASCII letters and digits, `.`, `_` and `-`.
#[must_use]
pub(crate) const fn is_legal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')
}
