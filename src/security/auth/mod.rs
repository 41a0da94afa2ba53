//! Authentication: SASL mechanisms for both sides of a connection, and JAAS entries. No IO: the
//! exchanges take and return tokens of bytes.

pub(crate) mod client;
mod error;
#[cfg(feature = "gssapi")]
pub mod gssapi;
pub mod jaas;
pub(crate) mod mechanisms;
pub mod oauth;
mod plain;
mod random;
mod scram;
#[cfg(test)]
pub(crate) mod tests;

use std::fmt;
use std::sync::Arc;

pub use client::SaslCredentials;
pub use error::{AccountName, SaslClientError, SaslServerError};
use kraftd_core::image::ScramCredential;
use kraftd_core::types::scram::ScramMechanism;
use kraftd_core::types::{Principal, Timestamp};
pub use mechanisms::Mechanisms;
pub use scram::is_scram_password;

use kraftd_config::{Finding, FindingKind, Severity};

/// The rule that a config breaks if it names a class other than Kafka's own.
const JAVA_PLUGIN_RULE: &str = "is a Java plugin, which cannot run in kraftd";

/// A finding about the SASL config with the full name `key`. `value` must contain no secret.
pub(crate) fn finding(
    severity: Severity,
    key: String,
    value: Option<String>,
    rule: &str,
    fix: &str,
) -> Finding {
    Finding {
        severity,
        kind: FindingKind::Authentication,
        origin: None,
        key,
        value,
        rule: rule.to_owned(),
        fix: fix.to_owned(),
    }
}

/// The server side of one SASL exchange.
pub trait ServerExchange: Send {
    /// Processes a token of the client.
    ///
    /// # Errors
    /// The authentication has failed, and the exchange is over.
    fn step(&mut self, token: &[u8], now: Timestamp) -> Result<ServerStep, AuthError>;
}

/// What the server does after it has processed a client's SASL token.
#[derive(Debug)]
pub enum ServerStep {
    /// The next token for the client; the exchange continues.
    Challenge(Vec<u8>),
    /// The client is authenticated; it gets this last token, which may be empty.
    Done(Vec<u8>, Login),
}

/// A successful authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The principal of the client.
    pub principal: Principal,
    /// When the credential expires, if it does.
    pub expires_at: Option<Timestamp>,
    /// The stored credential that a SCRAM user has proven.
    pub scram: Option<Arc<ScramAuthentication>>,
}

/// The SCRAM credential of a user, as it was at an authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramAuthentication {
    pub user: String,
    pub mechanism: ScramMechanism,
    pub credential: ScramCredential,
}

impl Login {
    /// The authentication of the principal `User:name`.
    fn of_user(name: String, expires_at: Option<Timestamp>) -> Self {
        let principal = Principal {
            name,
            ..Principal::default()
        };
        Self {
            principal,
            expires_at,
            scram: None,
        }
    }
}

/// Why the authentication of a client has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct AuthError {
    /// The message for the client, as in Java; `None` for Java's generic message, which names only
    /// the mechanism.
    pub message: Option<String>,
    /// The reason for the log. It never contains a secret.
    pub reason: SaslServerError,
}

impl From<SaslServerError> for AuthError {
    /// A failure with a reason for the log. The client receives Java's generic message.
    fn from(reason: SaslServerError) -> Self {
        Self {
            message: None,
            reason,
        }
    }
}

/// The client side of one SASL exchange.
pub trait ClientExchange: Send {
    /// Processes the server's last token (empty before the first one) and returns the next one to
    /// send; `None` when the exchange is complete and the server has authenticated itself.
    ///
    /// # Errors
    /// If the server rejected the credentials or failed to authenticate itself.
    fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, SaslClientError>;
}

/// Credentials in the cluster's metadata.
pub trait Credentials: Send + Sync {
    /// The SCRAM credential of a user.
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential>;
    /// A delegation token by its id.
    fn token(&self, id: &str) -> Option<TokenCredential>;
}

/// The data of a delegation token that SCRAM needs.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenCredential {
    /// The token's HMAC in base64, which is the password.
    pub hmac: String,
    /// The principal that the token authenticates.
    pub owner: Principal,
    /// When the token expires.
    pub expires_at: Timestamp,
}

impl fmt::Debug for TokenCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenCredential")
            .field("owner", &self.owner)
            .finish_non_exhaustive()
    }
}

/// An empty set of credentials, for checks of a config without metadata.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoCredentials;

impl Credentials for NoCredentials {
    fn scram(&self, _: ScramMechanism, _: &str) -> Option<ScramCredential> {
        None
    }

    fn token(&self, _: &str) -> Option<TokenCredential> {
        None
    }
}
