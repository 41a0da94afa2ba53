//! Certificates that Java accepts and current TLS libraries do not. They work, with a warning,
//! unless `kraftd.ssl.strict.certificates` is set.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, anchor_from_trusted_cert};
use x509_parser::certificate::X509Certificate;

use super::names;
use super::words::{Rejection, Role};
use crate::types::quote;

/// Further peers cause no warning.
const PEERS_MAX: usize = 100;

pub(super) const RENEW: &str =
    "renew it: version 3, signed by a CA, with its hosts in subjectAltName";

/// What is outdated, as the end of a sentence about the certificate.
pub(super) fn reason(certificate: &X509Certificate<'_>, is_server: bool) -> Option<&'static str> {
    let has_names = matches!(certificate.subject_alternative_name(), Ok(Some(_)));
    match () {
        () if certificate.version().0 < 2 => Some("has X.509 version 1"),
        () if certificate.is_ca() => Some("is the certificate of a CA"),
        () if is_server && !has_names => Some("names its host only in the CN"),
        () => None,
    }
}

/// Applies the rules of webpki to a chain that passes Java's.
pub(super) fn check_strictly<'a>(
    trusted: impl Iterator<Item = &'a CertificateDer<'static>>,
    own: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    now: UnixTime,
    role: Role,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<(), Rejection> {
    let anchors = trusted.filter_map(|it| anchor_from_trusted_cert(it).ok());
    let anchors: Vec<_> = anchors.collect();
    let usage = match role {
        Role::Client => KeyUsage::client_auth(),
        Role::Server => KeyUsage::server_auth(),
    };
    let verdict = EndEntityCert::try_from(own).and_then(|own| {
        let path = own.verify_for_usage(algorithms.all, &anchors, others, now, usage, None, None);
        path.map(drop)
    });
    verdict.map_err(|error| {
        let why = match error {
            Error::UnsupportedCertVersion => "is of X.509 version 1".to_owned(),
            Error::CaUsedAsEndEntity => "is the certificate of a CA".to_owned(),
            Error::RequiredEkuNotFoundContext(_) => {
                "has a chain in which an extendedKeyUsage does not name this purpose".to_owned()
            }
            other => format!("breaks a rule for public certificates ({other:?})"),
        };
        Rejection {
            why: format!("{why}, and kraftd.ssl.strict.certificates is true"),
            is_stricter: true,
        }
    })
}

/// The subjects of the peers that caused a warning.
#[derive(Default)]
pub(super) struct Warnings(Mutex<BTreeSet<String>>);

impl Warnings {
    pub(super) fn warn_once(&self, certificate: &X509Certificate<'_>, reason: &str) {
        let subject = quote(&names::rfc2253(certificate.subject()));
        let mut warned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.len() < PEERS_MAX && warned.insert(subject.clone()) {
            tracing::warn!("Accepted the certificate \"{subject}\", although it {reason}; {RENEW}");
        }
    }
}
