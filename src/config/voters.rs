//! The entries of `controller.quorum.voters` and `controller.quorum.bootstrap.servers`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use kraftd_core::types::{NodeId, quote};
use regex::Regex;

use super::model::HostPort;

/// The address to listen on all interfaces. No peer can connect to it.
pub(crate) const WILDCARD_HOST: &str = "0.0.0.0";

/// A host and a port. As in Java's tools, a protocol before them is ignored.
static HOST_PORT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(?:[0-9a-zA-Z\-%._]*://)?\[?([0-9a-zA-Z\-%._:]*)\]?:([0-9]+)$")
        .expect("a constant pattern that the tests compile")
});

/// An invalid entry of a list of controllers. It is displayed as the rule of a finding.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("has \"{}\", which is not of the form id@host:port", quote(.entry))]
    MalformedVoter { entry: String },
    #[error("has \"{}\", whose id is not a 32-bit integer", quote(.entry))]
    InvalidId { entry: String },
    #[error("has \"{}\", which is not of the form host:port", quote(.entry))]
    MalformedServer { entry: String },
}

/// Parses `id@host:port` entries. As in Java, the last entry of an id counts.
pub fn parse(entries: &[String]) -> Result<BTreeMap<NodeId, HostPort>, AddressError> {
    entries.iter().map(|entry| parse_voter(entry)).collect()
}

fn parse_voter(entry: &str) -> Result<(NodeId, HostPort), AddressError> {
    let malformed = || AddressError::MalformedVoter {
        entry: entry.to_owned(),
    };
    let (id, rest) = entry.split_once('@').ok_or_else(malformed)?;
    let id = id.parse().map_err(|_| AddressError::InvalidId {
        entry: entry.to_owned(),
    })?;
    let address = parse_host_port(rest).ok_or_else(malformed)?;
    Ok((NodeId(id), address))
}

/// Parses `host:port` entries.
pub fn parse_servers(entries: &[String]) -> Result<Vec<HostPort>, AddressError> {
    let server = |entry: &String| {
        parse_host_port(entry).ok_or_else(|| AddressError::MalformedServer {
            entry: entry.clone(),
        })
    };
    entries.iter().map(server).collect()
}

fn parse_host_port(text: &str) -> Option<HostPort> {
    let groups = HOST_PORT.captures(text)?;
    Some(HostPort {
        host: groups[1].to_owned(),
        port: groups[2].parse().ok()?,
    })
}

/// Whether Java accepts the text as a host: letters, digits and `-%._:`, or nothing.
pub(crate) fn is_host(text: &str) -> bool {
    text.chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-%._:".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(entry: &str) -> Option<(i32, String, u16)> {
        let voters = parse(&[entry.to_owned()]).ok()?;
        let (id, address) = voters.into_iter().next()?;
        Some((id.0, address.host, address.port))
    }

    #[test]
    fn voters_have_an_id_a_host_and_a_port() {
        assert_eq!(one("1@a.b:9093"), Some((1, "a.b".to_owned(), 9093)));
        assert_eq!(one("2@[::1]:9093"), Some((2, "::1".to_owned(), 9093)));
        assert_eq!(one("3@X://h:1"), Some((3, "h".to_owned(), 1)));
        for wrong in [
            "",
            "1",
            "1@",
            "1@a",
            "1@a:",
            "a@b:1",
            "1@a:1@b",
            "1@a:65536",
            "@a:1",
        ] {
            assert_eq!(one(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn address_is_displayed_as_it_is_parsed() {
        for text in ["[::1]:1", "a:1"] {
            assert_eq!(parse_host_port(text).unwrap().to_string(), text);
        }
    }
}
