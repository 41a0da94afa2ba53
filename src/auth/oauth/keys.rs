//! Key sets (JWKS, RFC 7517) and the verification of signatures.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyOperations, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;

use super::claims::{self, Jwt};

/// The keys of an identity provider that can verify signatures.
#[derive(Default)]
pub struct KeySet {
    keys: Vec<Key>,
}

struct Key {
    id: Option<String>,
    /// `alg`: the algorithm that the key is for.
    algorithm: Option<String>,
    kind: Kind,
}

enum Kind {
    Known(DecodingKey, Option<EllipticCurve>),
    /// A point on P-521, which `jsonwebtoken` does not support.
    P521(Vec<u8>),
}

/// The reason why a token is rejected, and whether newer keys may help.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct KeyError {
    pub(super) reason: String,
    pub(super) is_key_unknown: bool,
}

impl From<String> for KeyError {
    fn from(reason: String) -> Self {
        Self {
            reason,
            is_key_unknown: false,
        }
    }
}

impl fmt::Debug for KeySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.keys.iter().map(|it| &it.id))
            .finish()
    }
}

impl KeySet {
    /// Reads a key set. Keys for other purposes or of unknown kinds are skipped.
    ///
    /// # Errors
    /// If the text is no key set, or contains no key that verifies signatures.
    pub fn parse(text: &[u8]) -> Result<Self, String> {
        let whole: Value =
            serde_json::from_slice(text).map_err(|_| "the key set is not JSON".to_owned())?;
        let Some(Value::Array(keys)) = whole.get("keys") else {
            return Err("the key set has no list 'keys'".to_owned());
        };
        let keys: Vec<Key> = keys.iter().filter_map(Key::new).collect();
        if keys.is_empty() {
            return Err("the key set has no key that can check signatures".to_owned());
        }
        Ok(Self { keys })
    }

    /// The number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there is no key yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Verifies the signature with the key that the token names. Without a name, uses the first
    /// suitable key, as Kafka does.
    pub(super) fn verify(&self, jwt: &Jwt<'_>) -> Result<(), KeyError> {
        let name = claims::text(&jwt.header, "alg")?.unwrap_or_default();
        let algorithm = SignatureKind::named(name)
            .ok_or_else(|| "the token's algorithm is not supported".to_owned())?;
        let id = claims::text(&jwt.header, "kid")?;
        let keys = self
            .keys
            .iter()
            .filter(|key| (id.is_none() || key.id.as_deref() == id) && key.kind.fits(algorithm));
        let mut keys: Vec<&Key> = keys.collect();
        if keys.len() > 1 {
            keys.retain(|key| key.algorithm.as_deref().is_none_or(|it| it == name));
        }
        let Some(key) = keys.first() else {
            return Err(KeyError {
                reason: "the key set has no suitable key for the token".to_owned(),
                is_key_unknown: true,
            });
        };
        if key.kind.verify(algorithm, jwt).unwrap_or(false) {
            return Ok(());
        }
        Err("the token's signature is invalid".to_owned().into())
    }
}

#[derive(Clone, Copy)]
enum SignatureKind {
    Known(Algorithm),
    Es512,
}

impl SignatureKind {
    fn named(name: &str) -> Option<Self> {
        match name {
            "ES512" => Some(Self::Es512),
            _ => name.parse().ok().map(Self::Known),
        }
    }
}

impl Key {
    fn new(value: &Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(value.clone()).ok()?;
        let common = &jwk.common;
        let is_for_signatures = match &common.public_key_use {
            Some(purpose) => *purpose == PublicKeyUse::Signature,
            None => true,
        } && match &common.key_operations {
            Some(operations) => operations.contains(&KeyOperations::Verify),
            None => true,
        };
        if !is_for_signatures {
            return None;
        }
        let kind = match &jwk.algorithm {
            AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P521 => {
                let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).ok();
                Kind::P521([vec![4], decode(&key.x)?, decode(&key.y)?].concat())
            }
            AlgorithmParameters::EllipticCurve(key) => {
                Kind::Known(DecodingKey::from_jwk(&jwk).ok()?, Some(key.curve.clone()))
            }
            _ => Kind::Known(DecodingKey::from_jwk(&jwk).ok()?, None),
        };
        Some(Self {
            id: jwk.common.key_id,
            algorithm: value.get("alg").and_then(Value::as_str).map(str::to_owned),
            kind,
        })
    }
}

