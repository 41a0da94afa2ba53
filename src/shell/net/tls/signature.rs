//! Checks the signatures of certificates, and names the algorithms and keys that are not accepted.

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{AlgorithmIdentifier, alg_id};

use super::words::{Cause, Rejection};
use super::x509::{Algorithm, Certificate, KeyType, Pss, PublicKey};
use crate::auth::pkcs::der::Value;

const WRONG: &str = "is not signed by the CA of that name: the signature does not fit";

/// Names for messages.
const NAMES: [(&str, &str); 16] = [
    ("1.2.840.113549.1.1.4", "MD5"),
    ("1.2.840.113549.1.1.5", "SHA-1"),
    ("1.2.840.10045.4.1", "SHA-1"),
    ("1.3.14.3.2.26", "SHA-1"),
    ("1.3.14.3.2.29", "SHA-1"),
    ("1.2.840.113549.1.1.14", "SHA-224"),
    ("1.2.840.10045.4.3.1", "SHA-224"),
    ("2.16.840.1.101.3.4.2.4", "SHA-224"),
    ("1.2.840.113549.1.1.10", "RSA-PSS without parameters"),
    ("1.2.840.10045.2.1", "EC without a named curve"),
    ("1.2.840.10040.4.1", "DSA"),
    ("2.16.840.1.101.3.4.3.2", "DSA"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.36.3.3.2.8.1.1.7", "brainpoolP256r1"),
    ("1.3.36.3.3.2.8.1.1.11", "brainpoolP384r1"),
];

/// Checks a path that begins with the peer's certificate. It starts at the anchor, so that only
/// keys of trusted CAs cause work.
pub(super) fn check(
    path: &[&Certificate<'_>],
    anchor: &Certificate<'_>,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<(), Rejection> {
    let mut key = &anchor.key;
    for (at, certificate) in path.iter().enumerate().rev() {
        verify(certificate, key, algorithms).map_err(|it| it.at(at, certificate))?;
        key = &certificate.key;
    }
    Ok(())
}

fn verify(
    certificate: &Certificate<'_>,
    key: &PublicKey<'_>,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<(), Rejection> {
    let unsupported = |what: String| Rejection::unsupported(&format!("is signed with {what}"));
    let key_type = key_type(key, false).map_err(unsupported)?;
    let id = signature_type(&certificate.algorithm, algorithms).map_err(unsupported)?;
    let (message, signature) = (certificate.signed, certificate.signature);
    let is_valid = algorithms.all.iter().any(|it| {
        (it.public_key_alg_id(), it.signature_alg_id()) == (key_type, id)
            && it.verify_signature(key.bytes, message, signature).is_ok()
    });
    match is_valid && is_allowed(key, certificate.algorithm.pss.as_ref()) {
        true => Ok(()),
        false => Err(Rejection::of(Cause::WrongSignature, WRONG.to_owned())),
    }
}

/// A key of the type RSASSA-PSS can name the hashes and the shortest salt of its signatures.
fn is_allowed(key: &PublicKey<'_>, used: Option<&Pss>) -> bool {
    let KeyType::Rsa {
        restriction: Some(own),
        ..
    } = &key.kind
    else {
        return true;
    };
    used.is_some_and(|it| {
        it.hash == own.hash && it.mask_hash == own.mask_hash && it.salt_bytes >= own.salt_bytes
    })
}

/// Describes a key that kraftd cannot use: that of a peer in handshakes, or else that of a CA.
pub(super) fn unusable(key: &PublicKey<'_>, is_peer: bool) -> Option<String> {
    key_type(key, is_peer).err()
}

fn key_type(key: &PublicKey<'_>, is_peer: bool) -> Result<AlgorithmIdentifier, String> {
    match &key.kind {
        KeyType::Rsa { is_pss: true, .. } if is_peer => {
            Err("a key of the type RSASSA-PSS".to_owned())
        }
        KeyType::Rsa {
            bits: 2048..=8192, ..
        } => Ok(alg_id::RSA_ENCRYPTION),
        KeyType::Rsa { bits, .. } => Err(format!("an RSA key of {bits} bits")),
        KeyType::Fixed(id) => Ok(*id),
        KeyType::Unknown(id) => Err(format!("a key of the type {}", name(id))),
    }
}

/// The algorithm in the encoding of rustls, or its name.
fn signature_type(
    algorithm: &Algorithm,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<AlgorithmIdentifier, String> {
    let Some(Pss {
        hash,
        mask_hash,
        salt_bytes,
    }) = &algorithm.pss
    else {
        // CAs differ in writing NULL parameters.
        let is_same = |known: &AlgorithmIdentifier| {
            let id = Value::split(known).filter(|it| matches!(it.1, [] | [5, 0]));
            id.and_then(|it| it.0.oid()).as_ref() == Some(&algorithm.id)
        };
        let mut known = algorithms.all.iter().map(|it| it.signature_alg_id());
        return known.find(is_same).ok_or_else(|| name(&algorithm.id));
    };
    let (id, length) = match hash.as_str() {
        "2.16.840.1.101.3.4.2.1" => (alg_id::RSA_PSS_SHA256, 32),
        "2.16.840.1.101.3.4.2.2" => (alg_id::RSA_PSS_SHA384, 48),
        "2.16.840.1.101.3.4.2.3" => (alg_id::RSA_PSS_SHA512, 64),
        _ => return Err(name(hash)),
    };
    match mask_hash == hash {
        true if *salt_bytes == length => Ok(id),
        true => Err(format!(
            "RSA-PSS and a salt of {salt_bytes} bytes instead of {length}"
        )),
        false => Err("RSA-PSS and two different hashes".to_owned()),
    }
}

fn name(id: &str) -> String {
    let known = NAMES.iter().find(|(known, _)| *known == id);
    known.map_or_else(|| kraftd_core::types::quote(id), |it| it.1.to_owned())
}
