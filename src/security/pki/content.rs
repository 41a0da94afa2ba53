//! The keys and certificates of a keystore or truststore, whatever its format.

use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::error::{DecryptError, StoreError};
use super::passwords;

/// The content of a keystore or truststore.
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

/// A private key in PKCS#8. Its `Debug` output has no part of the key.
pub(crate) type Pkcs8 = PrivatePkcs8KeyDer<'static>;

/// Decrypts the private key with this alias.
pub(super) fn unlock_key(bytes: &[u8], password: &str, alias: &str) -> Result<Pkcs8, StoreError> {
    let key = passwords::decrypt_key(bytes, password);
    key.map(Pkcs8::from).map_err(|error| match error {
        DecryptError::Password => StoreError::KeyPassword {
            alias: alias.to_owned(),
        },
        other => other.into(),
    })
}
