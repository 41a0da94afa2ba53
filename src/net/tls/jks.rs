//! Java's own store format. The crate `jks` trusts the lengths in a file when it allocates memory,
//! so this module checks them first.

use jks::decoder::Decoder;
use jks::{Entry, KeyStoreError, common, keyprotector};
use rustls::pki_types::CertificateDer;

use super::content::{Content, KeyEntry, StoreError, TrustedEntry};

pub(super) const MAGIC: [u8; 4] = common::MAGIC.to_be_bytes();

/// Reads a store. Without a password its integrity is not checked, as in Java, and its keys remain
/// encrypted.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Content, StoreError> {
    check_lengths(bytes).ok_or(StoreError::Damaged)?;
    let mut rest = bytes;
    let mut decoder = Decoder::new(&mut rest);
    if let Some(password) = password {
        decoder.update_digest(&utf16(password.as_bytes()));
        decoder.update_digest(common::WHITENER_MESSAGE);
    }
    let mut entries = Vec::new();
    decoder.read_u32().map_err(|_| StoreError::Damaged)?;
    let version = decoder.read_u32().map_err(|_| StoreError::Damaged)?;
    let count = decoder.read_u32().map_err(|_| StoreError::Damaged)?;
    for _ in 0..count {
        entries.push(
            decoder
                .read_entry(version)
                .map_err(|_| StoreError::Damaged)?,
        );
    }
    if password.is_some() {
        decoder.verify_digest().map_err(|error| match error {
            KeyStoreError::InvalidDigest => StoreError::Password,
            _ => StoreError::Damaged,
        })?;
    }
    let mut content = Content::default();
    let der = |certificate: common::Certificate| CertificateDer::from(certificate.content);
    for (alias, entry) in entries {
        match entry {
            Entry::TrustedCertificate(entry) => content.trusted.push(TrustedEntry {
                alias,
                certificate: der(entry.certificate),
            }),
            Entry::PrivateKey(entry) => {
                let key = match (password, key_password) {
                    (Some(_), Some(own)) => {
                        let key = keyprotector::decrypt(&entry.private_key, own.as_bytes(), utf16);
                        Some(key.map_err(|_| StoreError::KeyPassword(alias.clone()))?)
                    }
                    _ => None,
                };
                content.keys.push(KeyEntry {
                    alias,
                    key: key.map(Into::into),
                    chain: entry.certificate_chain.into_iter().map(der).collect(),
                });
            }
        }
    }
    Ok(content)
}

/// A password in the encoding of Java's format: two bytes per character.
fn utf16(password: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(password);
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// `None` if a length or count exceeds the file.
fn check_lengths(bytes: &[u8]) -> Option<()> {
    let mut rest = bytes;
    let mut skip = |count: usize| {
        let (skipped, after) = rest.split_at_checked(count)?;
        rest = after;
        Some(skipped)
    };
    let number = |bytes: &[u8]| {
        bytes
            .iter()
            .fold(0, |sum, byte| sum << 8 | usize::from(*byte))
    };
    skip(4)?;
    let version = number(skip(4)?);
    for _ in 0..number(skip(4)?) {
        let is_key = number(skip(4)?) == 1;
        let alias = number(skip(2)?);
        skip(alias + 8)?;
        let mut certificates = 1;
        if is_key {
            let key = number(skip(4)?);
            skip(key)?;
            certificates = number(skip(4)?);
        }
        for _ in 0..certificates {
            if version != 1 {
                let kind = number(skip(2)?);
                skip(kind)?;
            }
            let certificate = number(skip(4)?);
            skip(certificate)?;
        }
    }
    skip(20).map(|_| ())
}
