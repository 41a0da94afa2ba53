//! Hosts and addresses as values: the one place that parses, compares and prints them.
//!
//! Records and configs keep a host as it was written. One IP address has many spellings, so two
//! hosts are never compared as texts.

use core::net::IpAddr;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

use super::one_line::quote;

/// What the text of a host means: an IP address, a name, or nothing.
///
/// Hosts are equal if they are the same address, or the same name in any letter case. Hosts that
/// are not equal may still be one machine: see [`HostPort::differs_from`].
#[derive(Clone, Copy, Debug)]
pub struct Host<'a> {
    /// The text without brackets.
    text: &'a str,
    address: Option<IpAddr>,
}

impl<'a> Host<'a> {
    /// Reads a host. An IPv6 address may have brackets.
    #[must_use]
    pub fn new(text: &'a str) -> Self {
        let text = text
            .strip_circumfix('[', ']')
            .filter(|inside| inside.contains(':'))
            .unwrap_or(text);
        let address = parse_ip_address(text);
        Self { text, address }
    }

    /// The IP address, unless the host is a name.
    #[must_use]
    pub const fn address(self) -> Option<IpAddr> {
        self.address
    }

    /// The zone of an IPv6 address, such as `eth0` in `fe80::1%eth0`.
    #[must_use]
    pub fn zone(self) -> Option<&'a str> {
        let (_, zone) = self.text.split_once('%')?;
        self.address.and(Some(zone))
    }

    /// Whether the host leads each machine to itself.
    #[must_use]
    pub fn is_loopback(self) -> bool {
        self.text.eq_ignore_ascii_case("localhost")
            || self.address.is_some_and(|address| address.is_loopback())
    }

    /// Whether a listener with this host has all addresses of its machine.
    #[must_use]
    pub fn is_wildcard(self) -> bool {
        self.text.is_empty() || self.address.is_some_and(|address| address.is_unspecified())
    }

    /// The host without brackets, and an address in its shortest form. The system's resolver must
    /// get this text: it reads `010.0.0.1` as octal, while a JVM reads it as decimal.
    #[must_use]
    pub fn bare(self) -> Cow<'a, str> {
        match (self.address, self.zone()) {
            (Some(address), Some(zone)) => format!("{address}%{zone}").into(),
            (Some(address), None) => address.to_string().into(),
            (None, _) => self.text.into(),
        }
    }

    /// The name in lower case, byte by byte. Empty for an address.
    fn lowercase_name(self) -> impl Iterator<Item = u8> {
        let name = if self.address.is_some() {
            ""
        } else {
            self.text
        };
        name.bytes().map(|byte| byte.to_ascii_lowercase())
    }
}

impl Ord for Host<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_name = || self.lowercase_name().cmp(other.lowercase_name());
        self.address.cmp(&other.address).then_with(by_name)
    }
}

/// Formats the host as it stands before a port or in a URL: an IPv6 address has brackets.
impl fmt::Display for Host<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.bare() {
            bare if bare.contains(':') => write!(f, "[{bare}]"),
            bare => f.write_str(&bare),
        }
    }
}

/// A host and a port. It is compared and printed as a [`Host`] is.
#[derive(Clone, Debug, Default)]
pub struct HostPort {
    /// A name or an address as it was written; IPv6 without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl HostPort {
    /// The address with this host, which may have brackets.
    #[must_use]
    pub fn new(host: &str, port: u16) -> Self {
        let host = Host::new(host).text.to_owned();
        Self { host, port }
    }

    /// The reverse of `to_string`. Addresses that people have typed go through `config`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        Some(Self::new(host, port.parse().ok()?))
    }

    /// What the host means.
    #[must_use]
    pub fn host(&self) -> Host<'_> {
        Host::new(&self.host)
    }

    /// Formats an address that another process has named. A long host is cut, and the port stays.
    #[must_use]
    pub fn quoted(&self) -> String {
        format!("{}:{}", quote(&self.host().to_string()), self.port)
    }

    /// Whether the two are known to differ without a lookup. A name may be an alias of any host.
    #[must_use]
    pub fn differs_from(&self, other: &Self) -> bool {
        let addresses = self.host().address().zip(other.host().address());
        self.port != other.port || addresses.is_some_and(|(own, others)| own != others)
    }
}

impl Ord for HostPort {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.host(), self.port).cmp(&(other.host(), other.port))
    }
}

/// Formats the address as `host:port`.
impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host(), self.port)
    }
}

