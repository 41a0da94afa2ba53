//! Checks whether a certificate is for a host, by Java's rules: with the DNS names in
//! subjectAltName or, without any, with the CN of the subject.

use std::fmt;

use kraftd_core::types::{Host, quote};

use crate::pki::{Certificate, GeneralName};

/// The hosts and addresses that a certificate is for.
pub(super) fn host_names<'a>(certificate: &'a Certificate<'_>) -> Vec<GeneralName<'a>> {
    let alternative = &certificate.extensions.names;
    let is_pattern = |letter: char| letter.is_ascii_alphanumeric() || "-._*".contains(letter);
    let common = certificate.subject.common_name();
    let common = common.filter(|name| !name.is_empty() && name.chars().all(is_pattern));

    // If subjectAltName has an invalid name, Java ignores the extension and uses the CN. kraftd
    // then accepts one of its DNS names only if it equals the CN.
    let is_valid = alternative.iter().all(GeneralName::is_valid_name);
    let usable = alternative.iter().filter(|name| match name {
        GeneralName::Host(host) => is_valid || common == Some(host),
        GeneralName::Address(_) => is_valid,
        _ => false,
    });

    let mut names = Vec::new();
    let is_host = |name: &GeneralName<'_>| matches!(name, GeneralName::Host(_));
    if !alternative.iter().any(is_host) {
        names.extend(common.map(GeneralName::Host));
    }
    names.extend(usable.cloned());
    names
}

/// The names that match a host. Name constraints apply to the same list.
pub(super) fn matching_names<'a>(
    certificate: &'a Certificate<'_>,
    host: &str,
) -> Vec<GeneralName<'a>> {
    let host = host.strip_suffix('.').unwrap_or(host);
    let address = Host::new(host).address().map(GeneralName::of_address);
    let mut names = host_names(certificate);
    names.retain(|name| match (name, &address) {
        (GeneralName::Address(own), Some(GeneralName::Address(wanted))) => own == wanted,
        (GeneralName::Host(pattern), None) => matches(pattern, host),
        _ => false,
    });
    names
}

/// A certificate is not for a host. The message follows "the certificate".
#[derive(Debug, thiserror::Error)]
pub(super) struct HostMismatch {
    host: String,
    /// The certificate's addresses if `host` is an address, and otherwise its host names.
    names: Vec<String>,
    /// The first invalid name in subjectAltName, if any. Java then ignores the whole extension.
    invalid_name: Option<String>,
}

impl fmt::Display for HostMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "is not for the host \"{}\" ", quote(&self.host))?;
        match &self.invalid_name {
            Some(name) => write!(f, "(subjectAltName has the invalid name {})", quote(name)),
            None if self.names.is_empty() => f.write_str("(it has no names of this type)"),
            None => write!(f, "(names: {})", quote(&self.names.join(", "))),
        }
    }
}

pub(super) fn check(certificate: &Certificate<'_>, host: &str) -> Result<(), HostMismatch> {
    if !matching_names(certificate, host).is_empty() {
        return Ok(());
    }

    let is_address = Host::new(host).address().is_some();
    let mut names = host_names(certificate);
    names.retain(|name| matches!(name, GeneralName::Address(_)) == is_address);

    let mut alternative = certificate.extensions.names.iter();
    let invalid_name = alternative.find(|name| !name.is_valid_name());
    Err(HostMismatch {
        host: host.to_owned(),
        names: names.iter().map(ToString::to_string).collect(),
        invalid_name: invalid_name.map(ToString::to_string),
    })
}

/// Whether `pattern` matches `domain` or a host below it; with a leading dot, only one below it.
pub(super) fn overlaps_domain(pattern: &str, domain: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let domain = domain.to_ascii_lowercase();
    let mut patterns = pattern.rsplit('.');
    domain.rsplit('.').all(|label| {
        let pattern = patterns.next();
        pattern.is_some_and(|pattern| label.is_empty() || matches_label(pattern, label))
    })
}

/// Whether `host` matches `pattern`, in which a `*` stands for any characters of one label. Java
/// does not allow a `*` in the last label.
fn matches(pattern: &str, host: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    let last_label = pattern.rsplit('.').next().unwrap_or_default();
    if last_label.contains('*') {
        return false;
    }

    let labels = pattern.split('.').count();
    let mut pairs = pattern.split('.').zip(host.split('.'));
    labels == host.split('.').count() && pairs.all(|(pattern, label)| matches_label(pattern, label))
}

fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((begin, mut rest)) = pattern.split_once('*') else {
        return pattern == label;
    };
    let Some(mut label) = label.strip_prefix(begin) else {
        return false;
    };
    while let Some((middle, after)) = rest.split_once('*') {
        let Some((_, behind)) = label.split_once(middle) else {
            return false;
        };
        (label, rest) = (behind, after);
    }
    label.ends_with(rest)
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn wildcards_match_like_java() {
        for pattern in [
            "node1.kafka.test",
            "NODE1.kafka.test",
            "*.kafka.test",
            "n*.kafka.test",
            "*1.kafka.test",
            "n*d*1.kafka.test",
            "n**1.kafka.test",
            "node1*.kafka.test",
            "*.*.test",
        ] {
            assert!(matches(pattern, "Node1.kafka.test"), "{pattern}");
        }
        for pattern in [
            "",
            "*",
            "*.test",
            "*.*.*",
            "kafka.test",
            "*.node1.kafka.test",
            "node1.kafka.*",
            "node1.kafka.t*",
            "node1..kafka.test",
            "no*ode1.kafka.test",
            "*.kafka.test.",
            // The Kelvin sign, whose lower case is k, escapes name constraints.
            "node1.\u{212a}afka.test",
        ] {
            assert!(!matches(pattern, "node1.kafka.test"), "{pattern}");
        }
    }
}
