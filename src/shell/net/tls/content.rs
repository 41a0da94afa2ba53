//! The keys and certificates of a store, whatever its format.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::auth::pkcs::passwords::{self, Locked};

/// The content of a store.
#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) keys: Vec<KeyEntry>,
    pub(super) trusted: Vec<TrustedEntry>,
}

/// A certificate that the store marks as trusted.
#[derive(Debug)]
pub(super) struct TrustedEntry {
    pub(super) alias: String,
    pub(super) certificate: CertificateDer<'static>,
}

/// A private key with its certificates, its own one first.
#[derive(Debug)]
pub(super) struct KeyEntry {
    pub(super) alias: String,
    /// `None` if the store was opened without its password.
    pub(super) key: Option<Pkcs8>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// A private key in PKCS#8.
pub(super) struct Pkcs8(Vec<u8>);

impl Pkcs8 {
    /// Decrypts the key with this alias.
    pub(super) fn decrypt(bytes: &[u8], password: &str, alias: &str) -> Result<Self, StoreError> {
        let key = passwords::decrypt_key(bytes, password);
        key.map(Self).map_err(|error| match error {
            Locked::Password => StoreError::KeyPassword(alias.to_owned()),
            other => other.into(),
        })
    }
}

impl From<Vec<u8>> for Pkcs8 {
    fn from(der: Vec<u8>) -> Self {
        Self(der)
    }
}

impl From<Pkcs8> for PrivateKeyDer<'static> {
    fn from(key: Pkcs8) -> Self {
        PrivatePkcs8KeyDer::from(key.0).into()
    }
}

impl std::fmt::Debug for Pkcs8 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Why a store is unusable.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum StoreError {
    /// Incomplete, or in a format other than its first bytes indicate.
    Damaged,
    /// The store's password is wrong or missing.
    Password,
    /// The password of the key with this alias is wrong.
    KeyPassword(String),
    /// Neither JKS nor PKCS12; the apparent format.
    Format(&'static str),
    /// Java may read it; the end of a sentence about the store.
    Unsupported(&'static str),
    /// A PEM text that violates one of Kafka's rules: the rule and the fix.
    Pem(String, String),
}

impl From<Locked> for StoreError {
    fn from(error: Locked) -> Self {
        match error {
            Locked::Damaged => Self::Damaged,
            Locked::Password => Self::Password,
            Locked::Unsupported => Self::Unsupported(passwords::UNSUPPORTED),
        }
    }
}
