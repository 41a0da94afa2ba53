//! Delegation tokens (KIP-900), by token id.

use crate::records::DelegationTokenRecord;
use crate::types::Timestamp;

/// A delegation token. Its HMAC is computed from the secret key and never stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationToken {
    /// `Type:name` of the principal that the token authenticates.
    pub owner: String,
    /// `Type:name` of the principal that created the token.
    pub requester: String,
    /// `Type:name` of each principal that may renew the token.
    pub renewers: Vec<String>,
    /// When the token was created.
    pub issued_at: Timestamp,
    /// The latest time to which a renewal can extend the token.
    pub max_expires_at: Timestamp,
    /// When the token expires, unless it is renewed.
    pub expires_at: Timestamp,
}

impl From<&DelegationTokenRecord> for DelegationToken {
    fn from(record: &DelegationTokenRecord) -> Self {
        Self {
            owner: record.owner.clone(),
            requester: record.requester.clone(),
            renewers: record.renewers.clone(),
            issued_at: Timestamp(record.issue_timestamp),
            max_expires_at: Timestamp(record.max_timestamp),
            expires_at: Timestamp(record.expiration_timestamp),
        }
    }
}

impl DelegationToken {
    /// The record that creates or updates this token with the given id.
    #[must_use]
    pub fn record(&self, id: &str) -> DelegationTokenRecord {
        DelegationTokenRecord {
            owner: self.owner.clone(),
            requester: self.requester.clone(),
            renewers: self.renewers.clone(),
            issue_timestamp: self.issued_at.0,
            max_timestamp: self.max_expires_at.0,
            expiration_timestamp: self.expires_at.0,
            token_id: id.to_owned(),
            ..DelegationTokenRecord::default()
        }
    }
}
