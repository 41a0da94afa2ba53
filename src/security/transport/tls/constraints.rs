//! Name constraints (RFC 5280, section 4.2.1.10): the names that a CA may sign.

use std::collections::HashSet;
use std::mem::discriminant;
use std::net::IpAddr;

use kraftd_core::types::quote;

use super::host;
use super::words::{Rejection, RejectionCause};
use crate::pki::{Certificate, GeneralName, is_host_name};

/// Limits the work for one certificate: the number of its names times that of the constraints.
const COMPARISONS_MAX: usize = 250_000;

/// Checks the names in the certificates `below` a CA against its name constraints. Java ignores the
/// constraints of an anchor, although its owner relies on them; kraftd applies them. `host` is the
/// host for which the peer's certificate must be valid.
pub(super) fn check(
    authority: &Certificate<'_>,
    below: &[&Certificate<'_>],
    is_anchor: bool,
    host: Option<&str>,
) -> Result<(), Rejection> {
    let Some([permitted, excluded]) = &authority.extensions.constraints else {
        return Ok(());
    };

    let bases = || permitted.iter().chain(excluded);
    let is_ignored_by_java = is_anchor || !bases().all(GeneralName::is_valid_constraint);
    if !is_ignored_by_java && bases().any(is_empty) {
        let rejection = Rejection::from("has a name constraint that is empty".to_owned());
        return Err(rejection.at(below.len(), authority));
    }

    for (at, certificate) in below.iter().enumerate() {
        if at > 0 && !is_ignored_by_java && has_disjoint_constraints(permitted, certificate) {
            let why = "permits only names of a type that a CA above it does not (name constraints)";
            return Err(Rejection::from(why.to_owned()).at(at, certificate));
        }
        if at > 0 && certificate.is_self_issued() {
            continue;
        }

        let mut names = constrained_names(certificate);
        if !is_anchor {
            names.extend(name_from_cn(certificate));
        }
        if let (0, Some(host)) = (at, host) {
            names.extend(host::matching_names(certificate, host));
        }

        if names.len() * (permitted.len() + excluded.len()) > COMPARISONS_MAX {
            let why = "has too many names for the name constraints of its CA";
            return Err(Rejection::from(why.to_owned()).at(at, certificate));
        }
        if let Some(name) = names
            .iter()
            .find(|name| !is_name_allowed(name, permitted, excluded))
        {
            let name = quote(&name.to_string());
            let authority = quote(&authority.subject.to_string());
            let rejection = Rejection {
                cause: RejectionCause::Other,
                is_stricter: is_ignored_by_java || name.contains(['*', '_']),
                why: format!(
                    "has the name {name}, which the CA \"{authority}\" must not sign (name \
                     constraints)"
                ),
            };
            return Err(rejection.at(at, certificate));
        }
    }
    Ok(())
}

/// Whether a lower CA and the `permitted` names above it leave no name of some type. Java then
/// rejects the path, even for a peer without a name of that type.
fn has_disjoint_constraints(permitted: &[GeneralName<'_>], lower: &Certificate<'_>) -> bool {
    let Some([own, excluded]) = &lower.extensions.constraints else {
        return false;
    };
    let is_valid = GeneralName::is_valid_constraint;
    if !own.iter().chain(excluded).all(is_valid) {
        return false;
    }
    if own.len() * permitted.len() > COMPARISONS_MAX {
        return true;
    }

    let mut shared = HashSet::new();
    let mut overlapping = HashSet::new();
    for upper in permitted {
        let kind = discriminant(upper);
        for base in own.iter().filter(|base| discriminant(*base) == kind) {
            shared.insert(kind);
            if includes(upper, base) || includes(base, upper) {
                overlapping.insert(kind);
            }
        }
    }
    shared != overlapping
}

/// Whether the constraint `wide` includes the constraint `narrow`.
fn includes(wide: &GeneralName<'_>, narrow: &GeneralName<'_>) -> bool {
    use GeneralName as N;
    match (wide, narrow) {
        (N::Uri(wide), N::Uri(narrow)) => covers_host(wide, narrow),
        (_, N::Address(network)) => {
            let first = N::Address(network[..network.len() / 2].to_vec());
            contains(wide, &first) == Some(true)
        }
        _ => contains(wide, narrow) == Some(true),
    }
}

fn is_empty(base: &GeneralName<'_>) -> bool {
    use GeneralName as N;
    matches!(base, N::Host("") | N::Mail("") | N::Uri(""))
}

/// The names in subjectAltName; none if one of them is invalid, because Java then ignores all.
fn valid_alt_names<'a>(certificate: &'a Certificate<'_>) -> &'a [GeneralName<'a>] {
    let names = &certificate.extensions.names;
    if names.iter().all(GeneralName::is_valid_name) {
        names
    } else {
        &[]
    }
}

/// The names to which constraints apply: the subject, the names in subjectAltName and, without a
/// valid subjectAltName, the mail addresses in the subject.
fn constrained_names<'a>(certificate: &'a Certificate<'_>) -> Vec<GeneralName<'a>> {
    let subject = &certificate.subject;
    let mut names = certificate.extensions.names.clone();
    if valid_alt_names(certificate).is_empty() {
        names.extend(subject.mail_addresses().map(GeneralName::Mail));
    }
    if !subject.is_empty() {
        names.push(GeneralName::Directory(subject.clone()));
    }
    names
}

/// The name for which the CN stands. As in Java, the CN is a host or an address if it looks like
/// one and subjectAltName has no name of that type.
fn name_from_cn<'a>(certificate: &'a Certificate<'_>) -> Option<GeneralName<'a>> {
    let common = certificate.subject.common_name()?;
    let name = match parse_java_address(common) {
        Some(address) => GeneralName::of_address(address),
        None if is_host_name(&common.replace('*', "a")) => GeneralName::Host(common),
        None => return None,
    };
    let mut others = valid_alt_names(certificate).iter();
    let is_implied = others.all(|other| discriminant(other) != discriminant(&name));
    is_implied.then_some(name)
}

/// Parses an IP address. For Java, fewer than four decimal numbers are an address too: the last
/// number fills the remaining bytes.
fn parse_java_address(text: &str) -> Option<IpAddr> {
    let short = || {
        let number = |part: &str| {
            if part.starts_with('+') {
                return None;
            }
            part.parse::<u32>().ok()
        };
        let mut numbers = text.split('.').map(number).collect::<Option<Vec<_>>>()?;
        let mut bytes = numbers.pop()?.to_be_bytes();
        let is_address = numbers.len() < 4 && text.len() < 16;
        for (byte, number) in bytes.iter_mut().zip(numbers) {
            // The last number must not reach into the bytes of the numbers before it.
            if *byte != 0 {
                return None;
            }
            *byte = u8::try_from(number).ok()?;
        }
        is_address.then(|| bytes.into())
    };
    text.parse().ok().or_else(short)
}

/// Whether the constraints of one CA allow `name`. Only constraints of the name's type apply. A
/// name that cannot be compared with one of them is not permitted by it, but is excluded by it.
fn is_name_allowed(
    name: &GeneralName<'_>,
    permitted: &[GeneralName<'_>],
    excluded: &[GeneralName<'_>],
) -> bool {
    let applies = |base: &&GeneralName<'_>| discriminant(*base) == discriminant(name);
    let mut permitted = permitted.iter().filter(applies).peekable();
    let is_permitted =
        permitted.peek().is_none() || permitted.any(|base| contains(base, name) == Some(true));

    let is_excluded = excluded.iter().filter(applies).any(|base| {
        let is_covered = match (name, base) {
            (GeneralName::Host(name), GeneralName::Host(base)) => host::overlaps_domain(name, base),
            // Java also compares other forms of a letter, such as those of full width.
            (GeneralName::Directory(name), GeneralName::Directory(base)) => {
                let mut parts = name.canonical.iter().zip(&base.canonical);
                name.canonical.len() >= base.canonical.len()
                    && parts.all(|(a, b)| a == b || !a.is_ascii() || !b.is_ascii())
            }
            _ => false,
        };
        is_covered || contains(base, name) != Some(false)
    });
    is_permitted && !is_excluded
}

/// Whether `name` lies within the constraint `base`; `None` if they cannot be compared.
fn contains(base: &GeneralName<'_>, name: &GeneralName<'_>) -> Option<bool> {
    use GeneralName as N;
    Some(match (base, name) {
        _ if is_empty(base) => true,
        _ if is_empty(name) || !name.is_valid_name() => return None,
        (N::Host(base), N::Host(name)) => {
            covers_host(base, name) || covers_host(&format!(".{base}"), name)
        }
        (N::Mail(base), N::Mail(name)) if base.contains('@') => base.eq_ignore_ascii_case(name),
        (N::Mail(base), N::Mail(name)) => covers_host(base, name.rsplit('@').next()?),
        (N::Uri(base), N::Uri(name)) => {
            let authority = name.split_once("://")?.1.split(['/', '?', '#']).next()?;
            let (_user, host) = authority.split_once('@').unwrap_or(("", authority));
            let (host, port) = host.split_once(':').unwrap_or((host, "0"));

            // Java finds no host if a label ends with a hyphen, or the last begins with a digit.
            let last = host.rsplit('.').next()?;
            let is_plain = is_host_name(host)
                && !host.split('.').any(|label| label.ends_with('-'))
                && last.starts_with(|first: char| first.is_ascii_alphabetic())
                && !port.starts_with('+')
                && port.parse::<u16>().is_ok();
            is_plain.then(|| covers_host(base, host))?
        }
        (N::Address(base), N::Address(address)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            let is_inside =
                base.len() == 2 * address.len() && bytes.all(|((a, b), mask)| (a ^ b) & mask == 0);

            // For Java, a network with bits outside of its mask contains nothing.
            let mut network_bytes = network.iter().zip(mask);
            let is_exact = network_bytes.all(|(byte, mask)| byte & !mask == 0);
            (is_exact || !is_inside).then_some(is_inside)?
        }
        (N::Directory(base), N::Directory(name)) => name.canonical.starts_with(&base.canonical),
        _ => return None,
    })
}

/// Whether `base` covers `host`. `base` is one host or, with a leading dot, all hosts below a
/// domain.
fn covers_host(base: &str, host: &str) -> bool {
    let base = base.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    host == base || (base.starts_with('.') && host.ends_with(&base))
}
