//! Public keys and signature algorithms.

use rustls::pki_types::{AlgorithmIdentifier, alg_id};

use super::bit_string_bytes;
use crate::pki::der::{INTEGER, SEQUENCE, Value};

const RSA_OID: &str = "1.2.840.113549.1.1.1";
const PSS_OID: &str = "1.2.840.113549.1.1.10";
const MGF1_OID: &str = "1.2.840.113549.1.1.8";
const EC_OID: &str = "1.2.840.10045.2.1";
const SHA1_OID: &str = "1.3.14.3.2.26";

/// The curves and the other types whose keys have a fixed number of bytes.
const FIXED_SIZE_KEYS: [(&str, usize, AlgorithmIdentifier); 7] = [
    ("1.2.840.10045.3.1.7", 65, alg_id::ECDSA_P256),
    ("1.3.132.0.34", 97, alg_id::ECDSA_P384),
    ("1.3.132.0.35", 133, alg_id::ECDSA_P521),
    ("1.3.101.112", 32, alg_id::ED25519),
    ("2.16.840.1.101.3.4.3.17", 1312, alg_id::ML_DSA_44),
    ("2.16.840.1.101.3.4.3.18", 1952, alg_id::ML_DSA_65),
    ("2.16.840.1.101.3.4.3.19", 2592, alg_id::ML_DSA_87),
];

#[derive(Debug)]
pub(crate) struct PublicKey<'a> {
    /// The whole SubjectPublicKeyInfo.
    pub(crate) raw: &'a [u8],
    pub(crate) bytes: &'a [u8],
    pub(crate) kind: KeyType,
}

#[derive(Debug)]
pub(crate) enum KeyType {
    Rsa {
        bits: usize,
        /// Whether the key has the type RSASSA-PSS, which may restrict the signatures.
        is_pss: bool,
        restriction: Option<Pss>,
    },
    /// A key with a fixed number of bytes, by the identifier of its type in rustls.
    Fixed(AlgorithmIdentifier),
    /// A key that kraftd neither reads nor uses, by the identifier of its type or curve.
    Unknown(String),
}

impl<'a> PublicKey<'a> {
    /// Reads a SubjectPublicKeyInfo that fills `der`.
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        Self::read(Value::parse(der)?)
    }

    pub(super) fn read(value: Value<'a>) -> Option<Self> {
        let [algorithm, bytes] = value.fields(SEQUENCE)?;
        let (id, parameters) = algorithm.algorithm()?;
        let bytes = bit_string_bytes(bytes)?;

        let kind = if id == RSA_OID || id == PSS_OID {
            KeyType::Rsa {
                bits: rsa_bits(bytes)?,
                is_pss: id == PSS_OID,
                restriction: Algorithm::read(algorithm)?.pss,
            }
        } else {
            let curve = if id == EC_OID {
                parameters.and_then(Value::oid)
            } else {
                None
            };
            let name = curve.as_ref().unwrap_or(&id);
            match FIXED_SIZE_KEYS
                .iter()
                .enumerate()
                .find(|(_, (oid, ..))| oid == name)
            {
                // The first three entries of the table are EC curves, for which Java reads only
                // uncompressed points (prefix 4).
                Some((at, &(_, length, kind))) => {
                    let is_valid = if at < 3 {
                        curve.is_some() && bytes.starts_with(&[4])
                    } else {
                        parameters.is_none()
                    };
                    (is_valid && bytes.len() == length).then_some(KeyType::Fixed(kind))?
                }
                None => KeyType::Unknown(name.clone()),
            }
        };

        let raw = value.raw;
        Some(Self { raw, bytes, kind })
    }
}

/// The size of the modulus, within the limits of Java.
fn rsa_bits(key: &[u8]) -> Option<usize> {
    let numbers = Value::parse(key)?.fields(SEQUENCE)?;
    let [modulus, exponent] = numbers.map(|number| {
        let bytes = number.of(INTEGER)?;
        Some(&bytes[bytes.iter().position(|byte| *byte != 0)?..])
    });
    let modulus = modulus?;
    let exponent = exponent?;

    let bits = 8 * modulus.len() - modulus[0].leading_zeros() as usize;
    let is_valid = exponent.len() <= 8 && !matches!(exponent, [1 | 2]);
    (is_valid && (512..=16_384).contains(&bits)).then_some(bits)
}

/// A signature algorithm. Only RSA-PSS has parameters.
#[derive(Debug)]
pub(crate) struct Algorithm {
    pub(crate) id: String,
    pub(crate) pss: Option<Pss>,
}

impl Algorithm {
    pub(super) fn read(value: Value<'_>) -> Option<Self> {
        let (id, parameters) = value.algorithm()?;
        let pss = match parameters {
            Some(parameters) if id == PSS_OID => Some(Pss::read(parameters)?),
            Some(_) => return None,
            None => None,
        };
        Some(Self { id, pss })
    }

    /// Whether rustls's `known` is this algorithm. CAs differ in writing NULL parameters.
    pub(crate) fn is_same_as(&self, known: &AlgorithmIdentifier) -> bool {
        match Value::split(known) {
            Some((id, [] | [5, 0])) => id.oid().as_ref() == Some(&self.id),
            _ => false,
        }
    }
}

/// The parameters of RSA-PSS (RFC 4055), with the identifiers of two hashes.
#[derive(Debug)]
pub(crate) struct Pss {
    pub(crate) hash: String,
    pub(crate) mask_hash: String,
    pub(crate) salt_bytes: u32,
}

impl Pss {
    fn read(value: Value<'_>) -> Option<Self> {
        let [hash, mask, salt, trailer] = value.optional([0xa0, 0xa1, 0xa2, 0xa3])?;
        let number = |field: Value<'_>| Value::parse(field.content)?.number();
        let sha = |field: Value<'_>| {
            let (id, parameters) = field.algorithm()?;
            let is_sha2 = matches!(
                id.strip_prefix("2.16.840.1.101.3.4.2."),
                Some("1" | "2" | "3" | "4")
            );
            (parameters.is_none() && (is_sha2 || id == SHA1_OID)).then_some(id)
        };
        let mask_hash = |field: Value<'_>| {
            let (id, hash) = Value::parse(field.content)?.algorithm()?;
            if id != MGF1_OID {
                return None;
            }
            sha(hash?)
        };
        let default = || Some(SHA1_OID.to_owned());

        trailer
            .map_or(Some(1), number)
            .filter(|number| *number == 1)?;
        Some(Self {
            hash: hash.map_or_else(default, |field| sha(Value::parse(field.content)?))?,
            mask_hash: mask.map_or_else(default, mask_hash)?,
            salt_bytes: salt.map_or(Some(20), number)?,
        })
    }
}
