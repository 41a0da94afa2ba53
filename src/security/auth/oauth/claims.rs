//! The parts of a token (JWT in compact form), and its claims with Kafka's rules.

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use serde_json::{Map, Value};

use super::error::{ClaimProblem, TokenError};

pub(super) type Claims = Map<String, Value>;

/// A token whose signature is not verified yet.
#[derive(Debug)]
pub(super) struct Jwt<'a> {
    pub(super) header: Claims,
    pub(super) claims: Claims,
    /// The part of the token that the signature covers.
    pub(super) signed: &'a str,
    pub(super) signature: &'a str,
}

impl<'a> Jwt<'a> {
    /// Splits and decodes a token.
    ///
    /// # Errors
    /// The violated rule, without any part of the token.
    pub(super) fn parse(token: &'a str) -> Result<Self, TokenError> {
        let parts: Vec<&str> = token.splitn(4, '.').collect();
        let [header, claims, signature] = parts[..] else {
            return Err(TokenError::NotThreeParts);
        };
        Ok(Self {
            header: decode_object(header).ok_or(TokenError::MalformedHeader)?,
            claims: decode_object(claims).ok_or(TokenError::MalformedClaims)?,
            signed: &token[..header.len() + 1 + claims.len()],
            signature,
        })
    }
}

/// Base64 as Java's jose4j reads it: both alphabets, with or without padding and line ends.
pub(super) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    const ENGINE: GeneralPurpose =
        GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));
    let text: String = text.split_whitespace().collect();
    let text = text.replace('+', "-").replace('/', "_");
    ENGINE.decode(text.trim_end_matches('=')).ok()
}

/// Decodes the header or the claims of a token.
fn decode_object(part: &str) -> Option<Claims> {
    let bytes = decode_base64(part)?;
    let value = serde_json::from_slice(&bytes).ok()?;
    // A name that occurs twice is ambiguous: another validator may have used the first value.
    if count_names(&bytes) != count_members(&value) {
        return None;
    }
    match value {
        Value::Object(map) => Some(map),
        _ => None,
    }
}

/// The number of names in a valid JSON text: only names are followed by a colon.
fn count_names(json: &[u8]) -> usize {
    let mut count = 0;
    let mut is_text = false;
    let mut is_escaped = false;
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_text = !is_text,
            b':' if !is_text => count += 1,
            _ => {}
        }
    }
    count
}

fn count_members(value: &Value) -> usize {
    match value {
        Value::Object(map) => map.len() + map.values().map(count_members).sum::<usize>(),
        Value::Array(values) => values.iter().map(count_members).sum(),
        _ => 0,
    }
}

/// A text claim; `None` if missing.
///
/// # Errors
/// If the claim has another type.
pub(super) fn text<'a>(claims: &'a Claims, name: &str) -> Result<Option<&'a str>, TokenError> {
    match claims.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(TokenError::claim(name, ClaimProblem::NotText)),
    }
}

/// A numeric claim; `None` if missing.
///
/// # Errors
/// If the claim has another type.
pub(super) fn number<'a>(
    claims: &'a Claims,
    name: &str,
) -> Result<Option<&'a serde_json::Number>, TokenError> {
    match claims.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Number(number)) => Ok(Some(number)),
        Some(_) => Err(TokenError::claim(name, ClaimProblem::NotNumber)),
    }
}

/// A time in whole seconds, rounded down.
///
/// # Errors
/// If the claim is not a number, before 1970, or out of range in milliseconds.
pub(super) fn seconds(claims: &Claims, name: &str) -> Result<Option<i64>, TokenError> {
    let Some(number) = number(claims, name)? else {
        return Ok(None);
    };
    let seconds = number
        .as_i64()
        .or_else(|| number.as_f64().map(|seconds| seconds as i64));
    match seconds.filter(|seconds| *seconds >= 0 && seconds.checked_mul(1000).is_some()) {
        Some(seconds) => Ok(Some(seconds)),
        None => Err(TokenError::claim(name, ClaimProblem::OutOfRange)),
    }
}

/// The user name in the claim of the subject, trimmed.
///
/// # Errors
/// If it is missing or blank.
pub(super) fn subject(claims: &Claims, name: &str) -> Result<String, TokenError> {
    let subject = text(claims, name)?.map(str::trim).unwrap_or_default();
    if subject.is_empty() {
        return Err(TokenError::claim(name, ClaimProblem::Blank));
    }
    Ok(subject.to_owned())
}
