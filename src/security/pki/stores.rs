//! The content of keystores and truststores. The first bytes determine the format, as in Java.

use rustls::pki_types::CertificateDer;

use super::content::{Pkcs8, StoreContent, unlock_key};
use super::der::Value;
use super::error::{ForeignFormat, PemError, StoreError};
use super::{jks, pem, pkcs12};

/// Reads a JKS or PKCS12 store.
pub(crate) fn read_store(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<StoreContent, StoreError> {
    match bytes {
        [] => Err(StoreError::Format(ForeignFormat::Empty)),
        bytes if bytes.starts_with(&jks::MAGIC) => jks::read(bytes, password, key_password),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Format(ForeignFormat::Jceks)),
        [0x30, ..] => pkcs12::read(bytes, password, key_password),
        bytes if bytes.windows(11).any(|window| window == b"-----BEGIN ") => {
            Err(StoreError::Format(ForeignFormat::Pem))
        }
        _ => Err(StoreError::Format(ForeignFormat::Unknown)),
    }
}

/// The certificates of a PEM text.
pub(crate) fn pem_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let mut certificates = Vec::new();
    for section in pem::sections(text)? {
        if !section.label.ends_with("CERTIFICATE") {
            continue;
        }
        // In a "TRUSTED CERTIFICATE", settings of openssl follow the certificate.
        let first = Value::split(&section.bytes);
        let der = first.map_or(&section.bytes[..], |(value, _)| value.raw);
        certificates.push(der.to_vec().into());
    }

    if certificates.is_empty() {
        return Err(PemError::NoCertificate.into());
    }
    Ok(certificates)
}

/// The one private key of a PEM text.
pub(crate) fn pem_key(text: &str, password: Option<&str>) -> Result<Pkcs8, StoreError> {
    let mut keys = pem::sections(text)?;
    keys.retain(|section| section.label.ends_with("PRIVATE KEY"));
    let section = keys.pop().ok_or(PemError::NoKey)?;
    if !keys.is_empty() {
        return Err(PemError::SeveralKeys.into());
    }

    // Java goes by the content, whatever the label says.
    let is_plain = pkcs8::PrivateKeyInfoRef::try_from(section.bytes.as_slice()).is_ok();
    let label = if is_plain {
        "PRIVATE KEY"
    } else {
        section.label
    };

    match (label, password) {
        ("PRIVATE KEY", None) => Ok(section.bytes.into()),
        ("PRIVATE KEY", Some(_)) => Err(PemError::NeedlessPassword.into()),
        ("ENCRYPTED PRIVATE KEY", None) => Err(PemError::MissingPassword.into()),
        ("ENCRYPTED PRIVATE KEY", Some(password)) => unlock_key(&section.bytes, password, "key"),
        (label, _) => {
            let label = pem::printable_label(label);
            Err(PemError::NotPkcs8 { label }.into())
        }
    }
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
            assert!(read_store(&intact, password, password).is_ok());
            for at in (0..intact.len()).step_by(2) {
                let mut damaged = intact.clone();
                damaged[at] ^= 0x81;
                let _ = read_store(&damaged, password, password);
                let _ = read_store(&intact[..at], password, password);
            }
        }
    }

    #[test]
    fn trust_store_of_java_opens_without_password_if_jks() {
        let count =
            |name, password| read_store(&bytes(name), password, None).map(|it| it.trusted.len());
        assert_eq!(count("trust.jks", None), Ok(1));
        assert_eq!(count("trust.p12", None), Err(StoreError::Password));
        assert_eq!(count("trust.p12", Some("secret")), Ok(1));
        assert_eq!(count("openssl-trust.p12", Some("secret")), Ok(0));
    }
}
