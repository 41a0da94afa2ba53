//! The security protocol of a listener.

/// A value of `listener.security.protocol.map`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    /// No encryption, no authentication.
    #[default]
    Plaintext = 0,
    /// TLS without SASL.
    Ssl = 1,
    /// SASL without encryption.
    SaslPlaintext = 2,
    /// SASL over TLS.
    SaslSsl = 3,
}

impl SecurityProtocol {
    /// All protocols, in the order of their ids.
    pub const ALL: [Self; 4] = [
        Self::Plaintext,
        Self::Ssl,
        Self::SaslPlaintext,
        Self::SaslSsl,
    ];

    /// Java's name, as written in `listener.security.protocol.map`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Whether connections are encrypted.
    #[must_use]
    pub const fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients log in with SASL.
    #[must_use]
    pub const fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// The id in `RegisterControllerRecord` and `RegisterBrokerRecord` endpoints.
    #[must_use]
    pub const fn id(self) -> i16 {
        self as i16
    }

    /// Whether a protocol has this [id](Self::id).
    #[must_use]
    pub const fn has_id(id: i16) -> bool {
        matches!(id, 0..=3)
    }
}
