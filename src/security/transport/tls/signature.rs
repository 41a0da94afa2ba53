//! Checks the signatures of certificates, and names the algorithms and keys that are not accepted.

use kraftd_core::types::quote;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{AlgorithmIdentifier, alg_id};

use super::words::{Rejection, RejectionCause};
use crate::pki::{Algorithm, Certificate, KeyType, Pss, PublicKey};

const WRONG_SIGNATURE_REASON: &str =
    "is not signed by the CA of that name: the signature does not match";

/// The names of algorithms by object identifier, for messages.
const ALGORITHM_NAMES: [(&str, &str); 16] = [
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

/// A key or a signature algorithm that kraftd does not accept. The message is a noun phrase.
#[derive(Debug, thiserror::Error)]
pub(super) enum UnsupportedCrypto {
    #[error("a key of the type RSASSA-PSS")]
    PssKey,
    #[error("an RSA key of {bits} bits")]
    RsaKeySize { bits: usize },
    #[error("a key of the type {}", algorithm_name(.id))]
    KeyType { id: String },
    #[error("{}", algorithm_name(.id))]
    Algorithm { id: String },
    #[error("RSA-PSS and a salt of {bytes} bytes instead of {expected}")]
    PssSalt { bytes: u32, expected: u32 },
    #[error("RSA-PSS and two different hashes")]
    PssHashes,
}

/// Checks a path that begins with the peer's certificate. It starts at the anchor, so that only
/// keys of trusted CAs cause work.
pub(super) fn check(
    path: &[&Certificate<'_>],
    anchor: &Certificate<'_>,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<(), Rejection> {
    let mut key = &anchor.key;
    for (at, certificate) in path.iter().enumerate().rev() {
        verify(certificate, key, algorithms).map_err(|rejection| rejection.at(at, certificate))?;
        key = &certificate.key;
    }
    Ok(())
}

fn verify(
    certificate: &Certificate<'_>,
    key: &PublicKey<'_>,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<(), Rejection> {
    let unsupported =
        |what: UnsupportedCrypto| Rejection::unsupported(&format!("is signed with {what}"));
    let key_type = key_type(key, false).map_err(unsupported)?;
    let id = signature_type(&certificate.algorithm, algorithms).map_err(unsupported)?;

    let message = certificate.signed;
    let signature = certificate.signature;
    let is_valid = algorithms.all.iter().any(|algorithm| {
        (algorithm.public_key_alg_id(), algorithm.signature_alg_id()) == (key_type, id)
            && algorithm
                .verify_signature(key.bytes, message, signature)
                .is_ok()
    });
    if is_valid && allows_pss_parameters(key, certificate.algorithm.pss.as_ref()) {
        Ok(())
    } else {
        Err(Rejection::of(
            RejectionCause::WrongSignature,
            WRONG_SIGNATURE_REASON.to_owned(),
        ))
    }
}

/// Whether `key` allows a signature with these PSS parameters. A key of the type RSASSA-PSS can
/// name the hashes and the shortest salt of its signatures.
fn allows_pss_parameters(key: &PublicKey<'_>, used: Option<&Pss>) -> bool {
    let KeyType::Rsa {
        restriction: Some(own),
        ..
    } = &key.kind
    else {
        return true;
    };
    used.is_some_and(|used| {
        used.hash == own.hash
            && used.mask_hash == own.mask_hash
            && used.salt_bytes >= own.salt_bytes
    })
}

/// Describes a key that kraftd cannot use: that of a peer in handshakes, or else that of a CA.
pub(super) fn unsupported_key(key: &PublicKey<'_>, is_peer: bool) -> Option<UnsupportedCrypto> {
    key_type(key, is_peer).err()
}

fn key_type(key: &PublicKey<'_>, is_peer: bool) -> Result<AlgorithmIdentifier, UnsupportedCrypto> {
    match &key.kind {
        KeyType::Rsa { is_pss: true, .. } if is_peer => Err(UnsupportedCrypto::PssKey),
        KeyType::Rsa {
            bits: 2048..=8192, ..
        } => Ok(alg_id::RSA_ENCRYPTION),
        KeyType::Rsa { bits, .. } => Err(UnsupportedCrypto::RsaKeySize { bits: *bits }),
        KeyType::Fixed(id) => Ok(*id),
        KeyType::Unknown(id) => Err(UnsupportedCrypto::KeyType { id: id.clone() }),
    }
}

/// The algorithm in the encoding of rustls.
fn signature_type(
    algorithm: &Algorithm,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<AlgorithmIdentifier, UnsupportedCrypto> {
    let Some(pss) = &algorithm.pss else {
        let mut known = algorithms.all.iter().map(|known| known.signature_alg_id());
        let same = known.find(|id| algorithm.is_same_as(id));
        return same.ok_or_else(|| UnsupportedCrypto::Algorithm {
            id: algorithm.id.clone(),
        });
    };

    // rustls verifies RSA-PSS only with one hash, and a salt as long as that hash.
    let (id, expected) = match pss.hash.as_str() {
        "2.16.840.1.101.3.4.2.1" => (alg_id::RSA_PSS_SHA256, 32),
        "2.16.840.1.101.3.4.2.2" => (alg_id::RSA_PSS_SHA384, 48),
        "2.16.840.1.101.3.4.2.3" => (alg_id::RSA_PSS_SHA512, 64),
        _ => {
            let id = pss.hash.clone();
            return Err(UnsupportedCrypto::Algorithm { id });
        }
    };
    if pss.mask_hash != pss.hash {
        return Err(UnsupportedCrypto::PssHashes);
    }
    if pss.salt_bytes != expected {
        let bytes = pss.salt_bytes;
        return Err(UnsupportedCrypto::PssSalt { bytes, expected });
    }
    Ok(id)
}

fn algorithm_name(id: &str) -> String {
    let known = ALGORITHM_NAMES.iter().find(|(known, _)| *known == id);
    known.map_or_else(|| quote(id), |(_, name)| (*name).to_owned())
}
