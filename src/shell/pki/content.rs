//! The keys and certificates of a store, whatever its format.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::error::{DecryptError, StoreError};
use super::passwords;

/// The content of a store.
#[derive(Debug, Default)]
pub(crate) struct StoreContent {
    pub(crate) keys: Vec<KeyEntry>,
    pub(crate) trusted: Vec<TrustedEntry>,
}

/// A certificate that the store marks as trusted.
#[derive(Debug)]
pub(crate) struct TrustedEntry {
    pub(crate) alias: String,
    pub(crate) certificate: CertificateDer<'static>,
}

/// A private key with its certificates, its own one first.
#[derive(Debug)]
pub(crate) struct KeyEntry {
    pub(crate) alias: String,
    /// The private key; `None` if the keystore was opened without its password.
    pub(crate) key: Option<Pkcs8>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

/// A private key in PKCS#8.
pub(crate) struct Pkcs8(Vec<u8>);

impl Pkcs8 {
    /// Decrypts the key with this alias.
    pub(super) fn decrypt(bytes: &[u8], password: &str, alias: &str) -> Result<Self, StoreError> {
        let key = passwords::decrypt_key(bytes, password);
        key.map(Self).map_err(|error| match error {
            DecryptError::Password => StoreError::KeyPassword {
                alias: alias.to_owned(),
            },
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
