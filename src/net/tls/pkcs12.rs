//! PKCS#12 stores, and encrypted PKCS#8 keys, which use the same encryption.
//!
//! The crate `p12_keystore` reads only DER, one password and one form of the trust mark. So this
//! module walks the structure, and gives the crate small stores to check or decrypt.

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use pkcs8::der::Decode as _;
use pkcs8::pkcs5::pbes2;
use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Any;

use super::content::{Content, KeyEntry, Pkcs8, StoreError, TrustedEntry};
use super::der::{definite, fields, items, octets, wrap};
use super::trust::parse;
use super::{names, path};

const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const ENCRYPTED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x06";
const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";
const PLAIN_KEY: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x01";
const SHROUDED_KEY: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
const CERTIFICATE: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x03";
const NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x14";
const KEY_ID: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x15";
const TRUST_MARK: &[u8] = b"\x60\x86\x48\x01\x86\xf9\x66\xad\xca\x7b\x01\x01";

/// As in the crate: more rounds would block a start for too long.
const ITERATIONS_MAX: u32 = 1_000_000;

/// A key or a certificate with its attributes.
#[derive(Default)]
struct Bag {
    value: Vec<u8>,
    name: Option<String>,
    id: Option<Vec<u8>>,
    is_encrypted: bool,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    keys: Vec<Bag>,
    certificates: Vec<Bag>,
    /// Some were skipped for lack of a password.
    is_incomplete: bool,
    may_hide_marks: bool,
}

/// Reads a store. As in Java, its integrity is not checked and encrypted parts are skipped without
/// a password. Without `key_password` its keys remain encrypted.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Content, StoreError> {
    let store = fields(bytes).ok_or(StoreError::Damaged)?;
    let [_version, safe, mac @ ..] = store.as_slice() else {
        return Err(StoreError::Damaged);
    };
    let safe = typed(safe).filter(|(kind, _)| *kind == DATA);
    let safe = safe.and_then(|it| octets(&it.1));
    let safe = safe.ok_or(StoreError::Damaged)?;
    if let (Some(password), [mac, ..]) = (password, mac) {
        check_mac(&safe, &definite(mac).ok_or(StoreError::Damaged)?, password)?;
    }
    let mut bags = Bags::default();
    for part in fields(&safe).ok_or(StoreError::Damaged)? {
        match (typed(&part).ok_or(StoreError::Damaged)?, password) {
            ((DATA, content), _) => {
                let read = octets(&content).and_then(|it| bags.add(&it));
                read.ok_or(StoreError::Damaged)?;
            }
            ((ENCRYPTED_DATA, content), Some(password)) => bags.decrypt(&content, password)?,
            ((ENCRYPTED_DATA, _), None) => bags.is_incomplete = true,
            _ => return Err(StoreError::Unsupported("is encrypted with a public key")),
        }
    }
    if bags.is_incomplete && bags.certificates.is_empty() {
        return Err(StoreError::Password);
    }
    bags.content(key_password)
}

/// The type and the content of `SEQUENCE { type, [0] content, ... }`.
fn typed<'a>(value: &Any<'a>) -> Option<(&'a [u8], Any<'a>)> {
    let parts = items(value.data)?;
    let content = items(parts.get(1)?.data)?.into_iter().next()?;
    Some((parts.first()?.data, content))
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    wrap(0x30, &parts.concat())
}

/// The reverse of [`typed`].
fn with_type(kind: &[u8], content: &[u8]) -> Vec<u8> {
    sequence(&[&wrap(0x06, kind), &wrap(0xa0, content)])
}

/// Opens a store that consists of `safe` and `mac`, which may be empty.
fn open(safe: &[u8], mac: &[u8], password: &str) -> Result<Pkcs12Archive, Error> {
    let safe = with_type(DATA, &wrap(0x04, safe));
    Pkcs12Archive::from_pkcs12(&sequence(&[b"\x02\x01\x03", &safe, mac]), password)
}

