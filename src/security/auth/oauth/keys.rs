//! Key sets (JWKS, RFC 7517) and the verification of signatures.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;

use super::claims::{self, Jwt, decode_base64};
use super::error::{JwkError, KeySetError, TokenError};
use crate::pki::{INTEGER, SEQUENCE, wrap};

/// The most keys that are tried for one token. Each costs the check of a signature, and providers
/// publish a few keys at a time.
const KEYS_TRIED_MAX: usize = 16;

/// The keys of an identity provider that can verify signatures.
#[derive(Default)]
pub struct KeySet {
    keys: Vec<Key>,
    /// The id of each key that cannot verify signatures, with the reason.
    skipped: Vec<(Option<String>, JwkError)>,
}

struct Key {
    id: Option<String>,
    /// `alg`: the algorithm that the key is for.
    algorithm: Option<String>,
    kind: KeyMaterial,
}

enum KeyMaterial {
    /// A key that `jsonwebtoken` supports. An EC key comes with the only algorithm for its curve.
    Known(DecodingKey, Option<Algorithm>),
    /// A point on P-521, which `jsonwebtoken` does not support.
    P521(Vec<u8>),
}

impl fmt::Debug for KeySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.keys.iter().map(|key| &key.id))
            .finish()
    }
}

impl KeySet {
    /// Reads a key set. Keys for other purposes or of unknown kinds are skipped.
    ///
    /// # Errors
    /// If the text is no key set, or contains no key that verifies signatures.
    pub fn parse(text: &[u8]) -> Result<Self, KeySetError> {
        let whole: Value = serde_json::from_str(&String::from_utf8_lossy(text))
            .map_err(|cause| KeySetError::NotJson { cause })?;
        let Some(Value::Array(members)) = whole.get("keys") else {
            return Err(KeySetError::NoKeyList);
        };

        let mut set = Self::default();
        for jwk in members {
            let id = jwk["kid"].as_str().map(str::to_owned);
            let algorithm = jwk["alg"].as_str().map(str::to_owned);
            match KeyMaterial::new(jwk) {
                Ok(kind) => set.keys.push(Key {
                    id,
                    algorithm,
                    kind,
                }),
                Err(error) => set.skipped.push((id, error)),
            }
        }

        if set.keys.is_empty() {
            return Err(match set.skipped.into_iter().next() {
                Some((_, first)) => KeySetError::NoUsableKey { first },
                None => KeySetError::Empty,
            });
        }
        Ok(set)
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

    /// Verifies the signature with the key that the token names. Without a name, tries the
    /// suitable keys, which also covers tokens that name their key by a thumbprint.
    pub(super) fn verify(&self, jwt: &Jwt<'_>) -> Result<(), TokenError> {
        let name = claims::text(&jwt.header, "alg")?.unwrap_or_default();
        let algorithm = SignatureKind::named(name).ok_or(TokenError::UnsupportedAlgorithm)?;
        let id = claims::text(&jwt.header, "kid")?;

        let is_named = |key: &Key| id.is_none() || key.id.as_deref() == id;
        let mut keys = Vec::from_iter(self.keys.iter().filter(|key| is_named(key)));
        keys.retain(|key| key.kind.supports(algorithm));
        // The `alg` of a key only decides among several candidates.
        if keys.len() > 1 {
            keys.retain(|key| key.algorithm.as_deref().is_none_or(|alg| alg == name));
        }
        if keys.is_empty() {
            let mut skipped = self.skipped.iter();
            let named = skipped.find(|(key_id, _)| id.is_some() && key_id.as_deref() == id);
            return Err(match named {
                Some((_, error)) => TokenError::UnusableKey(error.clone()),
                None => TokenError::UnknownKey,
            });
        }

        let mut tried = keys.iter().take(KEYS_TRIED_MAX);
        if tried.any(|key| key.kind.verify(algorithm, jwt) == Some(true)) {
            return Ok(());
        }
        Err(TokenError::InvalidSignature {
            has_key_id: id.is_some(),
        })
    }
}

/// The algorithm in the header of a token. `jsonwebtoken` does not know ES512.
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

fn member_bytes(jwk: &Value, name: &'static str) -> Result<Vec<u8>, JwkError> {
    let bytes = jwk[name].as_str().and_then(decode_base64);
    bytes.ok_or(JwkError::InvalidMember { name })
}

/// The big-endian number in the member `name` of a key, without leading zeros.
fn member_number(jwk: &Value, name: &'static str) -> Result<Vec<u8>, JwkError> {
    let bytes = member_bytes(jwk, name)?.into_iter();
    Ok(bytes.skip_while(|byte| *byte == 0).collect())
}

/// The uncompressed form of a point whose coordinates have `size` bytes.
fn ec_point(jwk: &Value, size: usize) -> Result<Vec<u8>, JwkError> {
    let mut point = vec![4];
    for name in ["x", "y"] {
        let number = member_number(jwk, name)?;
        let zeros = size.checked_sub(number.len());
        point.resize(point.len() + zeros.ok_or(JwkError::CoordinateTooLong)?, 0);
        point.extend(number);
    }
    Ok(point)
}

impl KeyMaterial {
    fn new(jwk: &Value) -> Result<Self, JwkError> {
        let operations = jwk["key_ops"].as_array();
        let is_for_signatures = jwk["use"].is_null() || jwk["use"] == "sig";
        let may_verify = operations.is_none_or(|all| all.iter().any(|name| name == "verify"));
        if !is_for_signatures || !may_verify {
            return Err(JwkError::NotForSignatures);
        }

        let ec = |size, algorithm| {
            let key = DecodingKey::from_ec_der(&ec_point(jwk, size)?);
            Ok(Self::Known(key, Some(algorithm)))
        };
        let [kind, curve] = ["kty", "crv"].map(|name| jwk[name].as_str().unwrap_or_default());
        let key = match (kind, curve) {
            ("EC", "P-256") => return ec(32, Algorithm::ES256),
            ("EC", "P-384") => return ec(48, Algorithm::ES384),
            ("EC", "P-521") => return ec_point(jwk, 66).map(Self::P521),
            ("OKP", "Ed25519") => DecodingKey::from_ed_der(&member_bytes(jwk, "x")?),
            ("oct", _) => DecodingKey::from_secret(&member_bytes(jwk, "k")?)
                .map_err(|_| JwkError::EmptySecret)?,
            ("RSA", _) => {
                let modulus = member_number(jwk, "n")?;
                let unused = modulus.first().map_or(0, |byte| byte.leading_zeros());
                let bits = modulus.len() * 8 - unused as usize;
                if !(2048..=8192).contains(&bits) {
                    return Err(JwkError::RsaKeySize { bits });
                }
                DecodingKey::from_rsa_raw_components(&modulus, &member_number(jwk, "e")?)
            }
            _ => {
                let key_type = format!("{kind} {curve}").trim().to_owned();
                return Err(JwkError::UnsupportedType { key_type });
            }
        };
        Ok(Self::Known(key, None))
    }

