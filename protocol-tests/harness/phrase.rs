//! Marks the words by which a system test recognises a log line or an error, which have no key.

/// `make quick` fails if the product no longer has these words. So they must be a literal, and
/// contain no value that kraftd fills in.
pub const fn phrase(words: &'static str) -> &'static str {
    words
}
