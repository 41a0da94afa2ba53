//! PKCS#12 stores (RFC 7292).

use rustls::pki_types::CertificateDer;

use super::content::{KeyEntry, StoreContent, TrustedEntry, unlock_key};
use super::der::{self, INTEGER, OCTETS, OID, SEQUENCE, SET, Value};
use super::error::StoreError;
use super::passwords;
use super::x509::{Certificate, utf16};

const DATA_OID: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA_OID: &str = "1.2.840.113549.1.7.6";
const KEY_BAG_OID: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG_OID: &str = "1.2.840.113549.1.12.10.1.2";
const CERT_BAG_OID: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME_OID: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID_OID: &str = "1.2.840.113549.1.9.21";
const TRUSTED_USAGE_OID: &str = "2.16.840.1.113894.746875.1.1";

/// A key or a certificate with its attributes.
#[derive(Default)]
struct SafeBag {
    value: Vec<u8>,
    name: Option<String>,
    id: Option<Vec<u8>>,
    is_encrypted: bool,
    is_trusted: bool,
}

#[derive(Default)]
struct SafeBags {
    keys: Vec<SafeBag>,
    certificates: Vec<SafeBag>,
    /// Whether encrypted parts were skipped for lack of a password.
    is_incomplete: bool,
}

/// Reads a PKCS#12 keystore or truststore. Without `password`, its integrity is not checked and
/// encrypted parts are skipped, as in Java. Without `key_password` its keys remain encrypted.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<StoreContent, StoreError> {
    let store = der::from_ber(bytes).ok_or(StoreError::Damaged)?;
    let split = || {
        let [version, safe, mac] = Value::parse(&store)?.optional([INTEGER, SEQUENCE, SEQUENCE])?;
        // The version must be present, but any value is accepted.
        version?;
        let (kind, safe) = split_content_info(safe?)?;
        if kind != DATA_OID {
            return None;
        }
        Some((safe.of(OCTETS)?, mac))
    };
    let (safe, mac) = split().ok_or(StoreError::Damaged)?;
    if let (Some(password), Some(mac)) = (password, mac) {
        passwords::check_mac(mac, safe, password)?;
    }

    let safe = der::from_ber(safe).ok_or(StoreError::Damaged)?;
    let parts = Value::parse(&safe).and_then(|value| value.each(SEQUENCE, split_content_info));
    let mut bags = SafeBags::default();
    for (kind, content) in parts.ok_or(StoreError::Damaged)? {
        match (kind.as_str(), password) {
            (DATA_OID, _) => {
                let part = content.of(OCTETS).and_then(der::from_ber);
                part.and_then(|part| bags.add(&part))
                    .ok_or(StoreError::Damaged)?;
            }
            (ENCRYPTED_DATA_OID, Some(password)) => {
                let (algorithm, bytes) =
                    split_encrypted_data(content).ok_or(StoreError::Damaged)?;
                let part = passwords::decrypt(algorithm, &bytes, password)?;
                bags.add(&part).ok_or(StoreError::Password)?;
            }
            (ENCRYPTED_DATA_OID, None) => bags.is_incomplete = true,
            _ => return Err(StoreError::PublicKeyEncryption),
        }
    }

    if bags.is_incomplete && bags.certificates.is_empty() {
        return Err(StoreError::Password);
    }
    bags.content(key_password)
}

/// The type and the content of `SEQUENCE { type, [0] content }`.
fn split_content_info(value: Value<'_>) -> Option<(String, Value<'_>)> {
    let [kind, content] = value.fields(SEQUENCE)?;
    Some((kind.oid()?, Value::parse(content.of(0xa0)?)?))
}

/// The algorithm and the bytes of `SEQUENCE { version, SEQUENCE { type, algorithm, [0] bytes } }`.
fn split_encrypted_data(value: Value<'_>) -> Option<(Value<'_>, Vec<u8>)> {
    let [_version, content] = value.fields(SEQUENCE)?;
    let [_kind, algorithm, bytes] = content.fields(SEQUENCE)?;
    Some((algorithm, der::string_bytes(bytes)?))
}

