//! The content of key stores and trust stores. The first bytes determine the format, as in Java.

use rustls::pki_types::CertificateDer;

use super::content::{Content, Pkcs8, StoreError};
use super::{jks, pem, pkcs12};
use crate::auth::pkcs::der::Value;

/// Reads a JKS or PKCS12 store.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Content, StoreError> {
    match bytes {
        [] => Err(StoreError::Format("an empty file")),
        bytes if bytes.starts_with(&jks::MAGIC) => jks::read(bytes, password, key_password),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Format("a JCEKS store")),
        [0x30, ..] => pkcs12::read(bytes, password, key_password),
        bytes if bytes.windows(11).any(|it| it == b"-----BEGIN ") => {
            Err(StoreError::Format("a PEM file"))
        }
        _ => Err(StoreError::Format("no key store")),
    }
}

/// The certificates of a PEM text.
pub(super) fn pem_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let sections = pem::sections(text).map_err(damaged)?;
    let sections = sections.iter();
    let certificates = sections.filter(|it| it.label.ends_with("CERTIFICATE"));
    // In a "TRUSTED CERTIFICATE", settings of openssl follow the certificate.
    let certificates = certificates.map(|it| {
        let rest = Value::split(&it.bytes).map_or(0, |(_, rest)| rest.len());
        it.bytes[..it.bytes.len() - rest].to_vec().into()
    });
    let certificates: Vec<_> = certificates.collect();
    if certificates.is_empty() {
        return Err(StoreError::Pem(
            "has no \"BEGIN CERTIFICATE\" section".to_owned(),
            "add the certificate in PEM form".to_owned(),
        ));
    }
    Ok(certificates)
}

/// The one private key of a PEM text.
pub(super) fn pem_key(text: &str, password: Option<&str>) -> Result<Pkcs8, StoreError> {
    let rule = |rule: &str, fix: &str| StoreError::Pem(rule.to_owned(), fix.to_owned());
    let sections = pem::sections(text).map_err(damaged)?;
    let keys = sections
        .into_iter()
        .filter(|it| it.label.ends_with("PRIVATE KEY"));
    let keys: Vec<_> = keys.collect();
    let [section] = <[_; 1]>::try_from(keys).map_err(|keys| match keys.len() {
        0 => rule(
            "has no \"BEGIN PRIVATE KEY\" section",
            "add the private key in PKCS#8 PEM form",
        ),
        _ => rule("has several private keys", "keep one of them"),
    })?;
    // Java goes by the content, whatever the label says.
    let is_plain = pkcs8::PrivateKeyInfoRef::try_from(section.bytes.as_slice()).is_ok();
    let label = if is_plain {
        "PRIVATE KEY"
    } else {
        section.label
    };
    match (label, password) {
        ("PRIVATE KEY", None) => Ok(section.bytes.into()),
        ("PRIVATE KEY", Some(_)) => Err(rule(
            "has a private key that is not encrypted, but ssl.key.password is set",
            "remove ssl.key.password, or encrypt the key",
        )),
        ("ENCRYPTED PRIVATE KEY", None) => Err(rule(
            "has an encrypted private key, but ssl.key.password is not set",
            "set ssl.key.password",
        )),
        ("ENCRYPTED PRIVATE KEY", Some(password)) => {
            Pkcs8::decrypt(&section.bytes, password, "key")
        }
        (label, _) => Err(StoreError::Pem(
            format!(
                "has a \"{}\" section, but Kafka reads only PKCS#8 keys",
                kraftd_core::types::quote(label)
            ),
            "convert the key with: openssl pkcs8 -topk8 -nocrypt -in OLD -out NEW".to_owned(),
        )),
    }
}

fn damaged(rule: String) -> StoreError {
    StoreError::Pem(rule, "write the PEM text again".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(name: &str) -> Vec<u8> {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fixtures/tls/");
        std::fs::read(format!("{directory}{name}")).unwrap()
    }

    #[test]
    fn damaged_stores_are_errors_or_lose_entries() {
        for (name, password) in [
            ("keytool.jks", None),
            ("keytool.jks", Some("secret")),
            ("plain.p12", Some("secret")),
        ] {
            let intact = bytes(name);
            assert!(read(&intact, password, password).is_ok());
            for at in (0..intact.len()).step_by(2) {
                let mut damaged = intact.clone();
                damaged[at] ^= 0x81;
                let _ = read(&damaged, password, password);
                let _ = read(&intact[..at], password, password);
            }
        }
    }

    #[test]
    fn trust_store_of_java_opens_without_password_if_jks() {
        let count = |name, password| read(&bytes(name), password, None).map(|it| it.trusted.len());
        assert_eq!(count("trust.jks", None), Ok(1));
        assert_eq!(count("trust.p12", None), Err(StoreError::Password));
        assert_eq!(count("trust.p12", Some("secret")), Ok(1));
        assert_eq!(count("openssl-trust.p12", Some("secret")), Ok(0));
    }
}
