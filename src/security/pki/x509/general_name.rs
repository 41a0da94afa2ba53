//! The names in subjectAltName and in name constraints.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use super::name::Name;
use crate::pki::der::{self, Value};

#[derive(Clone, Debug)]
pub(crate) enum GeneralName<'a> {
    /// Another type of name, such as the user principal name of Windows, by the identifier of its
    /// type.
    Other(String),
    Mail(&'a str),
    Host(&'a str),
    Directory(Name<'a>),
    Uri(&'a str),
    /// An IP address. In a constraint, a mask follows the address.
    Address(Vec<u8>),
    Registered(String),
}

impl<'a> GeneralName<'a> {
    /// Reads a name. It rejects the addresses of X.400 and EDI, which kraftd does not understand.
    pub(super) fn read(value: Value<'a>) -> Option<Self> {
        let text = || str::from_utf8(value.content).ok();
        Some(match value.tag {
            0xa0 => {
                let [id, content] = value.fields(0xa0)?;
                content.fields::<1>(0xa0)?;
                Self::Other(id.oid().filter(|id| !is_standard_extension(id))?)
            }
            0x81 => Self::Mail(text()?),
            0x82 => Self::Host(text()?),
            0xa4 => Self::Directory(Name::read(Value::parse(value.content)?)?),
            0x86 => Self::Uri(text()?),
            0x87 => Self::Address(value.content.to_vec()),
            0x88 => Self::Registered(der::oid_text(value.content)?),
            _ => return None,
        })
    }

    /// Whether Java reads this name in subjectAltName. If not, it ignores all names there.
    pub(crate) fn is_valid_name(&self) -> bool {
        match self {
            Self::Mail(text) => is_mail(text),
            Self::Uri(text) => is_uri(text),
            Self::Address(bytes) => matches!(bytes.len(), 4 | 16),
            _ => true,
        }
    }

    /// Whether Java can parse this name as an entry of nameConstraints.
    pub(crate) fn is_valid_constraint(&self) -> bool {
        match self {
            Self::Mail(text) => is_mail(text),
            Self::Uri(text) => is_host_name(text.strip_prefix('.').unwrap_or(text)),
            Self::Address(bytes) => matches!(bytes.len(), 8 | 32),
            _ => true,
        }
    }

    pub(crate) fn of_address(address: IpAddr) -> Self {
        Self::Address(match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        })
    }
}

/// Formats the name as people write it.
impl fmt::Display for GeneralName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mail(text) | Self::Host(text) | Self::Uri(text) => f.write_str(text),
            Self::Other(id) => write!(f, "of the type {id}"),
            Self::Registered(id) => f.write_str(id),
            Self::Directory(name) => name.fmt(f),
            Self::Address(bytes) => {
                let short = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
                match short.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)) {
                    Ok(address) => address.fmt(f),
                    Err(_) => write!(f, "{bytes:?}"),
                }
            }
        }
    }
}

/// Whether Java may have a parser for an extension or a name with this identifier.
pub(super) fn is_standard_extension(id: &str) -> bool {
    let arcs = [
        "2.5.29.",
        "1.3.6.1.5.5.7.1.",
        "1.3.6.1.5.5.7.48.",
        "2.16.840.1.113730.1.",
    ];
    arcs.iter().any(|arc| id.starts_with(arc))
}

/// Whether `text` is a host name by Java's rule: labels of letters, digits and hyphens, which do
/// not begin with a hyphen.
pub(crate) fn is_host_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    text.split('.').all(|label| {
        label.starts_with(|first: char| first.is_ascii_alphanumeric())
            && label.bytes().all(is_allowed)
    })
}

fn is_mail(text: &str) -> bool {
    let domain = text.split_once('@').map_or(text, |(_, domain)| domain);
    !matches!(domain, "" | ".")
}

/// Whether `text` is an absolute URI (RFC 2396) whose host has no dot at its end.
fn is_uri(text: &str) -> bool {
    let consists_of = |text: &str, signs: &str| {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || signs.contains(letter);
        let is_escape = |hex: &str| hex.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        text.chars().all(is_allowed) && text.split('%').skip(1).all(is_escape)
    };
    let is_part = |text: &str| consists_of(text, "-_.!~*'();/?:@&=+$,%");

    let (text, fragment) = text.split_once('#').unwrap_or((text, ""));
    let (scheme, mut rest) = text.split_once(':').unwrap_or_default();
    let mut is_valid = !matches!(rest, "" | "//");
    if let Some(after) = rest.strip_prefix("//") {
        let (authority, path) = after.split_at(after.find(['/', '?']).unwrap_or(after.len()));
        let literal = authority
            .strip_prefix('[')
            .and_then(|inner| inner.split_once(']'));
        is_valid &= match literal {
            Some((address, port)) => {
                let is_port = |port: &str| !port.starts_with('+') && port.parse::<u16>().is_ok();
                address.parse::<Ipv6Addr>().is_ok()
                    && (port.is_empty() || port.strip_prefix(':').is_some_and(is_port))
            }
            None => is_part(authority) && !authority.split(':').any(|part| part.ends_with('.')),
        };
        rest = path;
    }

    is_valid
        && scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && consists_of(scheme, "+-.")
        && is_part(rest)
        && is_part(fragment)
}