/// Implements the other comparisons by `Ord`.
macro_rules! compared_by_order {
    ($type:ty) => {
        impl PartialOrd for $type {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for $type {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }

        impl Eq for $type {}
    };
}

compared_by_order!(Host<'_>);
compared_by_order!(HostPort);

/// Parses an IP address without brackets as a JVM does: leading zeros mean nothing, a zone is
/// ignored, and an IPv4 address that is mapped into IPv6 is that IPv4 address.
#[must_use]
pub fn parse_ip_address(text: &str) -> Option<IpAddr> {
    let is_of_zone = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
    let text = match text.split_once('%') {
        None => text,
        Some((address, zone)) => {
            let is_zone = !zone.is_empty() && zone.chars().all(is_of_zone);
            (is_zone && address.contains(':')).then_some(address)?
        }
    };

    // Most hosts are names, and end here without an allocation.
    let is_of_address = |byte: u8| byte.is_ascii_hexdigit() || b".:".contains(&byte);
    if !text.bytes().all(is_of_address) {
        return None;
    }

    // A JVM limits the zeros only in an IPv4 address at the end of an IPv6 address.
    let (_, last_part) = text.rsplit_once(':').unwrap_or_default();
    if last_part.contains('.') && last_part.len() > "255.255.255.255".len() {
        return None;
    }

    let address = text.parse::<IpAddr>().or_else(|_| {
        let numbers = text.split_inclusive(['.', ':']);
        String::from_iter(numbers.map(without_leading_zeros)).parse()
    });
    Some(address.ok()?.to_canonical())
}

/// Removes the zeros before a number, which may be followed by a separator.
fn without_leading_zeros(mut number: &str) -> &str {
    while let Some(rest) = number.strip_prefix('0')
        && rest.starts_with(|letter: char| letter.is_ascii_hexdigit())
    {
        number = rest;
    }
    number
}

/// Formats an IP address as a JVM does, with all eight parts of an IPv6 address.
#[must_use]
pub fn java_ip_address(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|part| format!("{part:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_a_host_are_equal_and_printed_alike() {
        for (printed, spellings) in [
            (
                "[::1]:1",
                &["::1", "[::1]", "0:0:0:0:0:0:0:1", "::00001"][..],
            ),
            ("[2001:db8::a]:1", &["2001:DB8:0::A", "2001:0db8::000a"]),
            ("10.0.0.1:1", &["010.000.0.01", "::ffff:10.0.0.1"]),
            ("10.0.0.1:1", &["::FFFF:a00:1", "[::ffff:010.0.0.1]"]),
            ("[fe80::1%eth0]:1", &["fe80:0::1%eth0", "[fe80::1%eth0]"]),
            ("cafe.example:1", &["cafe.example"]),
            (":1", &[""]),
        ] {
            for host in spellings {
                let address = HostPort::new(host, 1);
                assert_eq!(address.to_string(), printed);
                assert_eq!(HostPort::parse(printed), Some(address));
            }
        }
        assert_eq!(Host::new("Broker.Example"), Host::new("broker.example"));
        assert_ne!(Host::new("::10.0.0.1"), Host::new("10.0.0.1"));
    }

    #[test]
    fn malformed_address_is_a_name() {
        for text in [
            "",
            "cafe",
            "1.2.3",
            "256.0.0.1",
            "1.2.3.4%eth0",
            "[1.2.3.4]",
            "[::1",
            "::1%",
            "::1%a b",
            "1::2::3",
            "10000::",
            "::ffff:0010.100.100.100",
        ] {
            assert_eq!(Host::new(text).address(), None, "{text}");
        }
    }

    #[test]
    fn only_ports_and_ip_addresses_prove_a_difference() {
        for (one, other, differs) in [
            ("a:1", "a:2", true),
            ("10.0.0.1:1", "10.0.0.2:1", true),
            ("[::1]:1", "[0::1]:1", false),
            ("a:1", "b:1", false),
            ("a:1", "10.0.0.1:1", false),
        ] {
            let [one, other] = [one, other].map(|text| HostPort::parse(text).unwrap());
            assert_eq!(one.differs_from(&other), differs, "{one} {other}");
        }
    }

    #[test]
    fn java_writes_all_parts_of_an_address() {
        let text = |address: &str| java_ip_address(address.parse().unwrap());
        assert_eq!(text("::1"), "0:0:0:0:0:0:0:1");
        assert_eq!(text("2001:db8::a:0"), "2001:db8:0:0:0:0:a:0");
        assert_eq!(text("::ffff:10.1.2.3"), "10.1.2.3");
    }
}
