//! Messages about failed handshakes for operators.

use std::io;

use kraftd_core::types::quote;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};

use crate::pki::{self, Certificate};
use crate::transport::TlsFailure;

/// Why a certificate is rejected.
#[derive(Debug)]
pub(super) struct Rejection {
    /// The reason, as the end of a sentence about the certificate.
    pub(super) why: String,
    /// Whether Java may accept the certificate, so that a cluster can work with it until kraftd
    /// joins.
    pub(super) is_stricter: bool,
    pub(super) cause: RejectionCause,
}

/// Why a certificate is rejected, for callers that treat some causes differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RejectionCause {
    /// The certificate has expired, or a CA of its path has.
    Expired,
    NotYetValid,
    WrongHost,
    /// No path leads to a certificate in the truststore.
    UnknownIssuer,
    WrongSignature,
    Other,
}

impl From<String> for Rejection {
    fn from(why: String) -> Self {
        Self::of(RejectionCause::Other, why)
    }
}

impl From<pki::CertificateError> for Rejection {
    fn from(error: pki::CertificateError) -> Self {
        Self::of(RejectionCause::Other, error.to_string())
    }
}

impl Rejection {
    pub(super) const fn of(cause: RejectionCause, why: String) -> Self {
        Self {
            why,
            is_stricter: false,
            cause,
        }
    }

    /// The rejection of a certificate that Java may accept.
    pub(super) const fn stricter(why: String) -> Self {
        Self {
            why,
            is_stricter: true,
            cause: RejectionCause::Other,
        }
    }

    /// The rejection of a certificate with an algorithm or a key that kraftd does not support.
    pub(super) fn unsupported(why: &str) -> Self {
        Self::stricter(format!("{why}, and kraftd does not accept that"))
    }

    /// Rewords the rejection of a CA at `position` in a path as a reason to reject the peer's
    /// certificate, which is at position 0.
    pub(super) fn at(mut self, position: usize, certificate: &Certificate<'_>) -> Self {
        if position > 0 {
            let subject = quote(&certificate.subject.to_string());
            self.why = format!("depends on the CA \"{subject}\", which {}", self.why);
        }
        self
    }
}

/// Formats the date of `time` in UTC.
pub(super) fn format_date(time: UnixTime) -> String {
    let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(seconds).map_or_else(
        |_| "a date out of range".to_owned(),
        |time| time.strftime("%Y-%m-%d").to_string(),
    )
}

/// Why a verifier rejects the peer's certificate, as an error that passes through rustls.
#[derive(Debug, thiserror::Error)]
#[error("{sentence}")]
struct VerifierError {
    sentence: String,
    cause: RejectionCause,
}

/// The error for a certificate, with the alert that Java sends (46).
pub(super) fn verifier_error(sentence: String) -> Error {
    verifier_error_for(RejectionCause::Other, sentence)
}

pub(super) fn verifier_error_for(cause: RejectionCause, sentence: String) -> Error {
    let refusal = std::sync::Arc::new(VerifierError { sentence, cause });
    CertificateError::Other(OtherError(refusal)).into()
}

/// Classifies an error of rustls on a connection to a server. `None` for an error of the network.
pub(super) fn classify_failure(error: &io::Error) -> Option<TlsFailure> {
    let failure = match error.get_ref()?.downcast_ref::<Error>()? {
        Error::InvalidCertificate(CertificateError::Other(OtherError(wrapped))) => {
            let refusal = wrapped.downcast_ref::<VerifierError>();
            match refusal.map_or(RejectionCause::Other, |refusal| refusal.cause) {
                RejectionCause::Expired => TlsFailure::ServerCertificateExpired,
                RejectionCause::NotYetValid => TlsFailure::ServerCertificateNotYetValid,
                RejectionCause::WrongHost => TlsFailure::ServerCertificateForOtherHost,
                // A CA that was created again has the old name and another key.
                RejectionCause::UnknownIssuer | RejectionCause::WrongSignature => {
                    TlsFailure::ServerNotTrusted
                }
                RejectionCause::Other => TlsFailure::ServerCertificateInvalid,
            }
        }
        Error::InvalidCertificate(_) => TlsFailure::ServerCertificateInvalid,
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            TlsFailure::ClientCertificateRejected
        }
        _ if rejects_certificate(error) => TlsFailure::ClientCertificateRejected,
        _ => TlsFailure::Protocol,
    };
    Some(failure)
}

pub(super) const fn role_name(role: PeerRole) -> &'static str {
    match role {
        PeerRole::Client => "client",
        PeerRole::Server => "server",
    }
}

/// Why a handshake with a peer failed.
pub(super) fn handshake_message(error: &io::Error, role: PeerRole) -> String {
    let peer = role_name(role);
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    let Some(tls) = tls else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                format!("TLS handshake failed: the {peer} closed the connection")
            }
            _ => format!("TLS handshake failed: {error}"),
        };
    };

    let reason = match tls {
        Error::InvalidCertificate(CertificateError::Other(OtherError(refusal))) => {
            refusal.to_string()
        }
        Error::NoCertificatesPresented => {
            "the client sent no certificate, and ssl.client.auth is \"required\" (a client sends \
             none if its CA is not in this node's truststore)"
                .to_owned()
        }
        Error::AlertReceived(alert) => alert_message(peer, *alert),
        Error::PeerIncompatible(
            PeerIncompatible::NoCipherSuitesInCommon
            | PeerIncompatible::NoSignatureSchemesInCommon
            | PeerIncompatible::NoKxGroupsInCommon,
        ) => no_common_suite_message(peer),
        // From the server side of rustls, when no key fits the cipher suites of both.
        Error::General(text) if text == "no server certificate chain resolved" => {
            no_common_suite_message(peer)
        }
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
            | PeerIncompatible::ServerDoesNotSupportTls12Or13,
        ) => format!("the {peer} and this node have no TLS version in common"),
        Error::InvalidMessage(_) => format!("the {peer} does not use TLS"),
        other => other.to_string(),
    };
    format!("TLS handshake failed: {reason}")
}

/// Whether the peer rejected this node's certificate.
pub(super) fn rejects_certificate(error: &io::Error) -> bool {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(tls, Some(Error::AlertReceived(alert)) if is_about_certificate(*alert))
}

fn is_about_certificate(alert: AlertDescription) -> bool {
    use AlertDescription as A;
    matches!(
        alert,
        A::CertificateUnknown | A::UnknownCA | A::BadCertificate | A::CertificateExpired
    )
}

fn no_common_suite_message(peer: &str) -> String {
    format!(
        "the {peer} and this node have no cipher suite in common that is compatible with the \
        server's key"
    )
}

fn alert_message(peer: &str, alert: AlertDescription) -> String {
    use AlertDescription as A;
    match alert {
        _ if is_about_certificate(alert) => {
            format!("the {peer} does not accept this node's certificate (alert {alert:?})")
        }
        A::CertificateRequired => {
            format!("the {peer} requires a certificate that it trusts, and this node has none")
        }
        A::ProtocolVersion => format!("the {peer} and this node have no TLS version in common"),
        alert => format!("the {peer} sent the alert {alert:?}"),
    }
}

/// The role of the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerRole {
    Client,
    Server,
}
