//! CIDR blocks as the hosts of ACLs (KIP-1276), such as `10.0.0.0/8` or `2001:db8::/32`.

use core::net::{IpAddr, Ipv4Addr};

use crate::types::Host;

/// A CIDR block of IP addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CidrBlock {
    /// An IPv4 network address and its mask.
    V4(u32, u32),
    /// An IPv6 network address and its mask.
    V6(u128, u128),
}

/// Why a host pattern is not a CIDR block. The messages are those of the Java controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CidrError<'a> {
    #[error("Could not parse [{0}]")]
    Malformed(&'a str),
    #[error("Value [{number}] not in range [0,{most}]")]
    OutOfRange { number: u32, most: u32 },
    #[error("Could not parse [{0}] - missing prefix length")]
    MissingPrefixLength(&'a str),
    #[error("Could not parse [{0}] - invalid prefix length")]
    InvalidPrefixLength(&'a str),
    #[error("Could not parse [{0}] - prefix length must be between 0 and 128")]
    PrefixLengthOutOfRange(&'a str),
    #[error("Could not parse [{0}] - not an IPv6 address")]
    Ipv4Mapped(&'a str),
}

impl CidrBlock {
    /// Parses a host pattern with a slash.
    pub(crate) fn parse(text: &str) -> Result<Self, CidrError<'_>> {
        if text.contains(':') {
            Self::parse_v6(text)
        } else {
            Self::parse_v4(text)
        }
    }

    fn parse_v4(text: &str) -> Result<Self, CidrError<'_>> {
        let malformed_error = CidrError::Malformed(text);
        let (address, prefix_length) = text.split_once('/').ok_or(malformed_error)?;
        let octets: Option<Vec<u32>> = address
            .split('.')
            .map(|part| parse_digits(part, 3))
            .collect();
        let octets: [u32; 4] = octets
            .ok_or(malformed_error)?
            .try_into()
            .or(Err(malformed_error))?;
        let prefix_length = parse_digits(prefix_length, 2).ok_or(malformed_error)?;

        let mut network = 0;
        for octet in octets {
            network = network << 8 | check_at_most(octet, 255)?;
        }
        let mask = u32::MAX
            .checked_shl(32 - check_at_most(prefix_length, 32)?)
            .unwrap_or(0);
        Ok(Self::V4(network & mask, mask))
    }

    fn parse_v6(text: &str) -> Result<Self, CidrError<'_>> {
        let (address, prefix_length) = text
            .split_once('/')
            .ok_or(CidrError::MissingPrefixLength(text))?;
        let prefix_length: i32 = prefix_length
            .parse()
            .map_err(|_| CidrError::InvalidPrefixLength(text))?;
        let Ok(prefix_length @ 0..=128) = u32::try_from(prefix_length) else {
            return Err(CidrError::PrefixLengthOutOfRange(text));
        };

        // Java accepts the name of a zone only if its machine has that interface.
        let host = Host::new(address);
        let is_zone_valid = host.zone().is_none_or(|it| parse_digits(it, 9).is_some());
        let network = match host.address().filter(|_| is_zone_valid) {
            Some(IpAddr::V6(network)) => network,
            Some(IpAddr::V4(_)) => return Err(CidrError::Ipv4Mapped(address)),
            None => return Err(CidrError::Malformed(address)),
        };
        let mask = u128::MAX.checked_shl(128 - prefix_length).unwrap_or(0);
        Ok(Self::V6(network.to_bits() & mask, mask))
    }

    /// Whether the address is in the block. The address 0.0.0.0 is in no block.
    pub(crate) fn contains(self, address: IpAddr) -> bool {
        match (self, address) {
            (Self::V4(network, mask), IpAddr::V4(address)) => {
                address != Ipv4Addr::UNSPECIFIED && address.to_bits() & mask == network
            }
            (Self::V6(network, mask), IpAddr::V6(address)) => address.to_bits() & mask == network,
            (Self::V4(..), IpAddr::V6(_)) | (Self::V6(..), IpAddr::V4(_)) => false,
        }
    }
}

/// Parses a number of 1 to `max_digits` decimal digits.
fn parse_digits(text: &str, max_digits: usize) -> Option<u32> {
    let is_valid =
        (1..=max_digits).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    is_valid.then(|| text.parse().ok())?
}

fn check_at_most(number: u32, most: u32) -> Result<u32, CidrError<'static>> {
    if number > most {
        return Err(CidrError::OutOfRange { number, most });
    }
    Ok(number)
}
