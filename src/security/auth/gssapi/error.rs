//! Why a Kerberos exchange fails.

use kraftd_core::types::quote;
use thiserror::Error;

/// An error of either side of GSSAPI. No variant holds a key or a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum GssapiError {
    /// The status of the Kerberos library, in its own words.
    #[error("{}", quote(.status))]
    Library { status: String },
    #[error("the Kerberos configuration has no default realm")]
    NoDefaultRealm,
    #[error("the principal is not UTF-8")]
    PrincipalNotUtf8,
    #[error("no rule of sasl.kerberos.principal.to.local.rules matches '{}'", quote(.principal))]
    NoMappingRule { principal: String },
    #[error("the server requires a security layer of GSSAPI")]
    ServerRequiresLayer,
    #[error("the client requires a security layer")]
    ClientRequiresLayer,
    #[error("the GSSAPI message that negotiates the security layer is too short")]
    LayerChoiceTooShort,
    #[error("expected an empty token")]
    ExpectedEmptyToken,
    #[error("the server sent a token after the end of the exchange")]
    TokenAfterEnd,
    #[error("the GSSAPI exchange is already complete")]
    ExchangeOver,
}

impl From<libgssapi::error::Error> for GssapiError {
    /// Converts an error at once, because the library keeps the details of a status only until its
    /// next error.
    fn from(error: libgssapi::error::Error) -> Self {
        let status = error.to_string();
        Self::Library { status }
    }
}
