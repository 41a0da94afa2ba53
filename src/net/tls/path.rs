//! Java's rules for a path of certificates whose signatures are valid. A path begins with the
//! peer's certificate and ends below the trusted one, the anchor.

use std::collections::HashSet;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{KeyIdentifier, ParsedExtension};
use x509_parser::time::ASN1Time;

use super::words::{self, Rejection, Role};
use super::{constraints, names, policies};

/// The extensions that may be critical: keyUsage, subjectAltName, basicConstraints,
/// nameConstraints, the four about policies, and extendedKeyUsage.
const UNDERSTOOD: [&str; 9] = [
    "2.5.29.15",
    "2.5.29.17",
    "2.5.29.19",
    "2.5.29.30",
    POLICIES,
    "2.5.29.33",
    "2.5.29.36",
    "2.5.29.54",
    "2.5.29.37",
];

const POLICIES: &str = "2.5.29.32";
const NETSCAPE_TYPE: &str = "2.16.840.1.113730.1.1";

/// Old purposes of Microsoft and Netscape that stand for serverAuth.
const GATED: [&str; 2] = ["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

const NO_CA: &str = "is no CA with keyCertSign, and must not sign others";

/// Checks everything but the anchor and the purpose.
pub(super) fn check(path: &[&X509Certificate<'_>], now: UnixTime) -> Result<(), Rejection> {
    for (at, certificate) in path.iter().enumerate().rev() {
        let checked = check_dates(certificate, now)
            .and_then(|()| check_extensions(certificate))
            .and_then(|()| check_issuer(certificate, &path[..at]));
        checked.map_err(|it| it.at(at, certificate))?;
        if at > 0 {
            constraints::check(certificate, &path[..at], false)?;
        }
    }
    policies::check(path)
}

/// Java ignores the dates and most extensions of an anchor.
pub(super) fn check_anchor(
    path: &[&X509Certificate<'_>],
    anchor: &X509Certificate<'_>,
) -> Result<(), Rejection> {
    let rejected = |why: &str| Err(Rejection::from(why.to_owned()).at(path.len(), anchor));
    // Otherwise each peer whose own certificate is in the store could sign those of others.
    if anchor.version().0 >= 2 && !may_sign(anchor) {
        return rejected(NO_CA);
    }
    if path.last().is_some_and(|it| !names_issuer(it, anchor)) {
        return rejected("has another key id or serial number than authorityKeyIdentifier names");
    }
    constraints::check(anchor, path, true)
}

/// Whether `issuer` fits the authorityKeyIdentifier of `certificate`, as far as both have ids.
pub(super) fn names_issuer(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
) -> bool {
    let is_other_key = |wanted: &KeyIdentifier<'_>| {
        parsed(issuer)
            .any(|it| matches!(it, ParsedExtension::SubjectKeyIdentifier(id) if id.0 != wanted.0))
    };
    let is_other_serial = |wanted| issuer.version().0 >= 2 && wanted != issuer.raw_serial();
    !parsed(certificate).any(|extension| match extension {
        ParsedExtension::AuthorityKeyIdentifier(id) => {
            id.key_identifier.as_ref().is_some_and(is_other_key)
                || id.authority_cert_serial.is_some_and(is_other_serial)
        }
        _ => false,
    })
}

/// Checks the peer's own certificate. Java ignores the purposes of CAs.
pub(super) fn check_purpose(
    certificate: &X509Certificate<'_>,
    role: Role,
) -> Result<(), Rejection> {
    for extension in parsed(certificate) {
        let (fits, lack) = match (extension, role) {
            (ParsedExtension::KeyUsage(usage), _) => {
                (usage.digital_signature(), "keyUsage lacks digitalSignature")
            }
            (ParsedExtension::ExtendedKeyUsage(usage), Role::Client) => (
                usage.any || usage.client_auth,
                "extendedKeyUsage lacks clientAuth",
            ),
            (ParsedExtension::ExtendedKeyUsage(usage), Role::Server) => {
                let mut others = usage.other.iter();
                let is_gated = others.any(|it| GATED.contains(&it.to_id_string().as_str()));
                let fits = usage.any || usage.server_auth || is_gated;
                (fits, "extendedKeyUsage lacks serverAuth")
            }
            (ParsedExtension::NSCertType(kind), Role::Client) => {
                (kind.ssl_client(), "nsCertType lacks client")
            }
            (ParsedExtension::NSCertType(kind), Role::Server) => {
                (kind.ssl_server(), "nsCertType lacks server")
            }
            _ => continue,
        };
        if !fits {
            return Err(format!("is for another purpose ({lack})").into());
        }
    }
    Ok(())
}

/// The first and the last second of a certificate.
pub(super) fn validity(certificate: &X509Certificate<'_>) -> (UnixTime, UnixTime) {
    let time = |it: ASN1Time| {
        let seconds = u64::try_from(it.timestamp()).unwrap_or_default();
        UnixTime::since_unix_epoch(Duration::from_secs(seconds))
    };
    let validity = certificate.validity();
    (time(validity.not_before), time(validity.not_after))
}

fn parsed<'a>(
    certificate: &'a X509Certificate<'_>,
) -> impl Iterator<Item = &'a ParsedExtension<'a>> {
    let extensions = certificate.extensions().iter();
    extensions.map(|it| it.parsed_extension())
}

fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Rejection> {
    match validity(certificate) {
        (_, end) if now > end => Err(format!("expired on {}", words::date(end)).into()),
        (start, _) if now < start => {
            Err(format!("is not valid before {}", words::date(start)).into())
        }
        _ => Ok(()),
    }
}

fn check_extensions(certificate: &X509Certificate<'_>) -> Result<(), Rejection> {
    let mut seen = HashSet::new();
    let mut has_critical_names = false;
    for extension in certificate.extensions() {
        let (id, parsed) = (extension.oid.to_id_string(), extension.parsed_extension());
        let is_understood = UNDERSTOOD.contains(&id.as_str());
        if !seen.insert(&extension.oid) {
            return Err(format!("has the extension {id} twice").into());
        }
        if extension.critical && !is_understood {
            return Err(format!("has the extension {id}, which must not be critical").into());
        }
        // Java skips a malformed extension unless it is critical. That could lift a restriction.
        let restricts =
            id == NETSCAPE_TYPE || (is_understood && (extension.critical || id != POLICIES));
        if parsed.error().is_some() && restricts {
            return Err(Rejection {
                why: format!("has the malformed extension {id}"),
                is_stricter: !extension.critical,
            });
        }
        has_critical_names |=
            extension.critical && matches!(parsed, ParsedExtension::SubjectAlternativeName(_));
    }
    if certificate.subject().iter().next().is_none() && !has_critical_names {
        let why = "has neither a subject nor a critical subjectAltName";
        return Err(why.to_owned().into());
    }
    Ok(())
}

fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.key_usage();
    certificate.is_ca() && usage.is_ok_and(|it| it.is_none_or(|it| it.value.key_cert_sign()))
}

/// Checks that a certificate may sign the path `below` it.
fn check_issuer(
    certificate: &X509Certificate<'_>,
    below: &[&X509Certificate<'_>],
) -> Result<(), Rejection> {
    let [_, authorities @ ..] = below else {
        return Ok(());
    };
    if !may_sign(certificate) {
        return Err(NO_CA.to_owned().into());
    }
    let count = authorities.iter().filter(|it| !names::is_self_issued(it));
    let count = count.count();
    let basic = certificate.basic_constraints().ok().flatten();
    match basic.and_then(|it| it.value.path_len_constraint) {
        Some(most) if count > most as usize => {
            Err(format!("allows {most} CAs below it (pathlen), but has {count}").into())
        }
        _ => Ok(()),
    }
}
