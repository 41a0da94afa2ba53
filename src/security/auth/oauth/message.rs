//! The first message of a client: `n,[a=AUTHZID],^Aauth=Bearer TOKEN[^AKEY=VALUE]*^A^A`, where ^A
//! is the byte 1.

use std::collections::BTreeMap;

const SEPARATOR: char = '\u{1}';

/// The client's response after the server rejected its token.
pub(super) const REJECTION_ACK: &[u8] = b"\x01";

/// The parts of a client's first message that the server uses. Extensions are accepted and ignored,
/// as in Kafka.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientFirstMessage<'a> {
    /// The identity as which the client wants to act; empty if it sent none. `=2C` and `=3D` are
    /// not decoded, as in Kafka.
    pub(super) authorization_id: &'a str,
    pub(super) token: &'a str,
}

/// The rule that a client's first message violates. It holds no part of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    #[error("is not UTF-8")]
    NotUtf8,
    #[error("does not start with 'n,'")]
    InvalidHeader,
    #[error("has no second comma")]
    UnfinishedHeader,
    #[error("has an invalid authorization id")]
    InvalidAuthorizationId,
    #[error("has no ^A after the authorization id")]
    NoSeparatorAfterHeader,
    #[error("does not end with ^A")]
    NoFinalSeparator,
    #[error("does not end with two ^A")]
    NoSeparatorAfterPairs,
    #[error("has a pair without '='")]
    PairWithoutValue,
    #[error("has an invalid key or value")]
    InvalidPair,
    #[error("has no 'auth'")]
    NoAuth,
    #[error("has no token after the scheme")]
    NoToken,
    #[error("has a scheme other than Bearer")]
    NotBearer,
    #[error("has invalid characters in its token")]
    InvalidToken,
}

pub(super) fn parse(message: &[u8]) -> Result<ClientFirstMessage<'_>, MessageError> {
    let text = std::str::from_utf8(message).map_err(|_| MessageError::NotUtf8)?;
    let rest = text.strip_prefix("n,").ok_or(MessageError::InvalidHeader)?;
    let (name, rest) = rest.split_once(',').ok_or(MessageError::UnfinishedHeader)?;
    let authorization_id = match name.strip_prefix("a=") {
        Some(id) if is_sasl_name(id) => id,
        None if name.is_empty() => "",
        _ => return Err(MessageError::InvalidAuthorizationId),
    };

    let pairs = rest
        .strip_prefix(SEPARATOR)
        .ok_or(MessageError::NoSeparatorAfterHeader)?;
    let pairs = pairs
        .strip_suffix(SEPARATOR)
        .ok_or(MessageError::NoFinalSeparator)?;
    let mut auth = None;
    if !pairs.is_empty() {
        let pairs = pairs
            .strip_suffix(SEPARATOR)
            .ok_or(MessageError::NoSeparatorAfterPairs)?;
        for pair in pairs.split(SEPARATOR) {
            let (key, value) = pair.split_once('=').ok_or(MessageError::PairWithoutValue)?;
            if !is_key(key) || !is_value(value) {
                return Err(MessageError::InvalidPair);
            }
            if key == "auth" {
                auth = Some(value);
            }
        }
    }

    let (scheme, token) = auth
        .ok_or(MessageError::NoAuth)?
        .split_once(' ')
        .ok_or(MessageError::NoToken)?;
    let token = token.trim_start_matches(' ');
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(MessageError::NotBearer);
    }

    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~+/".contains(&byte);
    let unpadded = token.trim_end_matches('=');
    if unpadded.is_empty() || !unpadded.bytes().all(is_token) {
        return Err(MessageError::InvalidToken);
    }
    Ok(ClientFirstMessage {
        authorization_id,
        token,
    })
}

/// The first message of a client.
pub(super) fn client_first_message(token: &str, extensions: &BTreeMap<String, String>) -> Vec<u8> {
    let mut text = format!("n,,{SEPARATOR}auth=Bearer {token}");
    for (key, value) in extensions {
        text.push_str(&format!("{SEPARATOR}{key}={value}"));
    }
    text.extend([SEPARATOR, SEPARATOR]);
    text.into_bytes()
}

pub(super) fn is_key(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphabetic())
}

pub(super) fn is_value(text: &str) -> bool {
    let is_valid = |byte: u8| matches!(byte, b' '..=b'~' | b'\t' | b'\r' | b'\n');
    !text.is_empty() && text.bytes().all(is_valid)
}

/// Whether `text` is a valid SASL name: ASCII, where `=2C` stands for a comma and `=3D` for `=`.
fn is_sasl_name(text: &str) -> bool {
    let is_ascii = text.bytes().all(|byte| byte.is_ascii() && byte != 0);
    let mut escapes = text.split('=').skip(1);
    let is_escape = |rest: &str| rest.starts_with("2C") || rest.starts_with("3D");
    !text.is_empty() && is_ascii && escapes.all(is_escape)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn own_first_message_can_be_parsed() {
        let extensions = [("traceId", "1 2"), ("x", "a=b")];
        let extensions = extensions.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let message = client_first_message("a.b.c", &extensions.into());
        assert_eq!(
            message,
            b"n,,\x01auth=Bearer a.b.c\x01traceId=1 2\x01x=a=b\x01\x01"
        );
        assert_eq!(parse(&message).map(|it| it.token), Ok("a.b.c"));
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn no_message_panics(
            parts in prop::collection::vec(
                prop::sample::select(vec![
                    "n,", "a=", ",", "\u{1}", "auth=", "Bearer ", "x", "=", "=2C", " ", "é", ".",
                ]),
                0..16,
            ),
            bytes in prop::collection::vec(any::<u8>(), 0..64),
        ) {
            let _ = parse(parts.concat().as_bytes());
            let _ = parse(&bytes);
        }
    }
}
