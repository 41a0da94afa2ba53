//! SASL/OAUTHBEARER (RFC 7628, KIP-255, KIP-768): the tokens of clients and of this node.
//! `transport::oauth` loads the keys and the tokens.

mod assertion;
mod claims;
mod client;
mod endpoint;
mod error;
mod keys;
mod login;
mod message;
mod proxy;
mod refresh;
mod request;
mod server;
mod signed;
#[cfg(test)]
mod tests;
mod unsecured;

pub use assertion::AssertionError;
pub use client::{Origin, TokenSource};
pub use endpoint::{Endpoint, HttpUrl, Trust, UrlError};
pub use error::{ClaimProblem, JwkError, KeySetError, TokenError, TokenResponseError};
pub use keys::KeySet;
pub use login::UnsecuredIssuer;
pub use message::MessageError;
pub use proxy::{Proxies, Proxy, SocksUnsupported};
pub use request::Request;
pub use server::{KeySource, Validator};

/// The name of the mechanism.
pub const MECHANISM: &str = "OAUTHBEARER";
/// The login module that a JAAS entry for OAUTHBEARER must name.
pub const LOGIN_MODULE: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
