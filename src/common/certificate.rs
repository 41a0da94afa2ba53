//! What a new handshake has shown of a broker's certificate.

use kraftd_core::types::Timestamp;
use serde::{Deserialize, Serialize};

/// Whether a certificate stays valid, the worst state last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Validity {
    /// The certificate needs no renewal yet, or the listener has no TLS.
    Lasts,
    /// The certificate is overdue for a renewal.
    Ends {
        #[serde(with = "Milliseconds")]
        at: Timestamp,
    },
    Ended,
}

/// Tells serde the layout of a [`Timestamp`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "Timestamp")]
struct Milliseconds(i64);

/// The result of a new connection.
#[derive(Clone, Copy, Debug)]
pub struct Handshake {
    pub validity: Validity,
    /// The time until the certificate ends.
    pub left_ms: u64,
}

impl Handshake {
    pub const WITHOUT_TLS: Self = Self {
        validity: Validity::Lasts,
        left_ms: u64::MAX,
    };
}
