//! Checks peers against a trust store: webpki decides, with a small fallback for certificates that
//! it rejects for their form and Java accepts.

use std::collections::BTreeSet;

use rustls::DistinguishedName;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, RawPublicKeyEntity, anchor_from_trusted_cert};
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::words::{self, Role};
use super::{names, outdated};

/// The maximum number of certificates between a peer's own and the trust store, as in Java.
const CHAIN_MAX: usize = 10;

const OTHER_PURPOSE: &str = "is for another purpose";

/// The certificates of a trust store.
pub(super) struct Trust {
    /// Certificates that may sign others.
    anchors: Vec<TrustAnchor<'static>>,
    /// Subject and public key of each certificate.
    known: BTreeSet<(String, Vec<u8>)>,
    subjects: Vec<DistinguishedName>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// Accept only certificates that webpki accepts.
    is_strict: bool,
    warnings: outdated::Warnings,
}

impl Trust {
    /// Skips unreadable certificates and returns their number.
    pub(super) fn new(
        certificates: &[CertificateDer<'static>],
        algorithms: WebPkiSupportedAlgorithms,
        is_strict: bool,
    ) -> (Self, usize) {
        let mut trust = Self {
            anchors: Vec::new(),
            known: BTreeSet::new(),
            subjects: Vec::new(),
            algorithms,
            is_strict,
            warnings: outdated::Warnings::default(),
        };
        for der in certificates {
            let (Ok(anchor), Ok(certificate)) = (anchor_from_trusted_cert(der), parse(der)) else {
                continue;
            };
            if may_sign(&certificate) {
                trust.anchors.push(anchor.to_owned());
            }
            trust.known.insert(identity(&certificate));
            let subject = certificate.subject().as_raw().to_vec();
            trust.subjects.push(DistinguishedName::from(subject));
        }
        let unread = certificates.len() - trust.subjects.len();
        (trust, unread)
    }

    /// The names that a server sends to clients, from which they choose a certificate.
    pub(super) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Checks that the peer's certificate is signed, directly or not, by one in the store.
    ///
    /// # Errors
    /// Why not, as the end of a sentence about the certificate.
    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        role: Role,
    ) -> Result<(), String> {
        if let Some(why) = self.judge(own, others, now, role)? {
            self.warnings.warn_once(&parse(own)?, &why);
        }
        Ok(())
    }

    /// Like [`Self::check`], but returns why an accepted certificate is outdated instead of logging
    /// it.
    pub(super) fn judge(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        role: Role,
    ) -> Result<Option<String>, String> {
        let certificate = parse(own)?;
        let is_known = self.known.contains(&identity(&certificate));
        let usage = match role {
            Role::Client => KeyUsage::client_auth(),
            Role::Server => KeyUsage::server_auth(),
        };
        let verify = |anchors: &[TrustAnchor<'_>]| {
            let certificate = EndEntityCert::try_from(own)?;
            let algorithms = self.algorithms.all;
            certificate.verify_for_usage(algorithms, anchors, others, now, usage, None, None)?;
            Ok(())
        };
        let verdict = match verify(&self.anchors) {
            // A self-signed certificate in the store is trusted itself.
            Err(Error::UnknownIssuer) if is_known => {
                anchor_from_trusted_cert(own).and_then(|anchor| verify(&[anchor]))
            }
            verdict => verdict,
        };
        let verdict = match verdict {
            Err(Error::UnsupportedCertVersion | Error::CaUsedAsEndEntity) if !self.is_strict => {
                self.check_form(&certificate, others, now, role)
            }
            Err(error) => Err(words::certificate(&error)),
            // webpki leaves this to its callers.
            Ok(()) => match certificate.key_usage().ok().flatten() {
                Some(usage) if !usage.value.digital_signature() => Err(OTHER_PURPOSE.to_owned()),
                _ => Ok(()),
            },
        };
        match verdict {
            // If the store contains the peer's own certificate, Java checks nothing else, not even
            // dates.
            Err(why) if is_known && !self.is_strict => Ok(Some(why)),
            Err(why) => Err(why),
            Ok(()) => Ok(outdated::reason(&certificate, role == Role::Server).map(str::to_owned)),
        }
    }

    /// The fallback for a peer certificate of version 1, or one that could sign others. The chain
    /// must be in order.
    fn check_form(
        &self,
        own: &X509Certificate<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        role: Role,
    ) -> Result<(), String> {
        check_use(own, role)?;
        if others.len() > CHAIN_MAX {
            return Err(format!(
                "has more than {CHAIN_MAX} intermediate certificates"
            ));
        }
        let others = others.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let mut certificate = own;
        for between in 0..=others.len() {
            check_dates(certificate, now)?;
            let issuer = certificate.issuer().as_raw();
            let anchors = self.anchors.iter().filter(|anchor| {
                // Names of anchors lack the outer tag.
                let name = super::der::wrap(0x30, &anchor.subject);
                name == issuer && anchor.name_constraints.is_none()
            });
            for anchor in anchors {
                let key = super::der::wrap(0x30, &anchor.subject_public_key_info);
                if self.is_signed(certificate, key)? {
                    return Ok(());
                }
            }
            let Some(next) = others.get(between) else {
                break;
            };
            let key = next.public_key().raw.to_vec();
            if next.subject().as_raw() != issuer || !self.is_signed(certificate, key)? {
                break;
            }
            check_issuer(next, between)?;
            certificate = next;
        }
        Err(words::certificate(&Error::UnknownIssuer))
    }

