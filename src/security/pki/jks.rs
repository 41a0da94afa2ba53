//! JKS, Java's own store format.

use rustls::pki_types::CertificateDer;
use sha1::{Digest as _, Sha1};

use super::content::{KeyEntry, StoreContent, TrustedEntry};
use super::der::{OCTETS, SEQUENCE, Value};
use super::error::StoreError;

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// The format hashes these words between the password and the content.
const CHECKSUM_PHRASE: &[u8] = b"Mighty Aphrodite";
const KEY_PROTECTOR_OID: &str = "1.3.6.1.4.1.42.2.17.1.1";
const HASH_BYTES: usize = 20;

/// Reads a JKS keystore or truststore. Without a password its integrity is not checked, as in Java,
/// and its keys remain encrypted.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<StoreContent, StoreError> {
    let mut reader = Reader(bytes);
    let (mut content, encrypted) = reader.entries().ok_or(StoreError::Damaged)?;

    let covered = &bytes[..bytes.len() - reader.0.len()];
    let checksum = reader.take(HASH_BYTES).ok_or(StoreError::Damaged)?;
    if password.is_some_and(|password| hash(password, &[CHECKSUM_PHRASE, covered]) != checksum) {
        return Err(StoreError::Password);
    }

    if let Some(password) = password.and(key_password) {
        for (entry, key) in content.keys.iter_mut().zip(encrypted) {
            let key = decrypt(key, password);
            let key = key.ok_or_else(|| StoreError::KeyPassword {
                alias: entry.alias.clone(),
            })?;
            entry.key = Some(key.into());
        }
    }
    Ok(content)
}

/// SHA-1 of the password in UTF-16 and the parts.
fn hash(password: &str, parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::from_iter(password.encode_utf16().flat_map(u16::to_be_bytes));
    bytes.extend(parts.concat());
    Sha1::digest(bytes).to_vec()
}

/// Decrypts a private key. It is masked with a chain of hashes that begins at a salt, and its own
/// hash follows it.
fn decrypt(encrypted: &[u8], password: &str) -> Option<Vec<u8>> {
    let [algorithm, bytes] = Value::parse(encrypted)?.fields(SEQUENCE)?;
    algorithm
        .algorithm()
        .filter(|(id, _)| id == KEY_PROTECTOR_OID)?;
    let (salt, rest) = bytes.of(OCTETS)?.split_at_checked(HASH_BYTES)?;
    let (masked, checksum) = rest.split_last_chunk::<HASH_BYTES>()?;

    let mut key = Vec::new();
    let mut mask = salt.to_vec();
    for block in masked.chunks(HASH_BYTES) {
        mask = hash(password, &[&mask]);
        key.extend(block.iter().zip(&mask).map(|(byte, mask)| byte ^ mask));
    }
    (hash(password, &[&key]) == checksum).then_some(key)
}

/// The bytes that are not read yet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    fn number(&mut self, bytes: usize) -> Option<usize> {
        let bytes = self.take(bytes)?.iter();
        Some(bytes.fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    }

    /// Reads a length of `length_bytes` bytes, and then that many bytes.
    fn length_prefixed(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let length = self.number(length_bytes)?;
        self.take(length)
    }

    fn certificate(&mut self, version: usize) -> Option<CertificateDer<'static>> {
        if version == 2 {
            let _type = self.length_prefixed(2)?;
        }
        Some(self.length_prefixed(4)?.to_vec().into())
    }

    /// The entries, and the encrypted bytes of each key.
    fn entries(&mut self) -> Option<(StoreContent, Vec<&'a [u8]>)> {
        self.take(MAGIC.len())?;
        let version = self.number(4).filter(|version| matches!(version, 1 | 2))?;

        let mut content = StoreContent::default();
        let mut keys = Vec::new();
        for _ in 0..self.number(4)? {
            let kind = self.number(4)?;
            let alias = String::from_utf8_lossy(self.length_prefixed(2)?).into_owned();
            let _created = self.take(8)?;
            match kind {
                1 => {
                    keys.push(self.length_prefixed(4)?);
                    let chain = (0..self.number(4)?).map(|_| self.certificate(version));
                    let chain = chain.collect::<Option<_>>()?;
                    content.keys.push(KeyEntry {
                        alias,
                        key: None,
                        chain,
                    });
                }
                2 => {
                    let certificate = self.certificate(version)?;
                    content.trusted.push(TrustedEntry { alias, certificate });
                }
                _ => return None,
            }
        }
        Some((content, keys))
    }
}
