//! Certificates that Java accepts and current TLS libraries do not. They work, with a warning.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use x509_parser::certificate::X509Certificate;

use super::names;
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
