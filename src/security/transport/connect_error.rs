//! Why a connection to a server has failed, and which side must act if TLS has ended it.

/// A failed connection to a server, inside an [`std::io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct ConnectError {
    pub(super) message: String,
    /// Why TLS has ended the connection; `None` for an error of the network.
    pub(super) failure: Option<TlsFailure>,
}

impl ConnectError {
    /// The server has sent an alert after this node withheld its certificate for `reason`.
    pub(super) const fn certificate_withheld(reason: String) -> Self {
        Self {
            message: reason,
            failure: Some(TlsFailure::ClientCertificateRejected),
        }
    }
}

/// Why TLS has ended a connection to a server. It tells which side must act.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsFailure {
    /// The server's certificate has expired, or a CA of its chain has.
    ServerCertificateExpired,
    ServerCertificateNotYetValid,
    ServerCertificateForOtherHost,
    /// The server's certificate has the wrong purpose, an unsupported algorithm, or a malformed
    /// chain.
    ServerCertificateInvalid,
    /// The truststore lacks the server's CA. Either side can be wrong.
    ServerNotTrusted,
    /// The server has rejected the client's certificate, or requires one.
    ClientCertificateRejected,
    /// Any other error, such as no common version or cipher suite.
    Protocol,
}

impl TlsFailure {
    /// The fix if the server must act, as a clause. `None` if the client config may be the cause.
    #[must_use]
    pub const fn fix_at_server(self) -> Option<&'static str> {
        match self {
            Self::ServerCertificateExpired => {
                Some("renew the certificate in the server's keystore")
            }
            Self::ServerCertificateNotYetValid => Some(
                "replace the certificate in the server's keystore, unless the clock of this \
                 machine is behind",
            ),
            Self::ServerCertificateForOtherHost => Some(
                "give the server a certificate for that host, or connect to a name in its \
                 certificate",
            ),
            Self::ServerCertificateInvalid => {
                Some("replace the certificate in the server's keystore")
            }
            Self::ServerNotTrusted | Self::ClientCertificateRejected | Self::Protocol => None,
        }
    }
}
