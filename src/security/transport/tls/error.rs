//! Why TLS cannot be set up, and why the handshake with a client fails.

use std::{fmt, io};

use kraftd_core::types::quote;
use thiserror::Error;

use super::words::{self, PeerRole};
use crate::pki::CertificateError;
use kraftd_config::Finding;

/// The `ssl.*` configs, or the keystore or truststore that they name, are unusable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub struct TlsConfigError {
    /// Errors and warnings. The message is the first error.
    pub findings: Vec<Finding>,
}

impl fmt::Display for TlsConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.findings.iter().find(|finding| finding.refuses()) {
            Some(finding) => finding.fmt(f),
            None => f.write_str("the TLS configs are invalid"),
        }
    }
}

/// Why a listener has closed a connection during the TLS handshake.
#[derive(Debug, Error)]
pub enum AcceptError {
    #[error("The client closed the connection before the TLS handshake")]
    Closed,
    #[error(
        "The client does not use TLS, but this listener does (check security.protocol of the \
         client)"
    )]
    NotTls,
    #[error("The connection failed: {cause}")]
    Connection { cause: io::Error },
    #[error("{}", words::handshake_message(.cause, PeerRole::Client))]
    Handshake { cause: io::Error },
    /// The client has rejected this node's certificate, which `certificate` describes.
    #[error("{}: {certificate}", words::handshake_message(.cause, PeerRole::Client))]
    LocalCertificateRejected {
        cause: io::Error,
        certificate: String,
    },
    #[error("{cause}")]
    ClientCertificate { cause: CertificateError },
    #[error(
        "No rule of ssl.principal.mapping.rules matches the client's certificate \"{}\"",
        quote(.subject)
    )]
    NoMappingRule { subject: String },
}
