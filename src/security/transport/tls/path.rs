//! Java's rules for a path of certificates whose signatures are valid. A path begins with the
//! peer's certificate and ends below the trusted one, the anchor.

use rustls::pki_types::UnixTime;

use super::words::{self, PeerRole, Rejection, RejectionCause};
use super::{constraints, policies};
use crate::pki::Certificate;

/// The bits of the extension keyUsage.
const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_CERT_SIGN: u8 = 0x04;

const ANY_PURPOSE: &str = "2.5.29.37.0";

/// Old purposes of Microsoft and Netscape that stand for serverAuth.
const OLD_SERVER_AUTH: [&str; 2] = ["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

const NOT_A_CA_REASON: &str = "is not a CA with keyCertSign, so it must not sign certificates";

/// Checks the dates, critical extensions, issuers, name constraints and policies of a path, but not
/// its anchor or its purpose. `host` is the host for which the peer's certificate must be valid.
pub(super) fn check(
    path: &[&Certificate<'_>],
    now: UnixTime,
    host: Option<&str>,
) -> Result<(), Rejection> {
    for (at, certificate) in path.iter().enumerate().rev() {
        let checked = check_dates(certificate, now)
            .and_then(|()| check_extensions(certificate))
            .and_then(|()| check_issuer(certificate, &path[..at]));
        checked.map_err(|rejection| rejection.at(at, certificate))?;
        if at > 0 {
            constraints::check(certificate, &path[..at], false, host)?;
        }
    }
    policies::check(path)
}

/// Checks the trust anchor of a path. Java ignores the dates and most extensions of an anchor.
pub(super) fn check_anchor(
    path: &[&Certificate<'_>],
    anchor: &Certificate<'_>,
    host: Option<&str>,
) -> Result<(), Rejection> {
    let rejected = |why: &str| Err(Rejection::from(why.to_owned()).at(path.len(), anchor));
    // Otherwise each peer whose own certificate is in the store could sign those of others.
    if anchor.version == 3 && !may_sign(anchor) {
        return rejected(NOT_A_CA_REASON);
    }
    if path.last().is_some_and(|last| !last.names_issuer(anchor)) {
        return rejected("has a key id or serial number that differs from authorityKeyIdentifier");
    }
    constraints::check(anchor, path, true, host)
}

/// Java's further rules for a path that it has to search, because the chain is out of order.
pub(super) fn check_unordered_chain(
    path: &[&Certificate<'_>],
    anchor: &Certificate<'_>,
    now: UnixTime,
) -> Result<(), Rejection> {
    let covers = |time| anchor.starts <= time && time <= anchor.ends;
    let outlives = |last: &&Certificate<'_>| covers(last.starts) && covers(last.ends);
    let is_self_issued_twice =
        |pair: &[&Certificate<'_>]| pair[0].is_self_issued() && pair[1].is_self_issued();

    let why = if path.len() > 1 && !covers(now) {
        "a trusted CA that is not valid now"
    } else if anchor.version < 3 && !path.last().is_some_and(outlives) {
        "a trusted CA of version 1 with a shorter validity than the certificate below it"
    } else if path.windows(2).any(is_self_issued_twice) {
        "two certificates in a row whose subject is their issuer"
    } else {
        return Ok(());
    };
    Err(format!("has a chain that is out of order or has extra certificates, with {why}").into())
}

/// Checks that the key usages of the peer's certificate allow its `role`. Java ignores the purposes
/// of CAs.
pub(super) fn check_purpose(
    certificate: &Certificate<'_>,
    role: PeerRole,
) -> Result<(), Rejection> {
    let (name, netscape_bit, purpose, others) = match role {
        PeerRole::Client => ("client", 0x80, "1.3.6.1.5.5.7.3.2", &[][..]),
        PeerRole::Server => ("server", 0x40, "1.3.6.1.5.5.7.3.1", &OLD_SERVER_AUTH[..]),
    };
    let fits = |id: &String| id == purpose || id == ANY_PURPOSE || others.contains(&id.as_str());
    let own = &certificate.extensions;
    let has_bit = |bits: Option<u8>, bit: u8| bits.is_none_or(|bits| bits & bit != 0);
    let has_purpose = own.purposes.as_ref().is_none_or(|ids| ids.iter().any(fits));

    // An extension that is missing restricts nothing.
    let lack = if !has_bit(own.key_usage, DIGITAL_SIGNATURE) {
        "keyUsage lacks digitalSignature".to_owned()
    } else if !has_purpose {
        format!("extendedKeyUsage lacks {name}Auth")
    } else if !has_bit(own.netscape_type, netscape_bit) {
        format!("nsCertType lacks {name}")
    } else {
        return Ok(());
    };
    Err(format!("is for another purpose ({lack})").into())
}

fn check_dates(certificate: &Certificate<'_>, now: UnixTime) -> Result<(), Rejection> {
    if now > certificate.ends {
        let why = format!("expired on {}", words::format_date(certificate.ends));
        return Err(Rejection::of(RejectionCause::Expired, why));
    }
    if now < certificate.starts {
        let why = format!(
            "is not valid before {}",
            words::format_date(certificate.starts)
        );
        return Err(Rejection::of(RejectionCause::NotYetValid, why));
    }
    Ok(())
}

fn check_extensions(certificate: &Certificate<'_>) -> Result<(), Rejection> {
    match &certificate.extensions.unresolved {
        Some(error) => Err(error.clone().into()),
        None => Ok(()),
    }
}

fn may_sign(certificate: &Certificate<'_>) -> bool {
    let own = &certificate.extensions;
    own.is_ca && own.key_usage.is_none_or(|bits| bits & KEY_CERT_SIGN != 0)
}

/// Checks that a certificate may sign the path `below` it.
fn check_issuer(
    certificate: &Certificate<'_>,
    below: &[&Certificate<'_>],
) -> Result<(), Rejection> {
    let [_, authorities @ ..] = below else {
        return Ok(());
    };
    if !may_sign(certificate) {
        return Err(NOT_A_CA_REASON.to_owned().into());
    }

    // Self-issued certificates do not count towards pathlen (RFC 5280, section 4.2.1.9).
    let counted = authorities.iter().filter(|ca| !ca.is_self_issued());
    let count = counted.count();
    match certificate.extensions.path_length {
        Some(most) if count > most as usize => {
            Err(format!("allows {most} CAs below it (pathlen), but has {count}").into())
        }
        _ => Ok(()),
    }
}
