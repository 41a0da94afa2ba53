//! PKCS#12 stores, and encrypted PKCS#8 keys, which use the same encryption.

use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag};
use rustls::pki_types::CertificateDer;

use super::content::{Content, KeyEntry, Pkcs8, StoreError, TrustedEntry};
use super::der::wrap;

/// Reads a store and its keys, which use the store's password. A store without a password can be
/// read if nothing in it is encrypted.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Content, StoreError> {
    let archive = Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default()).map_err(why)?;
    let mut content = Content::default();
    for (at, bag) in archive.keys.iter().enumerate() {
        let alias = alias(bag.friendly_name.as_ref(), at);
        if key_password.is_some_and(|own| Some(own) != password) {
            return Err(StoreError::KeyPassword(alias));
        }
        content.keys.push(KeyEntry {
            alias,
            key: Some(bag.key.as_der().to_vec().into()),
            chain: chain(bag, &archive),
        });
    }
    let trusted = archive.certs.iter().enumerate();
    let trusted = trusted.filter(|(_, bag)| bag.trusted);
    content.trusted = trusted
        .map(|(at, bag)| TrustedEntry {
            alias: alias(bag.friendly_name.as_ref(), at),
            certificate: der(bag),
        })
        .collect();
    Ok(content)
}

fn alias(name: Option<&String>, at: usize) -> String {
    name.cloned().unwrap_or_else(|| (at + 1).to_string())
}

/// The certificate with the key's id, then its issuers, as in Java. If the store's only key has no
/// id, the first certificate belongs to it.
fn chain(key: &PrivateKeyBag, archive: &Pkcs12Archive) -> Vec<CertificateDer<'static>> {
    let bags = &archive.certs;
    let mut chain = Vec::new();
    let mut next = match &key.local_key_id {
        Some(id) => bags
            .iter()
            .find(|bag| bag.local_key_id.as_ref() == Some(&id.0)),
        None if archive.keys.len() == 1 => bags.first(),
        None => None,
    };
    while let Some(bag) = next {
        chain.push(der(bag));
        next = bags.iter().find(|issuer| {
            issuer.cert.subject() == bag.cert.issuer() && !chain.contains(&der(issuer))
        });
    }
    chain
}

fn der(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}

fn why(error: Error) -> StoreError {
    match error {
        // Without a checksum, a wrong password is detected by invalid decrypted data.
        Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) => StoreError::Password,
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => {
            StoreError::Format("a PKCS12 store with an unsupported encryption")
        }
        _ => StoreError::Damaged,
    }
}

/// Decrypts a PKCS#8 key: PBES2, or SHA-1 with 3DES, which Java 17 needs. It is put into a store
/// of its own, where it is the same bytes.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Pkcs8, StoreError> {
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let sequence = |parts: &[&[u8]]| wrap(0x30, &parts.concat());
    let data = |content: &[u8]| sequence(&[DATA, &wrap(0xa0, &wrap(0x04, content))]);
    let bag = sequence(&[SHROUDED_KEY, &wrap(0xa0, encrypted)]);
    let safe = sequence(&[&data(&sequence(&[&bag]))]);
    let store = sequence(&[b"\x02\x01\x03", &data(&safe)]);
    let archive = Pkcs12Archive::from_pkcs12(&store, password);
    let archive = archive.map_err(|error| match why(error) {
        StoreError::Damaged | StoreError::Password => StoreError::KeyPassword("key".to_owned()),
        error => error,
    })?;
    let key = archive.keys.first().ok_or(StoreError::Damaged)?;
    Ok(key.key.as_der().to_vec().into())
}

#[cfg(test)]
mod tests {
    use super::read;

    /// The id that joins a key and its certificate, and an attribute that nothing reads.
    const ID: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x15";
    const OTHER: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x16";

    #[test]
    fn chain_found_with_and_without_key_ids() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/tls/plain.p12");
        let with_ids = std::fs::read(path).unwrap();
        let mut without_ids = with_ids.clone();
        for at in 0..with_ids.len() - ID.len() {
            if with_ids[at..].starts_with(ID) {
                without_ids[at..at + ID.len()].copy_from_slice(OTHER);
            }
        }
        assert_ne!(with_ids, without_ids);
        for bytes in [with_ids, without_ids] {
            let content = read(&bytes, Some("secret"), Some("secret")).unwrap();
            assert_eq!(content.keys.len(), 1);
            assert_eq!(content.keys[0].chain.len(), 2);
        }
    }
}
