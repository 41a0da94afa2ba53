//! Host names in client quotas, as far as their form decides without a lookup.

use std::collections::BTreeSet;

use kafka_protocol::messages::AlterClientQuotasRequest;
use kraftd_core::controller::configs::quota_names::IP;
use kraftd_core::types::Host;

/// What `InetAddress.getByName` does with a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Address,
    /// The name is rejected without a lookup.
    InvalidAddress,
    Name,
}

pub(crate) fn form(name: &str) -> Form {
    // The system's resolver accepts numbers in this form, Java does not.
    let is_hex = |c: char| c.is_ascii_hexdigit() || ".x".contains(c);
    let is_hex_number = name.starts_with("0x") && name.chars().all(is_hex);

    if Host::new(name).address().is_some() {
        Form::Address
    } else if name.starts_with('[') || name.contains(':') || is_hex_number {
        Form::InvalidAddress
    } else {
        Form::Name
    }
}

/// The names of `ip` entities that have this form. Empty names are rejected elsewhere.
pub(crate) fn names(request: &AlterClientQuotasRequest, wanted: Form) -> BTreeSet<String> {
    let parts = request.entries.iter().flat_map(|entry| &entry.entity);
    parts
        .filter(|part| part.entity_type.as_str() == IP)
        .filter_map(|part| part.entity_name.as_ref())
        .filter(|name| !name.is_empty() && form(name) == wanted)
        .map(ToString::to_string)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_recognized_without_a_resolver() {
        for (form_of, names) in [
            (
                Form::Address,
                &["127.0.0.1", "::1", "[::1]", "fe80::1%1", "::ffff:1.2.3.4"][..],
            ),
            (
                Form::InvalidAddress,
                &[
                    "[::1",
                    "1:2:3",
                    "[127.0.0.1]",
                    "[]",
                    "a:b",
                    "localhost:9092",
                    "0x7f.1",
                ],
            ),
            (
                Form::Name,
                &["localhost", "127.1", "256.1.1.1", "not a host", "a]"],
            ),
        ] {
            for name in names {
                assert_eq!(form(name), form_of, "{name}");
            }
        }
    }
}