/// The crate checks the MAC before it reads the content. Another error may be about either: it is
/// about the content if the same MAC is rejected as wrong for other content.
fn check_mac(safe: &[u8], mac: &[u8], password: &str) -> Result<(), StoreError> {
    match open(safe, mac, password) {
        Ok(_) => Ok(()),
        Err(Error::MacError(_)) => Err(StoreError::Password),
        Err(_) => match open(&[], mac, password) {
            Err(Error::MacError(_)) => Ok(()),
            Err(error) => Err(why(&error)),
            Ok(_) => Err(StoreError::Damaged),
        },
    }
}

impl Bags {
    /// Adds the bags of a part that is not encrypted, or no longer.
    fn add(&mut self, part: &[u8]) -> Option<()> {
        for item in fields(part)? {
            let mut bag = Bag::default();
            let attributes = items(item.data)?.get(2).map_or(&[][..], |it| it.data);
            for attribute in items(attributes)? {
                let [kind, values] = <[_; 2]>::try_from(items(attribute.data)?).ok()?;
                let value = items(values.data)?.first().and_then(octets);
                match kind.data {
                    NAME => bag.name = value.map(|it| names::utf16(&it)),
                    KEY_ID => bag.id = value,
                    TRUST_MARK => bag.is_trusted = true,
                    _ => {}
                }
            }
            match typed(&item)? {
                (CERTIFICATE, content) => {
                    bag.value = octets(&typed(&content)?.1)?;
                    self.certificates.push(bag);
                }
                (kind @ (PLAIN_KEY | SHROUDED_KEY), content) => {
                    (bag.value, bag.is_encrypted) = (definite(&content)?, kind == SHROUDED_KEY);
                    self.keys.push(bag);
                }
                _ => {}
            }
        }
        Some(())
    }

    /// Adds the bags of `SEQUENCE { version, SEQUENCE { type, algorithm, [0] bytes } }`.
    fn decrypt(&mut self, part: &Any<'_>, password: &str) -> Result<(), StoreError> {
        let split = || {
            let [_, algorithm, bytes] =
                <[_; 3]>::try_from(items(items(part.data)?.get(1)?.data)?).ok()?;
            let [kind, parameters] = <[_; 2]>::try_from(items(algorithm.data)?).ok()?;
            Some((kind.data, definite(&parameters)?, octets(&bytes)?))
        };
        let (kind, parameters, bytes) = split().ok_or(StoreError::Damaged)?;
        if kind == PBES2 {
            let parameters = pbes2::Parameters::from_der(&parameters).ok();
            let is_cheap = |it: &pbes2::Parameters| {
                let rounds = it.kdf.pbkdf2().map(|it| it.iteration_count);
                rounds.is_some_and(|it| it <= ITERATIONS_MAX)
            };
            let parameters = parameters.filter(is_cheap).ok_or(OTHER_ENCRYPTION)?;
            let plain = parameters.decrypt(password, &bytes).ok();
            return plain
                .and_then(|it| self.add(&it))
                .ok_or(StoreError::Password);
        }
        let algorithm = sequence(&[&wrap(0x06, kind), &parameters]);
        let content = sequence(&[&wrap(0x06, DATA), &algorithm, &wrap(0x80, &bytes)]);
        let part = with_type(ENCRYPTED_DATA, &sequence(&[b"\x02\x01\x00", &content]));
        let archive = open(&sequence(&[&part]), &[], password).map_err(|it| why(&it))?;
        self.may_hide_marks |= archive.certs.iter().any(|it| !it.trusted);
        self.keys.extend(archive.keys.into_iter().map(|it| Bag {
            value: it.key.as_der().to_vec(),
            name: it.friendly_name,
            id: it.local_key_id.map(|id| id.0),
            ..Bag::default()
        }));
        let certificates = archive.certs.into_iter().map(|it| Bag {
            value: it.cert.as_der().to_vec(),
            name: it.friendly_name,
            id: it.local_key_id,
            is_encrypted: false,
            is_trusted: it.trusted,
        });
        self.certificates.extend(certificates);
        Ok(())
    }