impl SafeBags {
    /// Adds the keys and certificates in an unencrypted or decrypted part of the file.
    fn add(&mut self, part: &[u8]) -> Option<()> {
        for item in Value::parse(part)?.items(SEQUENCE)? {
            let [kind, content, attributes] = item.optional([OID, 0xa0, SET])?;
            let kind = kind?.oid()?;
            let content = Value::parse(content?.content)?;

            let mut bag = SafeBag::default();
            for attribute in attributes.map_or(Some(Vec::new()), |value| value.items(SET))? {
                let [kind, values] = attribute.fields(SEQUENCE)?;
                let value = values.items(SET)?.first().map(|value| value.content);
                match kind.oid()?.as_str() {
                    FRIENDLY_NAME_OID => bag.name = value.and_then(utf16),
                    LOCAL_KEY_ID_OID => bag.id = value.map(<[u8]>::to_vec),
                    TRUSTED_USAGE_OID => bag.is_trusted = true,
                    _ => {}
                }
            }

            match kind.as_str() {
                CERT_BAG_OID => {
                    bag.value = split_content_info(content)?.1.content.to_vec();
                    self.certificates.push(bag);
                }
                KEY_BAG_OID | SHROUDED_KEY_BAG_OID => {
                    bag.value = content.raw.to_vec();
                    bag.is_encrypted = kind == SHROUDED_KEY_BAG_OID;
                    self.keys.push(bag);
                }
                _ => {}
            }
        }
        Some(())
    }

    fn content(self, key_password: Option<&str>) -> Result<StoreContent, StoreError> {
        let alias =
            |bag: &SafeBag, at: usize| bag.name.clone().unwrap_or_else(|| (at + 1).to_string());
        let mut content = StoreContent::default();
        let readable = self.certificates.iter();
        let readable =
            Vec::from_iter(readable.filter_map(|bag| Certificate::parse(&bag.value).ok()));

        for (at, bag) in self.keys.iter().enumerate() {
            let alias = alias(bag, at);
            let key = match (bag.is_encrypted, key_password) {
                (true, Some(password)) => Some(unlock_key(&bag.value, password, &alias)?),
                (true, None) => None,
                (false, _) => Some(bag.value.clone().into()),
            };
            let chain = self.chain(bag, &readable);
            content.keys.push(KeyEntry { alias, key, chain });
        }

        // As in Java, a later entry replaces one with the same alias.
        let mut trusted = indexmap::IndexMap::new();
        let certificates = self.certificates.iter().enumerate();
        for (at, bag) in certificates.filter(|(_, bag)| bag.is_trusted) {
            let alias = alias(bag, at);
            let certificate = bag.value.clone().into();
            trusted.insert(alias.to_lowercase(), TrustedEntry { alias, certificate });
        }
        content.trusted = trusted.into_values().collect();
        Ok(content)
    }

    /// The certificate with the key's id or name, then its issuers, as in Java. If the store's only
    /// key has no id, the first certificate belongs to it.
    fn chain(&self, key: &SafeBag, all: &[Certificate<'_>]) -> Vec<CertificateDer<'static>> {
        let bags = || self.certificates.iter();
        let name = |bag: &SafeBag| bag.name.as_deref().map(str::to_lowercase);
        let by_id = bags().find(|bag| key.id.is_some() && bag.id == key.id);
        let by_name = || bags().find(|bag| key.name.is_some() && name(bag) == name(key));
        let mut key_bag = by_id.or_else(by_name);
        if key_bag.is_none() && key.id.is_none() && self.keys.len() == 1 {
            key_bag = bags().next();
        }

        // The key's certificate is in the chain even if it is malformed, so that a later check can
        // report what is wrong with it.
        let mut chain = Vec::from_iter(key_bag.map(|bag| CertificateDer::from(bag.value.clone())));
        let mut next =
            key_bag.and_then(|key_bag| all.iter().find(|candidate| candidate.raw == key_bag.value));
        while let Some(last) = next {
            let issuers = all.iter().filter(|candidate| {
                candidate.subject == last.issuer
                    && chain.iter().all(|known| known.as_ref() != candidate.raw)
            });
            next = issuers.min_by_key(|candidate| !last.names_issuer(candidate));
            next = next.filter(|candidate| !last.is_self_issued() || last.names_issuer(candidate));
            chain.extend(next.map(|candidate| candidate.raw.to_vec().into()));
        }
        chain
    }
}

#[cfg(test)]
mod tests {
    use super::read;

    /// The id that joins a key and its certificate, and an attribute that nothing reads.
    const ID: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x15";
    const OTHER: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x16";

    #[test]
    fn chain_found_with_and_without_key_ids() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fixtures/tls/plain.p12");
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
