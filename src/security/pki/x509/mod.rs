//! The only reader of certificates (RFC 5280). Each byte belongs to a field that it understands, or
//! to an extension that it skips as a whole; otherwise it rejects the certificate. A lenient reader
//! would choose the principal: a subject that is read in part is the name of another user.
//!
//! It accepts the deviations of real CAs that have one meaning: defaults that are written out, sets
//! that are not sorted, any serial number, and times in other forms.

mod extensions;
mod general_name;
mod key;
mod name;
mod time;

pub(crate) use extensions::Extensions;
pub(crate) use general_name::{GeneralName, is_host_name};
pub(crate) use key::{Algorithm, KeyType, Pss, PublicKey};
pub(super) use name::utf16;
pub(crate) use name::{Name, SubjectFormat, normalize_name};
use rustls::pki_types::UnixTime;

use crate::pki::der::{self, BITS, INTEGER, SEQUENCE, Value};
use crate::pki::error::CertificateError;

/// A certificate that was read completely.
#[derive(Debug)]
pub(crate) struct Certificate<'a> {
    pub(crate) raw: &'a [u8],
    /// The bytes that the signature covers.
    pub(crate) signed: &'a [u8],
    pub(crate) algorithm: Algorithm,
    pub(crate) signature: &'a [u8],
    /// The X.509 version, from 1 to 3.
    pub(crate) version: u32,
    pub(crate) serial: &'a [u8],
    pub(crate) issuer: Name<'a>,
    pub(crate) subject: Name<'a>,
    /// The first and the last second in which the certificate is valid.
    pub(crate) starts: UnixTime,
    pub(crate) ends: UnixTime,
    pub(crate) key: PublicKey<'a>,
    pub(crate) extensions: Extensions<'a>,
}

fn require_field<T>(field: &'static str, value: Option<T>) -> Result<T, CertificateError> {
    value.ok_or(CertificateError::MalformedField { field })
}

impl<'a> Certificate<'a> {
    /// Reads a certificate that fills `raw`.
    pub(crate) fn parse(raw: &'a [u8]) -> Result<Self, CertificateError> {
        let whole = Value::parse(raw).and_then(|value| value.fields(SEQUENCE));
        let [signed, outer_algorithm, signature] = require_field("encoding", whole)?;
        let fields = require_field("encoding", signed.items(SEQUENCE))?;

        let (version, fields) = match &fields[..] {
            [first, rest @ ..] if first.tag == 0xa0 => {
                let number = first.fields(0xa0).and_then(|[value]| value.number());
                let number = require_field("version", number.filter(|number| *number < 3))?;
                (number + 1, rest)
            }
            all => (1, all),
        };

        let (&[serial, algorithm, issuer, validity, subject, key], rest) =
            require_field("encoding", fields.split_first_chunk())?;
        let [issuer_id, subject_id, extensions] =
            require_field("encoding", der::by_tags(rest, [0x81, 0x82, 0xa3]))?;
        if (version < 2 && !rest.is_empty()) || (version < 3 && extensions.is_some()) {
            return Err(CertificateError::FieldsOfLaterVersion { version });
        }
        for id in [issuer_id, subject_id].into_iter().flatten() {
            require_field("unique id", id.flags())?;
        }

        if algorithm.algorithm() != outer_algorithm.algorithm() {
            return Err(CertificateError::AlgorithmMismatch);
        }

        let times = validity.each(SEQUENCE, time::read);
        let [starts, ends] =
            require_field("validity", times.and_then(|times| times.try_into().ok()))?;
        let serial = serial.of(INTEGER).filter(|bytes| !bytes.is_empty());
        let certificate = Self {
            raw,
            signed: signed.raw,
            algorithm: require_field("signature algorithm", Algorithm::read(algorithm))?,
            signature: require_field("signature", bit_string_bytes(signature))?,
            version,
            serial: require_field("serial", serial)?,
            issuer: require_field("issuer", Name::read(issuer).filter(|name| !name.is_empty()))?,
            subject: require_field("subject", Name::read(subject))?,
            starts,
            ends,
            key: require_field("public key", PublicKey::read(key))?,
            extensions: extensions.map_or_else(|| Ok(Extensions::default()), Extensions::read)?,
        };

        if certificate.subject.is_empty() && !certificate.extensions.has_critical_names {
            return Err(CertificateError::NoSubject);
        }
        Ok(certificate)
    }

    /// Whether subject and issuer are the same, as in a root or after a CA has changed its key.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether `issuer` fits the authorityKeyIdentifier, as far as both have ids.
    pub(crate) fn names_issuer(&self, issuer: &Certificate<'_>) -> bool {
        let extensions = &self.extensions;
        let ids = extensions.authority_key_id.zip(issuer.extensions.key_id);
        let serial = extensions.authority_serial;
        let serial_fits =
            issuer.version != 3 || serial.is_none_or(|serial| serial == issuer.serial);
        ids.is_none_or(|(wanted, id)| wanted == id) && serial_fits
    }
}

/// A bit string without unused bits.
fn bit_string_bytes(value: Value<'_>) -> Option<&[u8]> {
    value.of(BITS)?.strip_prefix(&[0])
}
