//! SCRAM credentials (KIP-900), by user and mechanism.

use std::fmt;

use bytes::Bytes;

use crate::records::UserScramCredentialRecord;

/// The key of a credential: user name and mechanism (1 SCRAM-SHA-256, 2 SCRAM-SHA-512).
pub type ScramKey = (String, i8);

/// The data with which a server checks a client's SCRAM proof.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// The salt with which the password was hashed.
    pub salt: Bytes,
    /// H(ClientKey) of RFC 5802.
    pub stored_key: Bytes,
    /// HMAC(SaltedPassword, "Server Key") of RFC 5802.
    pub server_key: Bytes,
    /// The number of iterations with which the password was hashed.
    pub iterations: i32,
}

impl From<&UserScramCredentialRecord> for ScramCredential {
    fn from(record: &UserScramCredentialRecord) -> Self {
        Self {
            salt: record.salt.clone(),
            stored_key: record.stored_key.clone(),
            server_key: record.server_key.clone(),
            iterations: record.iterations,
        }
    }
}

impl ScramCredential {
    /// The record that sets this credential.
    #[must_use]
    pub fn record(&self, (name, mechanism): &ScramKey) -> UserScramCredentialRecord {
        UserScramCredentialRecord {
            name: name.clone(),
            mechanism: *mechanism,
            salt: self.salt.clone(),
            stored_key: self.stored_key.clone(),
            server_key: self.server_key.clone(),
            iterations: self.iterations,
            ..UserScramCredentialRecord::default()
        }
    }
}

impl fmt::Debug for ScramCredential {
    // The keys are secrets: they would let others impersonate the server.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}
