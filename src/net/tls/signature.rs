//! Checks the signatures of certificates, and names the algorithms and keys that are not accepted.

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{AlgorithmIdentifier, alg_id};
use x509_parser::asn1_rs::Oid;
use x509_parser::certificate::X509Certificate;
use x509_parser::num_bigint::BigUint;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::signature_algorithm::RsaSsaPssParams;
use x509_parser::x509::{self, SubjectPublicKeyInfo};

use super::der;
use super::names::dotted;
use super::words::Rejection;

pub(super) const WRONG: &str = "is not signed by the CA of that name: the signature does not fit";

const RSA: &str = "1.2.840.113549.1.1.1";
const PSS: &str = "1.2.840.113549.1.1.10";
const MGF1: &str = "1.2.840.113549.1.1.8";

/// Names for messages.
const NAMES: [(&str, &str); 12] = [
    ("1.2.840.113549.1.1.4", "MD5"),
    ("1.2.840.113549.1.1.5", "SHA-1"),
    ("1.2.840.10045.4.1", "SHA-1"),
    ("1.3.14.3.2.26", "SHA-1"),
    ("1.3.14.3.2.29", "SHA-1"),
    ("1.2.840.113549.1.1.14", "SHA-224"),
    ("1.2.840.10045.4.3.1", "SHA-224"),
    ("1.2.840.10040.4.1", "DSA"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.36.3.3.2.8.1.1.7", "brainpoolP256r1"),
    ("1.3.36.3.3.2.8.1.1.11", "brainpoolP384r1"),
];

/// Checks a path that begins with the peer's certificate. It starts at the anchor, so that only
/// keys of trusted CAs cause work.
pub(super) fn check(
    path: &[&X509Certificate<'_>],
    anchor: &X509Certificate<'_>,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<(), Rejection> {
    let mut key = anchor.public_key();
    for (at, certificate) in path.iter().enumerate().rev() {
        verify(certificate, key, algorithms).map_err(|it| it.at(at, certificate))?;
        key = certificate.public_key();
    }
    Ok(())
}

fn verify(
    certificate: &X509Certificate<'_>,
    key: &SubjectPublicKeyInfo<'_>,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<(), Rejection> {
    let unsupported = |what: String| Rejection::unsupported(&format!("is signed with {what}"));
    let key_type = key_type(key, false).map_err(unsupported)?;
    let algorithm = &certificate.signature_algorithm;
    let id = signature_type(algorithm, algorithms).map_err(unsupported)?;
    let (key, message) = (&key.subject_public_key.data, &certificate.tbs_certificate);
    let signature = &certificate.signature_value.data;
    let is_valid = algorithms.all.iter().any(|it| {
        (it.public_key_alg_id(), it.signature_alg_id()) == (key_type, id)
            && it
                .verify_signature(key, message.as_ref(), signature)
                .is_ok()
    });
    match is_valid && is_well_formed(certificate) {
        true => Ok(()),
        false => Err(WRONG.to_owned().into()),
    }
}

/// Checks the parts that are not signed. The parser overlooks wrong tags there.
fn is_well_formed(certificate: &X509Certificate<'_>) -> bool {
    let (signed, algorithm) = (
        &certificate.tbs_certificate,
        &certificate.signature_algorithm,
    );
    let mut id = der::wrap(0x06, signed.signature.algorithm.as_bytes());
    id.extend(
        algorithm
            .parameters()
            .and_then(der::definite)
            .unwrap_or_default(),
    );
    let signature = der::wrap(0x03, &[&[0], &*certificate.signature_value.data].concat());
    let parts = [signed.as_ref(), &der::wrap(0x30, &id), &signature];
    der::wrap(0x30, &parts.concat()) == certificate.as_raw()
}

/// Describes a key that kraftd cannot use: that of a peer in handshakes, or else that of a CA.
pub(super) fn unusable(key: &SubjectPublicKeyInfo<'_>, is_peer: bool) -> Option<String> {
    key_type(key, is_peer).err()
}

fn key_type(key: &SubjectPublicKeyInfo<'_>, is_peer: bool) -> Result<AlgorithmIdentifier, String> {
    let id = &key.algorithm.algorithm;
    let curve = key.algorithm.parameters().and_then(|it| it.as_oid().ok());
    let curve_id = curve.as_ref().map(dotted);
    match (dotted(id).as_str(), curve_id.as_deref()) {
        (PSS, _) if is_peer => Err("a key of the type RSASSA-PSS".to_owned()),
        (RSA | PSS, _) => match rsa_bits(key) {
            2048..=8192 => Ok(alg_id::RSA_ENCRYPTION),
            bits => Err(format!("an RSA key of {bits} bits")),
        },
        (_, Some("1.2.840.10045.3.1.7")) => Ok(alg_id::ECDSA_P256),
        (_, Some("1.3.132.0.34")) => Ok(alg_id::ECDSA_P384),
        (_, Some("1.3.132.0.35")) => Ok(alg_id::ECDSA_P521),
        ("1.3.101.112", _) => Ok(alg_id::ED25519),
        ("2.16.840.1.101.3.4.3.17", _) => Ok(alg_id::ML_DSA_44),
        ("2.16.840.1.101.3.4.3.18", _) => Ok(alg_id::ML_DSA_65),
        ("2.16.840.1.101.3.4.3.19", _) => Ok(alg_id::ML_DSA_87),
        _ => {
            let name = name(curve.as_ref().unwrap_or(id));
            Err(format!("a key of the type {name}"))
        }
    }
}

fn rsa_bits(key: &SubjectPublicKeyInfo<'_>) -> u64 {
    let fields = der::fields(&key.subject_public_key.data).unwrap_or_default();
    let modulus = fields.first().map(|it| BigUint::from_bytes_be(it.data));
    modulus.map_or(0, |it| it.bits())
}

/// The algorithm in the encoding of rustls, or its name. CAs differ in writing NULL parameters.
fn signature_type(
    algorithm: &x509::AlgorithmIdentifier<'_>,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<AlgorithmIdentifier, String> {
    let id = &algorithm.algorithm;
    if dotted(id) != PSS {
        let start = der::wrap(0x06, id.as_bytes());
        let mut known = algorithms.all.iter().map(|it| it.signature_alg_id());
        return known
            .find(|it| it.starts_with(&start))
            .ok_or_else(|| name(id));
    }
    let parameters = algorithm.parameters().map(RsaSsaPssParams::try_from);
    let Some(Ok(parameters)) = parameters else {
        return Err("RSA-PSS without parameters".to_owned());
    };
    let (hash, salt) = (parameters.hash_algorithm_oid(), parameters.salt_length());
    let (id, length) = match dotted(hash).as_str() {
        "2.16.840.1.101.3.4.2.1" => (alg_id::RSA_PSS_SHA256, 32),
        "2.16.840.1.101.3.4.2.2" => (alg_id::RSA_PSS_SHA384, 48),
        "2.16.840.1.101.3.4.2.3" => (alg_id::RSA_PSS_SHA512, 64),
        _ => return Err(name(hash)),
    };
    let mask = parameters.mask_gen_algorithm();
    match mask.is_ok_and(|it| dotted(&it.mgf) == MGF1 && it.hash == *hash) {
        true if salt == length => Ok(id),
        true => Err(format!(
            "RSA-PSS and a salt of {salt} bytes instead of {length}"
        )),
        false => Err("RSA-PSS and two different hashes".to_owned()),
    }
}

fn name(id: &Oid<'_>) -> String {
    let number = dotted(id);
    let known = NAMES.iter().find(|(known, _)| *known == number);
    let known = known
        .map(|it| it.1)
        .or_else(|| oid2sn(id, oid_registry()).ok());
    known.map_or_else(|| crate::types::quote(&number), str::to_owned)
}