    fn supports(&self, algorithm: SignatureKind) -> bool {
        match (self, algorithm) {
            (Self::P521(_), SignatureKind::Es512) => true,
            (Self::Known(key, only), SignatureKind::Known(algorithm)) => {
                key.family() == algorithm.family()
                    && only.is_none_or(|only| only == algorithm)
                    && is_long_enough(key, algorithm)
            }
            _ => false,
        }
    }

    fn verify(&self, algorithm: SignatureKind, jwt: &Jwt<'_>) -> Option<bool> {
        let message = jwt.signed.as_bytes();
        let signature = decode_base64(jwt.signature)?;
        match (self, algorithm) {
            (Self::Known(key, _), SignatureKind::Known(algorithm)) => {
                let signature = URL_SAFE_NO_PAD.encode(signature);
                jsonwebtoken::crypto::verify(&signature, message, key, algorithm).ok()
            }
            (Self::P521(point), SignatureKind::Es512) => {
                let signature = es512_to_der(&signature)?;
                let verdict = webpki::aws_lc_rs::ECDSA_P521_SHA512
                    .verify_signature(point, message, &signature);
                Some(verdict.is_ok())
            }
            _ => None,
        }
    }
}

/// Whether a shared secret has at least the length of the hash (RFC 7518, section 3.2). Keys for
/// other algorithms pass.
fn is_long_enough(key: &DecodingKey, algorithm: Algorithm) -> bool {
    let bytes = match algorithm {
        Algorithm::HS256 => 32,
        Algorithm::HS384 => 48,
        Algorithm::HS512 => 64,
        _ => return true,
    };
    key.family() == AlgorithmFamily::Hmac
        && key
            .try_get_as_bytes()
            .is_ok_and(|secret| secret.len() >= bytes)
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
        let digits = &number[number.iter().position(|byte| *byte != 0)?..];
        // A leading bit would make the number negative.
        let padding: &[u8] = if digits[0] >= 0x80 { &[0] } else { &[] };
        numbers.extend(wrap(INTEGER, &[padding, digits].concat()));
    }
    Some(wrap(SEQUENCE, &numbers))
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
            let error = KeySet::parse(text.as_bytes()).unwrap_err().to_string();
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
