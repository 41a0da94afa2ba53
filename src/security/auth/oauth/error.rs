//! The errors of tokens, key sets and JAAS options for OAUTHBEARER.
//!
//! None of them holds a token, a signature, a key or the value of a JAAS option.

use kraftd_core::types::quote;
use thiserror::Error;

/// Why a token (JWT) is rejected: that of a client, or one that this node has received for itself.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TokenError {
    #[error("the token has more than {bytes_max} bytes")]
    TooLarge { bytes_max: usize },
    #[error("the token does not have three parts")]
    NotThreeParts,
    #[error("the token's header is not a valid JSON object")]
    MalformedHeader,
    #[error("the token's claims are not a valid JSON object")]
    MalformedClaims,
    #[error("the token's header has 'crit'")]
    CriticalHeader,

    #[error("the token's algorithm is not supported")]
    UnsupportedAlgorithm,
    #[error("the token's algorithm is not 'none'")]
    UnexpectedAlgorithm,
    #[error("the token has a signature")]
    UnexpectedSignature,
    #[error("the JWKS has no matching key for the token")]
    UnknownKey,
    #[error("the token's key {0}")]
    UnusableKey(JwkError),
    #[error("the token's signature is invalid")]
    InvalidSignature { has_key_id: bool },

    #[error("the claim '{name}' {problem}")]
    Claim { name: String, problem: ClaimProblem },
    #[error("the token has expired")]
    Expired,
    #[error("the token expires before it was issued")]
    ExpiresBeforeIssued,
    #[error("the token expires before it is valid")]
    ExpiresBeforeValid,
    #[error("the token is not valid yet; check the clocks")]
    NotYetValid,
    #[error("the token was issued in the future; check the clocks")]
    IssuedInFuture,
    #[error("the token has no issuer")]
    NoIssuer,
    #[error("the token is from the issuer '{}', not from '{}'", quote(.issuer), quote(.expected))]
    WrongIssuer { issuer: String, expected: String },
    #[error("the token is for '{}'", quote(&.audiences.join(", ")))]
    WrongAudience { audiences: Vec<String> },
    #[error("the token lacks a required scope")]
    InsufficientScope { required: Vec<String> },

    /// The token has no expiry. That is an error only for this node's token, whose refresh is
    /// scheduled by its expiry.
    #[error("the token has no claim 'exp'")]
    NoExpiry,
    /// This node's token had expired when the node received it.
    #[error("the token has expired; check the clocks")]
    ExpiredOnArrival,
}

impl TokenError {
    pub(super) fn claim(name: &str, problem: ClaimProblem) -> Self {
        let name = name.to_owned();
        Self::Claim { name, problem }
    }

    /// Whether the token may be signed with a key that the provider has published since the key set
    /// was loaded.
    pub(super) const fn is_key_unknown(&self) -> bool {
        matches!(
            self,
            Self::UnknownKey | Self::UnusableKey(_) | Self::InvalidSignature { has_key_id: false }
        )
    }
}

/// What is wrong with one claim of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ClaimProblem {
    #[error("is missing")]
    Missing,
    #[error("is missing or blank")]
    Blank,
    #[error("is not a string")]
    NotText,
    #[error("is not a number")]
    NotNumber,
    #[error("is neither a string nor a list")]
    NotTextOrList,
    #[error("contains a value that is not a string")]
    ElementNotText,
    #[error("is out of range")]
    OutOfRange,
}

/// Why a key set (JWKS) is unusable.
#[derive(Debug, Error)]
pub enum KeySetError {
    #[error("the JWKS is not JSON: {cause}")]
    NotJson { cause: serde_json::Error },
    #[error("the JWKS has no list 'keys'")]
    NoKeyList,
    #[error("the JWKS has no key that can verify signatures")]
    Empty,
    #[error("the JWKS has no key that can verify signatures; the first key {first}")]
    NoUsableKey { first: JwkError },
}

/// Why one key of a key set cannot verify signatures. The message follows "the key".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JwkError {
    #[error("is not for signatures")]
    NotForSignatures,
    #[error("has no valid '{name}'")]
    InvalidMember { name: &'static str },
    #[error("is too long for its curve")]
    CoordinateTooLong,
    #[error("is empty")]
    EmptySecret,
    #[error("has {bits} bits, but RSA needs 2048 to 8192 bits")]
    RsaKeySize { bits: usize },
    #[error("has the type '{}', which is not supported", quote(.key_type))]
    UnsupportedType { key_type: String },
}

/// Why a successful response of the token endpoint yields no token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TokenResponseError {
    #[error("the token endpoint's response is not JSON")]
    NotJson,
    #[error("the token endpoint's response has no token")]
    NoToken,
}

/// An invalid option of a JAAS entry. A variant holds its name, never its value.
#[derive(Debug, PartialEq, Eq, Error)]
pub(super) enum JaasOptionError {
    #[error("its option {} is not a number", quote(.0))]
    NotNumber(String),
    #[error("its option {} is not allowed, because kraftd sets this claim", quote(.0))]
    ReservedClaim(String),
    #[error("it has no option unsecuredLoginStringClaim_{} with a name", quote(.claim))]
    NoPrincipal { claim: String },
    #[error("its option unsecuredLoginLifetimeSeconds is not a positive number")]
    InvalidLifetime,
    #[error(
        "its option {} is invalid: it needs a name of letters, not 'auth', and a value of \
         printable ASCII",
        quote(.0)
    )]
    InvalidExtension(String),
    #[error("unsecuredValidatorAllowableClockSkewMs is not a number from 0 to 2147483647")]
    InvalidClockSkew,
}
