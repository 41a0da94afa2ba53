//! Checks whether a certificate is for a host, by Java's rules: with the DNS names in
//! subjectAltName or, without any, with the CN of the subject.

use std::net::IpAddr;

use x509_parser::asn1_rs::Tag;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::names::{rfc2253, utf16};
use crate::types::quote;

/// The names to compare with the host.
fn names(certificate: &X509Certificate<'_>, is_address: bool) -> Vec<String> {
    let alternative = certificate.subject_alternative_name().ok().flatten();
    let alternative = alternative.map(|it| it.value.general_names.as_slice());
    let mut found = Vec::new();
    for name in alternative.unwrap_or_default() {
        match name {
            GeneralName::DNSName(name) if !is_address => found.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) if is_address => found.extend(address(bytes)),
            _ => {}
        }
    }
    if found.is_empty() && !is_address {
        found.extend(common_name(certificate));
    }
    found
}

/// The last CN, which is the most specific one.
pub(super) fn common_name(certificate: &X509Certificate<'_>) -> Option<String> {
    let value = certificate
        .subject()
        .iter_common_name()
        .last()?
        .attr_value();
    Some(match value.tag() {
        Tag::BmpString => utf16(value.data),
        _ => String::from_utf8_lossy(value.data).into_owned(),
    })
}

/// Whether a text has only the characters of a host name. Java allows no underscore.
pub(super) fn is_name(text: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '.';
    !text.is_empty() && text.chars().all(is_allowed)
}

/// All names in the certificate that a client can compare with a host.
pub(super) fn all_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let mut all = names(certificate, false);
    all.extend(names(certificate, true));
    all
}

/// A name in subjectAltName as people write it.
pub(super) fn written(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(name) => (*name).to_owned(),
        GeneralName::IPAddress(bytes) => address(bytes).unwrap_or_else(|| name.to_string()),
        GeneralName::DirectoryName(name) => rfc2253(name),
        other => other.to_string(),
    }
}

fn address(bytes: &[u8]) -> Option<String> {
    let address = match bytes.len() {
        4 => IpAddr::from(<[u8; 4]>::try_from(bytes).ok()?),
        _ => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(address.to_string())
}

/// # Errors
/// Why the certificate is not for the host, as the end of a sentence about it.
pub(super) fn check(certificate: &X509Certificate<'_>, host: &str) -> Result<(), String> {
    let host = host.strip_suffix('.').unwrap_or(host);
    let address = host.parse::<IpAddr>().ok();
    let names = names(certificate, address.is_some());
    let fits = names.iter().any(|name| match address {
        Some(address) => *name == address.to_string(),
        None => matches(name, host),
    });
    let detail = match () {
        () if fits => return Ok(()),
        () if names.is_empty() => "names: none of this kind".to_owned(),
        () => format!("names: {}", quote(&names.join(", "))),
    };
    Err(format!(
        "is not for the host \"{}\" ({detail})",
        quote(host)
    ))
}

/// A `*` stands for any characters of one label. Java does not allow it in the last label.
pub(super) fn matches(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.to_ascii_lowercase(), host.to_ascii_lowercase());
    if pattern
        .rsplit('.')
        .next()
        .is_some_and(|last| last.contains('*'))
    {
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