    fn is_signed(&self, certificate: &X509Certificate<'_>, key: Vec<u8>) -> Result<bool, String> {
        let key = SubjectPublicKeyInfoDer::from(key);
        let key = RawPublicKeyEntity::try_from(&key).map_err(|it| words::certificate(&it))?;
        let unread = |_| words::certificate(&Error::BadDer);
        // Certificate ::= SEQUENCE { to be signed, algorithm, signature }
        let (_, whole) = Any::from_der(certificate.as_raw()).map_err(unread)?;
        let message: &[u8] = certificate.tbs_certificate.as_ref();
        let rest = whole.data.get(message.len()..).unwrap_or_default();
        let (_, algorithm) = Any::from_der(rest).map_err(unread)?;
        let signature = &certificate.signature_value.data;
        let mut fitting = self.algorithms.all.iter();
        Ok(fitting.any(|it| {
            it.signature_alg_id().as_ref() == algorithm.data
                && key.verify_signature(*it, message, signature).is_ok()
        }))
    }
}

/// # Errors
/// The certificate cannot be read, as the end of a sentence about it.
pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, String> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(words::certificate(&Error::BadDer)),
    }
}

/// Java's rule for trusted certificates. Without it, each peer whose own certificate is in the
/// store could sign certificates of others.
fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.key_usage().ok().flatten();
    let may_sign = usage.is_none_or(|usage| usage.value.key_cert_sign());
    certificate.version().0 < 2 || (certificate.is_ca() && may_sign)
}

fn identity(certificate: &X509Certificate<'_>) -> (String, Vec<u8>) {
    let key = certificate.public_key().raw.to_vec();
    (names::canonical(certificate.subject()), key)
}

/// The first and the last second of a certificate.
pub(super) fn validity(certificate: &X509Certificate<'_>) -> (UnixTime, UnixTime) {
    let time = |it: x509_parser::time::ASN1Time| {
        let seconds = u64::try_from(it.timestamp()).unwrap_or_default();
        UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds))
    };
    let validity = certificate.validity();
    (time(validity.not_before), time(validity.not_after))
}

fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), String> {
    let (not_before, not_after) = validity(certificate);
    if now > not_after {
        return Err(words::certificate(&Error::CertExpired {
            time: now,
            not_after,
        }));
    }
    if now < not_before {
        let time = now;
        return Err(words::certificate(&Error::CertNotValidYet {
            time,
            not_before,
        }));
    }
    Ok(())
}

/// Checks the purpose of the peer's own certificate. Unknown critical extensions are errors.
fn check_use(certificate: &X509Certificate<'_>, role: Role) -> Result<(), String> {
    for extension in certificate.extensions() {
        let fits = match extension.parsed_extension() {
            ParsedExtension::KeyUsage(usage) => usage.digital_signature(),
            ParsedExtension::ExtendedKeyUsage(usage) => match role {
                Role::Client => usage.any || usage.client_auth,
                Role::Server => usage.any || usage.server_auth,
            },
            ParsedExtension::BasicConstraints(_) | ParsedExtension::SubjectAlternativeName(_) => {
                true
            }
            _ => !extension.critical,
        };
        if !fits {
            return Err(OTHER_PURPOSE.to_owned());
        }
    }
    Ok(())
}

/// Whether a certificate may sign others, with `between` certificates between it and the peer's.
fn check_issuer(certificate: &X509Certificate<'_>, between: usize) -> Result<(), String> {
    let mut is_authority = false;
    for extension in certificate.extensions() {
        let fits = match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(basic) => {
                let most = basic
                    .path_len_constraint
                    .map_or(usize::MAX, |most| most as usize);
                is_authority = basic.ca && between <= most;
                is_authority
            }
            ParsedExtension::KeyUsage(usage) => usage.key_cert_sign(),
            // Constraints on names and uses: only webpki supports them, this fallback does not.
            ParsedExtension::NameConstraints(_) | ParsedExtension::ExtendedKeyUsage(_) => false,
            _ => !extension.critical,
        };
        if !fits {
            return Err("is signed by a certificate that must not sign it".to_owned());
        }
    }
    match is_authority {
        true => Ok(()),
        false => Err("is signed by a certificate that is no CA".to_owned()),
    }
}