    fn content(self, key_password: Option<&str>) -> Result<Content, StoreError> {
        let alias = |bag: &Bag, at: usize| bag.name.clone().unwrap_or_else(|| (at + 1).to_string());
        let mut content = Content {
            may_hide_marks: self.may_hide_marks && self.keys.is_empty(),
            ..Content::default()
        };
        for (at, bag) in self.keys.iter().enumerate() {
            let alias = alias(bag, at);
            let key = match (bag.is_encrypted, key_password) {
                (true, Some(password)) => Some(decrypt_key(&bag.value, password, &alias)?),
                (true, None) => None,
                (false, _) => Some(bag.value.clone().into()),
            };
            let chain = self.chain(bag);
            content.keys.push(KeyEntry { alias, key, chain });
        }
        // As in Java, a later entry replaces one with the same alias.
        let mut trusted = indexmap::IndexMap::new();
        let certificates = self.certificates.iter().enumerate();
        for (at, bag) in certificates.filter(|(_, bag)| bag.is_trusted) {
            let (alias, certificate) = (alias(bag, at), bag.value.clone().into());
            trusted.insert(alias.to_lowercase(), TrustedEntry { alias, certificate });
        }
        content.trusted = trusted.into_values().collect();
        Ok(content)
    }

    /// The certificate with the key's id or name, then its issuers, as in Java. If the store's only
    /// key has no id, the first certificate belongs to it.
    fn chain(&self, key: &Bag) -> Vec<CertificateDer<'static>> {
        let bags = || self.certificates.iter();
        let name = |bag: &Bag| bag.name.as_deref().map(str::to_lowercase);
        let own = bags().find(|it| key.id.is_some() && it.id == key.id);
        let own = own.or_else(|| bags().find(|it| key.name.is_some() && name(it) == name(key)));
        let is_only = key.id.is_none() && self.keys.len() == 1;
        let own = own.or_else(|| bags().next().filter(|_| is_only));
        let all: Vec<CertificateDer<'_>> = bags().map(|it| it.value.as_slice().into()).collect();
        let all: Vec<_> = all.iter().filter_map(|it| parse(it).ok()).collect();
        let mut next = own.and_then(|own| all.iter().find(|it| it.as_raw() == own.value));
        let mut chain: Vec<CertificateDer<'static>> = Vec::new();
        while let Some(last) = next {
            chain.push(last.as_raw().to_vec().into());
            let issuer = names::canonical(last.issuer());
            let issuers = all.iter().filter(|it| {
                names::canonical(it.subject()) == issuer
                    && chain.iter().all(|known| known.as_ref() != it.as_raw())
            });
            next = issuers.min_by_key(|it| !path::names_issuer(last, it));
            next = next.filter(|it| !names::is_self_issued(last) || path::names_issuer(last, it));
        }
        chain
    }
}

const OTHER_ENCRYPTION: StoreError = StoreError::Unsupported(
    "is protected with an algorithm that kraftd lacks (it has AES, 3DES and RC2-40, with at most \
     a million iterations)",
);

fn why(error: &Error) -> StoreError {
    match error {
        // Without a checksum, a wrong password is detected by invalid decrypted data.
        Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) => StoreError::Password,
        Error::UnsupportedEncryptionScheme
        | Error::UnsupportedMacAlgorithm
        | Error::InvalidParameters => OTHER_ENCRYPTION,
        _ => StoreError::Damaged,
    }
}

/// Decrypts a PKCS#8 key: PBES2, or SHA-1 with 3DES, which Java 17 needs. It is put into a store
/// of its own, where it is the same bytes.
pub(super) fn decrypt_key(
    encrypted: &[u8],
    password: &str,
    alias: &str,
) -> Result<Pkcs8, StoreError> {
    let bags = sequence(&[&with_type(SHROUDED_KEY, encrypted)]);
    let safe = sequence(&[&with_type(DATA, &wrap(0x04, &bags))]);
    let archive = open(&safe, &[], password).map_err(|error| match why(&error) {
        StoreError::Damaged | StoreError::Password => StoreError::KeyPassword(alias.to_owned()),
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