impl Kind {
    fn fits(&self, algorithm: SignatureKind) -> bool {
        match (self, algorithm) {
            (Self::P521(_), SignatureKind::Es512) => true,
            (Self::Known(key, curve), SignatureKind::Known(algorithm)) => {
                let is_of_curve = match algorithm {
                    Algorithm::ES256 => *curve == Some(EllipticCurve::P256),
                    Algorithm::ES384 => *curve == Some(EllipticCurve::P384),
                    _ => true,
                };
                key.family() == algorithm.family() && is_of_curve && is_long_enough(key, algorithm)
            }
            _ => false,
        }
    }

    fn verify(&self, algorithm: SignatureKind, jwt: &Jwt<'_>) -> Option<bool> {
        let message = jwt.signed.as_bytes();
        match (self, algorithm) {
            (Self::Known(key, _), SignatureKind::Known(algorithm)) => {
                jsonwebtoken::crypto::verify(jwt.signature, message, key, algorithm).ok()
            }
            (Self::P521(point), SignatureKind::Es512) => {
                let signature = URL_SAFE_NO_PAD.decode(jwt.signature).ok()?;
                let signature = es512_to_der(&signature)?;
                let verdict = webpki::aws_lc_rs::ECDSA_P521_SHA512
                    .verify_signature(point, message, &signature);
                Some(verdict.is_ok())
            }
            _ => None,
        }
    }
}

/// A shared secret has at least the length of the hash (RFC 7518, section 3.2).
fn is_long_enough(key: &DecodingKey, algorithm: Algorithm) -> bool {
    let bytes = match algorithm {
        Algorithm::HS256 => 32,
        Algorithm::HS384 => 48,
        Algorithm::HS512 => 64,
        _ => return true,
    };
    key.family() == AlgorithmFamily::Hmac
        && key.try_get_as_bytes().is_ok_and(|it| it.len() >= bytes)
}

/// The two numbers of an ES512 signature (66 bytes each) as `SEQUENCE { INTEGER, INTEGER }`.
fn es512_to_der(signature: &[u8]) -> Option<Vec<u8>> {
    const HALF: usize = 66;
    let (r, s) = signature.split_at_checked(HALF)?;
    if s.len() != HALF {
        return None;
    }
    let mut numbers = Vec::new();
    for number in [r, s] {
        let start = number.iter().position(|it| *it != 0)?;
        // A leading bit would make the number negative.
        let padding = usize::from(number[start] >= 0x80);
        let length = u8::try_from(HALF - start + padding).ok()?;
        numbers.extend([2, length]);
        numbers.resize(numbers.len() + padding, 0);
        numbers.extend(&number[start..]);
    }
    let length = u8::try_from(numbers.len()).ok()?;
    let header = match length {
        0..0x80 => vec![0x30, length],
        _ => vec![0x30, 0x81, length],
    };
    Some([header, numbers].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_set_without_signature_keys_rejected() {
        for (text, words) in [
            ("text", "not JSON"),
            ("{}", "no list"),
            (r#"{"keys":{}}"#, "no list"),
            (r#"{"keys":[]}"#, "no key"),
            (r#"{"keys":[{"kty":"odd"},{"kty":"RSA"},{},7]}"#, "no key"),
            (
                r#"{"keys":[{"kty":"RSA","use":"enc","n":"AQAB","e":"AQAB"}]}"#,
                "no key",
            ),
        ] {
            let error = KeySet::parse(text.as_bytes()).unwrap_err();
            assert!(error.contains(words), "{text}: {error}");
        }
    }

    #[test]
    fn es512_numbers_are_written_in_their_shortest_form() {
        let mut signature = vec![0; 132];
        assert_eq!(es512_to_der(&signature), None);
        (signature[65], signature[131]) = (0x7f, 0x80);
        let der = [0x30, 7, 2, 1, 0x7f, 2, 2, 0, 0x80];
        assert_eq!(es512_to_der(&signature).as_deref(), Some(&der[..]));
        assert_eq!(es512_to_der(&signature[1..]), None);
    }
}
