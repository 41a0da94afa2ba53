//! Name constraints (RFC 5280, section 4.2.1.10): the names that a CA may sign.

use std::mem::discriminant;
use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;

use super::words::Rejection;
use super::{der, host, names};
use crate::types::quote;

/// Limits the work for one certificate: the number of its names times that of the constraints.
const COMPARISONS_MAX: usize = 250_000;

/// Checks the path `below` a CA. Java ignores the constraints of an anchor, although its owner
/// relies on them; kraftd applies them, but not to the CN.
pub(super) fn check(
    authority: &X509Certificate<'_>,
    below: &[&X509Certificate<'_>],
    is_anchor: bool,
) -> Result<(), Rejection> {
    let mut extensions = authority.extensions().iter();
    let Some(extension) = extensions.find(|it| it.oid == OID_X509_EXT_NAME_CONSTRAINTS) else {
        return Ok(());
    };
    let is_binding = extension.critical && !is_anchor;
    let subtrees = subtrees(extension.value);
    let subtrees = subtrees.filter(|it| !is_binding || !it.iter().flatten().any(is_empty));
    let Some([permitted, excluded]) = subtrees else {
        let rejection = Rejection {
            why: "has name constraints that are malformed, empty or have a distance".to_owned(),
            is_stricter: !is_binding,
        };
        return Err(rejection.at(below.len(), authority));
    };
    for (at, certificate) in below.iter().enumerate() {
        if at > 0 && names::is_self_issued(certificate) {
            continue;
        }
        let common = host::common_name(certificate).filter(|_| !is_anchor);
        let address = common.as_ref().and_then(|it| it.parse().ok()).map(octets);
        let names = all_names(certificate, common.as_deref(), address.as_deref());
        if names.len() * (permitted.len() + excluded.len()) > COMPARISONS_MAX {
            let why = "has too many names for the name constraints of its CA";
            return Err(Rejection::from(why.to_owned()).at(at, certificate));
        }
        if let Some(name) = names.iter().find(|it| !fits(it, &permitted, &excluded)) {
            let name = quote(&host::written(name));
            let authority = quote(&names::rfc2253(authority.subject()));
            let rejection = Rejection {
                is_stricter: is_anchor || name.contains('*'),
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

/// The permitted and the excluded names. The parser of certificates skips what it cannot read.
fn subtrees(value: &[u8]) -> Option<[Vec<GeneralName<'_>>; 2]> {
    let mut both = [Vec::new(), Vec::new()];
    for list in der::fields(value)? {
        for subtree in der::items(list.data)? {
            let [base] = <[_; 1]>::try_from(der::items(subtree.data)?).ok()?;
            let base = GeneralName::try_from(base).ok();
            let base = base.filter(|it| !matches!(it, GeneralName::Invalid(..)))?;
            both.get_mut(list.tag().0 as usize)?.push(base);
        }
    }
    Some(both)
}

fn is_empty(base: &GeneralName<'_>) -> bool {
    use GeneralName as N;
    matches!(base, N::DNSName("") | N::RFC822Name("") | N::URI(""))
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// As in Java, the CN is a host or an `address` if it looks like one and there is no other.
fn all_names<'a>(
    certificate: &'a X509Certificate<'_>,
    common: Option<&'a str>,
    address: Option<&'a [u8]>,
) -> Vec<GeneralName<'a>> {
    let subject = certificate.subject();
    let mut names: Vec<_> = match certificate.subject_alternative_name() {
        Ok(Some(names)) => names.value.general_names.clone(),
        _ => {
            let addresses = subject.iter_email().filter_map(|it| it.as_str().ok());
            addresses.map(GeneralName::RFC822Name).collect()
        }
    };
    let host = common.filter(|it| host::is_name(&it.replace('*', "a")));
    let implied = address.map(GeneralName::IPAddress);
    let implied = implied.or_else(|| host.map(GeneralName::DNSName));
    let is_new = |new: &_| names.iter().all(|it| discriminant(it) != discriminant(new));
    let implied = implied.filter(is_new);
    names.extend(implied);
    if subject.iter().next().is_some() {
        names.push(GeneralName::DirectoryName(subject.clone()));
    }
    names
}

fn fits(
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
            (GeneralName::DNSName(name), GeneralName::DNSName(base)) => host::matches(name, base),
            // Java also compares other forms of a letter, such as those of full width.
            (GeneralName::DirectoryName(name), _) => !names::rfc2253(name).is_ascii(),
            _ => false,
        };
        is_covered || contains(base, name) != Some(false)
    });
    is_permitted && !is_excluded && !matches!(name, GeneralName::Invalid(..))
}

/// `None` for names that cannot be compared.
fn contains(base: &GeneralName<'_>, name: &GeneralName<'_>) -> Option<bool> {
    use GeneralName as N;
    Some(match (base, name) {
        _ if is_empty(base) => true,
        (N::DNSName(base), N::DNSName(name)) => {
            has_host(base, name) || has_host(&format!(".{base}"), name)
        }
        (N::RFC822Name(base), N::RFC822Name(name)) if base.contains('@') => {
            base.eq_ignore_ascii_case(name)
        }
        (N::RFC822Name(base), N::RFC822Name(name)) => has_host(base, name.rsplit('@').next()?),
        (N::URI(base), N::URI(name)) => {
            let authority = name.split_once("://")?.1.split(['/', '?', '#']).next()?;
            has_host(base, authority.rsplit('@').next()?.split(':').next()?)
        }
        (N::IPAddress(base), N::IPAddress(address)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            base.len() == 2 * address.len() && bytes.all(|((a, b), mask)| (a ^ b) & mask == 0)
        }
        (N::DirectoryName(base), N::DirectoryName(name)) => {
            names::canonical(name).starts_with(&names::canonical(base))
        }
        _ => return None,
    })
}

/// `base` is one host or, with a leading dot, all hosts below a domain.
fn has_host(base: &str, host: &str) -> bool {
    let (base, host) = (base.to_ascii_lowercase(), host.to_ascii_lowercase());
    host == base || (base.starts_with('.') && host.ends_with(&base))
}
