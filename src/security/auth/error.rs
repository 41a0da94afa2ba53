//! Why a SASL authentication fails: that of a client at this node, or that of this node.

use std::fmt;

use kraftd_core::types::quote;
use thiserror::Error;

#[cfg(feature = "gssapi")]
use super::gssapi::GssapiError;
use super::oauth::{MessageError, TokenError};

/// Why a listener has rejected a client. No variant holds a password, a proof or a token.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SaslServerError {
    #[error("unknown {0}")]
    UnknownUser(AccountName),
    #[error("unknown or expired {0}")]
    UnknownDelegationToken(AccountName),
    #[error("wrong password for {0}")]
    WrongPassword(AccountName),

    #[error("Invalid SASL/PLAIN response: expected 3 tokens, got {count}")]
    PlainTokenCount { count: usize },
    #[error("username not specified")]
    PlainNoUser,
    #[error("no password for {0}")]
    PlainNoPassword(AccountName),
    #[error("{account} requested the authorization id '{}'", quote(.requested))]
    PlainAuthorizationId {
        account: AccountName,
        requested: String,
    },

    #[error("the message is too long")]
    ScramMessageTooLong,
    #[error("invalid first message")]
    ScramFirstMessageInvalid,
    #[error("invalid last message")]
    ScramFinalMessageInvalid,
    #[error("the client changed the nonce")]
    ScramNonceMismatch,
    #[error("{0} requested a different authorization id")]
    ScramAuthorizationId(AccountName),
    #[error("the credential of {account} has {iterations} iterations, fewer than {min}")]
    ScramWeakCredential {
        account: AccountName,
        iterations: i32,
        min: i32,
    },

    #[error("the client's first message {0}")]
    TokenMessage(MessageError),
    #[error("{0}")]
    Token(TokenError),
    #[error("the client requested an authorization id other than its token's")]
    TokenAuthorizationId,

    #[cfg(feature = "gssapi")]
    #[error("{0}")]
    Gssapi(GssapiError),
}

/// The identity that a client claims with PLAIN or SCRAM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccountName {
    User(String),
    /// A delegation token, by its id, which is no secret.
    DelegationToken(String),
}

impl fmt::Display for AccountName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "user '{}'", quote(name)),
            Self::DelegationToken(id) => write!(f, "delegation token '{}'", quote(id)),
        }
    }
}

/// An error of the client side of a SASL exchange. No variant holds a password or a token.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SaslClientError {
    #[error("the server's first SCRAM message is invalid")]
    ScramFirstMessageInvalid,
    #[error("the server's SCRAM nonce does not start with the client's nonce")]
    ScramNonceMismatch,
    #[error("the server requested {requested} SCRAM iterations; allowed are {min} to {max}")]
    ScramIterations { requested: u32, min: u32, max: u32 },
    #[error("the server's last SCRAM message is invalid")]
    ScramFinalMessageInvalid,
    #[error("the server does not know the password: invalid SCRAM signature")]
    ScramSignatureInvalid,
    #[error("the server rejected the authentication: {}", quote(.server_error))]
    ScramRejected { server_error: String },
    #[error("the SCRAM exchange is already complete")]
    ScramExchangeOver,

    #[error("this node has no OAUTHBEARER token yet")]
    NoToken,
    #[error("this node's OAUTHBEARER token has expired, and no new one is available")]
    TokenExpired,
    #[error("the server sent the first message")]
    UnexpectedChallenge,
    #[error("the server rejected the token: {}", quote(.response))]
    TokenRejected { response: String },
    #[error("the SASL exchange is already complete")]
    TokenExchangeOver,

    #[cfg(feature = "gssapi")]
    #[error("{0}")]
    Gssapi(GssapiError),
}
