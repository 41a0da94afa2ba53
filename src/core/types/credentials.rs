//! What a controller knows of the credentials with which nodes are connected. A connection outlives
//! a change of a truststore or a password, so the failure shows only when the node reconnects.

use super::NodeId;

/// The part of a controller's report that is about credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CredentialReport {
    /// The controller's own credentials, and those of the nodes that are connected to it.
    pub in_use: Vec<CredentialUse>,
    /// The truststore of each controller listener with TLS, unless it is too large to report.
    pub truststores: Vec<TruststoreDigest>,
}

/// The nodes that use equivalent credentials: the same SCRAM user, or certificates of one CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialUse {
    pub nodes: Vec<NodeId>,
    pub credential: Credential,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Credential {
    pub listener: String,
    /// The issuer of the certificate, or the SCRAM user.
    pub name: String,
    pub state: CredentialState,
    /// The CAs of which any one in a truststore makes the certificate trusted. Empty for SCRAM.
    pub authorities: Vec<AuthorityId>,
}

/// Whether the reporting controller would accept a credential now. The numbers are those on the
/// wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CredentialState {
    CertificateAccepted = 0,
    CertificateExpired = 1,
    CertificateRejected = 2,
    PasswordAccepted = 3,
    /// The user no longer has a SCRAM credential for the mechanism.
    UserRemoved = 4,
    /// The SCRAM credential is not the one that the node has proven. Its password may be the same,
    /// because each credential has a new salt.
    PasswordChanged = 5,
    /// The password does not match the SCRAM credential. A controller can tell only for its own.
    PasswordWrong = 6,
}

impl CredentialState {
    pub const ALL: [Self; 7] = [
        Self::CertificateAccepted,
        Self::CertificateExpired,
        Self::CertificateRejected,
        Self::PasswordAccepted,
        Self::UserRemoved,
        Self::PasswordChanged,
        Self::PasswordWrong,
    ];

    #[must_use]
    pub const fn is_accepted(self) -> bool {
        matches!(self, Self::CertificateAccepted | Self::PasswordAccepted)
    }
}

/// A hash of a CA's subject and public key, or of its subject alone. It lets a reader compare one
/// controller's clients with another one's truststore, whose certificates would not fit a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuthorityId(pub i64);

/// What the truststore of one listener contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TruststoreDigest {
    pub listener: String,
    /// Whether the listener asks its clients for certificates. If not, the truststore applies only
    /// to the certificates of the other controllers.
    pub checks_clients: bool,
    pub authorities: Vec<AuthorityId>,
}

impl TruststoreDigest {
    /// Whether the truststore has a CA of the `certificate`.
    #[must_use]
    pub fn trusts(&self, certificate: &Credential) -> bool {
        let mut authorities = certificate.authorities.iter();
        authorities.any(|id| self.authorities.contains(id))
    }
}
