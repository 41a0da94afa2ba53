//! Certificates that Java accepts and current TLS libraries do not. They work, with a warning,
//! unless `kraftd.ssl.strict.certificates` is set.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use kraftd_core::types::quote;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, anchor_from_trusted_cert};

use super::words::{PeerRole, Rejection};
use crate::pki::{Certificate, Name};

/// The most peers that get a warning about an outdated certificate.
const WARNED_PEERS_MAX: usize = 100;

pub(super) const RENEW_FIX: &str =
    "renew it: version 3, signed by a CA, with its hosts in subjectAltName";

/// What is outdated about a certificate, as the end of a sentence about it.
pub(super) fn reason(certificate: &Certificate<'_>, is_server: bool) -> Option<&'static str> {
    let has_names = !certificate.extensions.names.is_empty();
    if certificate.version < 3 {
        Some("has X.509 version 1")
    } else if certificate.extensions.is_ca {
        Some("is a CA certificate")
    } else if is_server && !has_names {
        Some("names its host only in the CN")
    } else {
        None
    }
}

/// Applies the rules of webpki to a chain that passes Java's.
pub(super) fn check_strictly<'a>(
    trusted: impl Iterator<Item = &'a CertificateDer<'static>>,
    own: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    now: UnixTime,
    role: PeerRole,
    algorithms: WebPkiSupportedAlgorithms,
) -> Result<(), Rejection> {
    let anchors = trusted.filter_map(|der| anchor_from_trusted_cert(der).ok());
    let anchors: Vec<_> = anchors.collect();
    let usage = match role {
        PeerRole::Client => KeyUsage::client_auth(),
        PeerRole::Server => KeyUsage::server_auth(),
    };
    let verdict = EndEntityCert::try_from(own).and_then(|own| {
        let path = own.verify_for_usage(algorithms.all, &anchors, others, now, usage, None, None);
        path.map(drop)
    });

    verdict.map_err(|error| {
        let why = match error {
            Error::UnsupportedCertVersion => "is of X.509 version 1".to_owned(),
            Error::CaUsedAsEndEntity => "is a CA certificate".to_owned(),
            Error::RequiredEkuNotFoundContext(_) => {
                "has a chain in which an extendedKeyUsage does not include this purpose".to_owned()
            }
            other => format!("breaks a rule for public certificates ({other:?})"),
        };
        Rejection::stricter(format!("{why}, and kraftd.ssl.strict.certificates is true"))
    })
}

/// The subjects of the peers that caused a warning.
#[derive(Debug, Default)]
pub(super) struct WarnedSubjects(Mutex<BTreeSet<String>>);

impl WarnedSubjects {
    /// Records `subject`, and returns whether to warn: once per subject, for a limited number of
    /// subjects.
    pub(super) fn is_first(&self, subject: &Name<'_>) -> bool {
        let mut warned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        warned.len() < WARNED_PEERS_MAX && warned.insert(quote(&subject.to_string()))
    }

    pub(super) fn warn_once(&self, certificate: &Certificate<'_>, reason: &str) {
        if self.is_first(&certificate.subject) {
            let subject = quote(&certificate.subject.to_string());
            tracing::warn!(
                "Accepted the certificate \"{subject}\", although it {reason}; {RENEW_FIX}"
            );
        }
    }
}
