//! Certificates and stores. Signatures, checksums and MACs do not stop the fuzzer.

use std::sync::LazyLock;

use kraftd_security::transport::fuzz;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};
use sha1::{Digest as _, Sha1};

use crate::fixtures::{base64, files, path, rows};

const PASSWORD: &str = "secret";
const JKS_CHECKSUM_BYTES: usize = 20;

/// An algorithm for which every signature is valid.
#[derive(Debug)]
struct Credulous(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for Credulous {
    fn verify_signature(&self, _: &[u8], _: &[u8], _: &[u8]) -> Result<(), InvalidSignature> {
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// Each is a chain and a trusted certificate.
pub(crate) fn chains() -> Vec<Vec<u8>> {
    let parts = rows("4.4.0/tls/parts.tsv");
    let chain = |row: &Vec<String>| {
        let numbers = row[2].split(' ').chain(row[3].split(' '));
        let all = numbers.flat_map(|it| base64(&parts[it.parse::<usize>().unwrap()][1]));
        all.collect()
    };
    rows("4.4.0/tls/chains.tsv").iter().map(chain).collect()
}

pub(crate) fn certificates(bytes: &[u8]) -> bool {
    static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
        let real = default_provider().signature_verification_algorithms;
        let all = Vec::from_iter(real.all.iter().map(|it| Credulous(*it))).leak();
        let all = all
            .iter()
            .map(|it| it as &dyn SignatureVerificationAlgorithm);
        let all = Vec::from_iter(all).leak();
        WebPkiSupportedAlgorithms { all, ..real }
    });
    fuzz::chain(bytes, *ALGORITHMS)
}

/// The stores that begin with such a byte. Their 2,048 or 10,000 iterations become one.
fn stores(extension: &str, is_first: fn(u8) -> bool) -> Vec<Vec<u8>> {
    let mut all = files(&path("tls"), extension);
    all.extend(rows("4.4.0/tls/stores.tsv").iter().map(|it| base64(&it[6])));
    all.retain(|it| it.first().copied().is_some_and(is_first));
    for store in &mut all {
        for at in 0..store.len() {
            if let [2, 2, 8, 0, ..] | [2, 2, 0x27, 0x10, ..] = store[at..] {
                store[at + 2..at + 4].copy_from_slice(&[0, 1]);
            }
        }
    }
    all
}

pub(crate) fn jks_stores() -> Vec<Vec<u8>> {
    stores("jks", |it| it == 0xfe)
}

pub(crate) fn pkcs12_stores() -> Vec<Vec<u8>> {
    stores("p12", |it| it == 0x30)
}

pub(crate) fn pem_texts() -> Vec<Vec<u8>> {
    stores("pem", |it| it != 0xfe && it != 0x30)
}

/// As it is without a password, and with one and the right checksum.
pub(crate) fn jks(bytes: &[u8]) -> bool {
    let content = &bytes[..bytes.len().saturating_sub(JKS_CHECKSUM_BYTES)];
    let password = Vec::from_iter(PASSWORD.encode_utf16().flat_map(u16::to_be_bytes));
    let checksum = Sha1::digest([&password, &b"Mighty Aphrodite"[..], content].concat());
    let _ = fuzz::store(bytes, None);
    fuzz::store(&[content, &checksum].concat(), Some(PASSWORD))
}

/// With and without a password, and with one but without the MAC.
pub(crate) fn pkcs12(bytes: &[u8]) -> bool {
    let unchecked = fuzz::without_mac(bytes).is_some_and(|it| fuzz::store(&it, Some(PASSWORD)));
    unchecked | fuzz::store(bytes, None) | fuzz::store(bytes, Some(PASSWORD))
}

pub(crate) fn pem(bytes: &[u8]) -> bool {
    fuzz::pem(&String::from_utf8_lossy(bytes), PASSWORD)
}
