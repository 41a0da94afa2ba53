//! Validates topic names, and shortens overlong ones for error messages.

use std::borrow::Cow;

use crate::types::topic_name::{LENGTH_MAX, is_legal};
use crate::types::{ApiError, ErrorCode};

/// The most characters of an invalid name that the error message repeats.
const SHOWN_LENGTH_MAX: usize = 1_000;

/// Truncates a requested topic name to the longest legal length, for use in an error message. A
/// response may repeat the message for every partition, so an overlong name would inflate it.
pub(in crate::controller) fn truncated_for_error(name: &str) -> Cow<'_, str> {
    truncated(name, LENGTH_MAX)
}

fn truncated(name: &str, max_chars: usize) -> Cow<'_, str> {
    match name.char_indices().nth(max_chars) {
        Some((end, _)) => Cow::Owned(format!("{}...", &name[..end])),
        None => Cow::Borrowed(name),
    }
}

/// Checks a topic's name: 1 to 249 ASCII letters, digits, `.`, `_` and `-`, and not `.` or `..`.
///
/// # Errors
/// `INVALID_TOPIC_EXCEPTION` with Kafka's message.
pub(in crate::controller) fn check(name: &str) -> Result<(), ApiError> {
    let is_too_long = name.encode_utf16().nth(LENGTH_MAX).is_some();
    let name = truncated(name, SHOWN_LENGTH_MAX);

    let reason = if name.is_empty() {
        "the empty string is not allowed".into()
    } else if name == "." {
        "'.' is not allowed".into()
    } else if name == ".." {
        "'..' is not allowed".into()
    } else if is_too_long {
        format!("the length of '{name}' is longer than the max allowed length {LENGTH_MAX}")
    } else if !name.bytes().all(is_legal) {
        format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' \
             and '-'"
        )
    } else {
        return Ok(());
    };

    let message = format!("Topic name is invalid: {reason}");
    Err(ApiError::new(ErrorCode::InvalidTopicException, message))
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn error_for_a_huge_name_shows_only_its_beginning() {
        let message = check(&"n".repeat(3 << 20)).unwrap_err().message.unwrap();
        assert!(message.len() < 1_200 && message.contains("nnn..."));
    }

    #[test]
    fn names_are_checked_at_the_limits() {
        for valid in ["a", "A-9_.", "...", "__consumer_offsets", &"x".repeat(249)] {
            assert_eq!(check(valid), Ok(()), "{valid}");
        }
        for invalid in ["", ".", "..", "a b", "a/b", "é", "a\0", &"x".repeat(250)] {
            assert!(check(invalid).is_err(), "{invalid}");
        }
    }
}
