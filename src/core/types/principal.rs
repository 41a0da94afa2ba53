//! The principal of a request.

use std::fmt;

/// The authenticated identity of a client, or the one that a forwarding broker sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The type of the principal, which is almost always `User`.
    pub kind: String,
    /// The name of the principal, without its type.
    pub name: String,
    /// Whether the client authenticated with a delegation token (KIP-48).
    pub token_authenticated: bool,
}

impl Default for Principal {
    /// The principal of connections without authentication.
    fn default() -> Self {
        Self {
            kind: "User".to_owned(),
            name: "ANONYMOUS".to_owned(),
            token_authenticated: false,
        }
    }
}

impl Principal {
    /// Whether the client did not authenticate.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        let anonymous = Self::default();
        (&self.kind, &self.name) == (&anonymous.kind, &anonymous.name)
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
