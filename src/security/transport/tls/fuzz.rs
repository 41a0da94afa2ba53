//! The entries of `make fuzz`: they read certificates and stores, and discard the result.

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::load::KeystoreEntry;
use super::trust::Truststore;
use super::words::PeerRole;
use super::{host, principals};
pub use crate::pki::fuzz::without_mac;
use crate::pki::{self, Certificate, SubjectFormat};

const HOST: &str = "node1.kafka.test";

/// Whether a peer with all but the last of these certificates passes in a role, if the last one is
/// trusted.
#[must_use]
pub fn chain(bytes: &[u8], algorithms: WebPkiSupportedAlgorithms) -> bool {
    let values = pki::fuzz::split_values(bytes);
    let all = Vec::from_iter(
        values
            .into_iter()
            .map(|der| CertificateDer::from(der.to_vec())),
    );
    let [own, others @ .., trusted] = &all[..] else {
        return false;
    };
    if let Ok(certificate) = Certificate::parse(own) {
        let _ = host::check(&certificate, HOST);
        let _ = host::check(&certificate, "127.0.0.1");
        principals::jdk_difference(&certificate.subject, SubjectFormat::Jdk25);
    }
    let trust = Truststore::new(std::slice::from_ref(trusted), algorithms, false);
    let verdicts = [PeerRole::Client, PeerRole::Server]
        .map(|role| trust.validate_chain(own, others, UnixTime::now(), role, Some(HOST)));
    verdicts.iter().any(Result::is_ok)
}

/// Whether a JKS or PKCS12 store opens.
#[must_use]
pub fn store(bytes: &[u8], password: Option<&str>) -> bool {
    pki::read_store(bytes, password, password)
        .is_ok_and(|content| !KeystoreEntry::all(&content).is_empty())
}

/// Whether a PEM text has a key or certificates.
#[must_use]
pub fn pem(text: &str, password: &str) -> bool {
    let keys = [None, Some(password)].map(|password| pki::pem_key(text, password));
    pki::pem_certificates(text).is_ok() || keys.iter().any(Result::is_ok)
}
