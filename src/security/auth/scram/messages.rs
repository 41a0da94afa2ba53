//! The four messages, with the rules of Kafka's `ScramMessages`. All are ASCII lists of
//! comma-separated parts.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

/// Base64 as in Java: padding is required, and the unused bits before it are ignored.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// The client's first message: `n,[a=AUTHZID],[m=VALUE,]n=NAME,r=NONCE[,KEY=VALUE]*`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientFirst<'a> {
    /// The authorization id. It is still encoded, as Java compares the encoded form.
    pub(super) authorization: Option<&'a str>,
    pub(super) name: String,
    pub(super) nonce: &'a str,
    pub(super) extensions: Vec<(&'a str, &'a str)>,
    /// The part that both sides sign, unchanged.
    pub(super) bare: &'a str,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let (authorization, bare) = ascii_text(message)?.strip_prefix("n,")?.split_once(',')?;
        let authorization = match authorization {
            "" => None,
            set => {
                let encoded = set.strip_prefix("a=")?;
                decode_name(encoded)?;
                Some(encoded)
            }
        };

        let mut parts = skip_reserved(bare);
        let name = decode_name(parts.next()?.strip_prefix("n=")?)?;
        let nonce = parse_nonce(parts.next()?)?;
        Some(Self {
            authorization,
            name,
            nonce,
            extensions: parts.map(extension).collect::<Option<_>>()?,
            bare,
        })
    }

    /// The value of an extension, the last one if it is repeated, as in Java.
    pub(super) fn extension(&self, wanted: &str) -> Option<&'a str> {
        let found = self.extensions.iter().rev().find(|(key, _)| *key == wanted);
        found.map(|(_, value)| *value)
    }
}

/// The server's first message: `[m=VALUE,]r=NONCE,s=SALT,i=ITERATIONS[,KEY=VALUE]*`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
    /// The whole message.
    pub(super) text: &'a str,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let text = ascii_text(message)?;
        let mut parts = skip_reserved(text);
        let nonce = parse_nonce(parts.next()?)?;
        let salt = decode(parts.next()?.strip_prefix("s=")?)?;
        let iterations = parts.next()?.strip_prefix("i=")?;
        if !iterations.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        parts.try_for_each(|part| extension(part).map(drop))?;

        Some(Self {
            nonce,
            salt,
            iterations: iterations.parse().ok()?,
            text,
        })
    }
}

/// The client's last message: `c=CHANNEL,r=NONCE[,KEY=VALUE]*,p=PROOF`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientFinal<'a> {
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
    /// The part that both sides sign, unchanged.
    pub(super) without_proof: &'a str,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let (without_proof, proof) = ascii_text(message)?.rsplit_once(',')?;
        let mut parts = without_proof.split(',');
        decode(parts.next()?.strip_prefix("c=")?)?;
        let nonce = parse_nonce(parts.next()?)?;
        parts.try_for_each(|part| extension(part).map(drop))?;
        Some(Self {
            nonce,
            proof: decode(proof.strip_prefix("p=")?)?,
            without_proof,
        })
    }
}

/// The server's last message: `v=SIGNATURE[,KEY=VALUE]*` or `e=ERROR`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ServerFinal<'a> {
    Signature(Vec<u8>),
    Error(&'a str),
}

impl<'a> ServerFinal<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let text = ascii_text(message)?;
        if let Some(error) = text.strip_prefix("e=") {
            let is_valid = !error.is_empty() && !error.contains(['=', ',']);
            return is_valid.then_some(Self::Error(error));
        }
        let mut parts = text.split(',');
        let signature = decode(parts.next()?.strip_prefix("v=")?)?;
        parts.try_for_each(|part| extension(part).map(drop))?;
        Some(Self::Signature(signature))
    }
}

/// Whether Kafka's servers accept this name: only ASCII is allowed.
pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| matches!(byte, 1..=0x7f))
}

pub(super) fn encode_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn decode_name(encoded: &str) -> Option<String> {
    // Each `=` must begin one of the two escapes.
    let without_escapes = encoded.replace("=2C", ",").replace("=3D", "");
    let is_encoded = !encoded.is_empty() && !without_escapes.contains('=');
    is_encoded.then(|| encoded.replace("=2C", ",").replace("=3D", "="))
}

pub(super) fn encode(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text).ok()
}

fn ascii_text(message: &[u8]) -> Option<&str> {
    if !message.iter().all(|byte| matches!(byte, 1..=0x7f)) {
        return None;
    }
    std::str::from_utf8(message).ok()
}

/// Splits a SCRAM message at its commas. It skips a leading reserved attribute `m=VALUE`, as Java
/// does.
fn skip_reserved(text: &str) -> impl Iterator<Item = &str> {
    let reserved = text
        .strip_prefix("m=")
        .and_then(|rest| rest.split_once(','));
    let rest = reserved.filter(|(value, _)| !value.is_empty());
    rest.map_or(text, |(_, rest)| rest).split(',')
}

fn parse_nonce(part: &str) -> Option<&str> {
    let nonce = part.strip_prefix("r=")?;
    let is_valid = !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then_some(nonce)
}

fn extension(part: &str) -> Option<(&str, &str)> {
    let (key, value) = part.split_once('=')?;
    let is_valid = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    (is_valid && !value.is_empty()).then_some((key, value))
}
