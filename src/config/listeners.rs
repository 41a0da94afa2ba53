//! `listeners`, `advertised.listeners` and `listener.security.protocol.map`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use kraftd_core::keys::HTTP_LISTENER;
use kraftd_core::types::{Host, quote};
use regex::Regex;

use super::model::SecurityProtocol;
use super::names::{CONTROLLER_NAMES, LISTENERS, PROTOCOL_MAP};
use super::values::Values;

static LISTENER_PATTERN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(.*)://\[?([0-9a-zA-Z\-%._:]*)\]?:(-?[0-9]+)$")
        .expect("a constant pattern that the tests compile")
});

/// Why a list of listeners, protocols or connection limits is invalid. It is displayed as the rule
/// of a finding, after the property.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ListError {
    #[error("has \"{}\", which has no colon", quote(.entry))]
    NoColon { entry: String },
    #[error("has \"{}\", which is none of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL", quote(.name))]
    UnknownProtocol { name: String },
    #[error("lists the listener {} twice", quote(.listener))]
    MappedTwice { listener: String },
    #[error("has a listener without a name")]
    Unnamed,
    #[error("has \"{}\", which is not of the form name://host:port", quote(.entry))]
    Malformed { entry: String },
    #[error("has \"{}\", whose port is not a number", quote(.entry))]
    InvalidPort { entry: String },
    #[error(
        "has the listener {}, which is not in listener.security.protocol.map",
        quote(.listener)
    )]
    Unmapped { listener: String },
    #[error("has the listener {} twice", quote(.listener))]
    DuplicateName { listener: String },
    #[error("has port {port} twice, which only one IPv4 and one IPv6 address may share")]
    DuplicatePort { port: i32 },
    #[error("has \"{}\", which is not a host", quote(.host))]
    InvalidHost { host: String },
    #[error("has \"{}\" for {}, which is not a count", quote(.count), quote(.host))]
    InvalidCount { host: String, count: String },
}

/// Listener names in capitals with their protocols.
pub(crate) type ProtocolMap = BTreeMap<String, SecurityProtocol>;

/// An endpoint as written. Its port may be out of range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ParsedEndpoint {
    pub(crate) name: String,
    pub(crate) host: Option<String>,
    pub(crate) port: i32,
    pub(crate) protocol: SecurityProtocol,
}

impl ParsedEndpoint {
    pub(crate) fn host(&self) -> Host<'_> {
        Host::new(self.host.as_deref().unwrap_or_default())
    }
}

/// The protocol with this name, in any case.
pub(crate) fn protocol(name: &str) -> Option<SecurityProtocol> {
    let upper = name.to_uppercase();
    SecurityProtocol::ALL
        .into_iter()
        .find(|one| one.name() == upper)
}

/// Parses `key:value` pairs between commas. Keys may have colons. As in Java, empty entries are
/// valid only at the end.
pub(crate) fn parse_csv_map(text: &str) -> Result<Vec<(String, String)>, ListError> {
    let text = text.trim_end_matches([',', ' ']);
    if text.is_empty() {
        return Ok(Vec::new());
    }
    text.split(',')
        .map(|entry| {
            let (key, value) = entry.rsplit_once(':').ok_or_else(|| ListError::NoColon {
                entry: entry.trim().to_owned(),
            })?;
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        })
        .collect()
}

/// The protocol of each listener name. Without `listener.security.protocol.map`, controller
/// listeners are PLAINTEXT, unless a listener has the name of a secure protocol (KIP-631).
pub(crate) fn protocol_map(values: &Values) -> Result<ProtocolMap, ListError> {
    let mut map = ProtocolMap::new();
    let written = parse_csv_map(values.text(PROTOCOL_MAP).unwrap_or_default())?;
    for (name, value) in BTreeMap::from_iter(written) {
        let protocol = protocol(&value).ok_or(ListError::UnknownProtocol { name: value })?;
        let listener = normalized_name(&name)?;
        if map.insert(listener.clone(), protocol).is_some() {
            return Err(ListError::MappedTwice { listener });
        }
    }

    if values.is_set(PROTOCOL_MAP) {
        return Ok(map);
    }

    let controllers = values.list(CONTROLLER_NAMES).unwrap_or_default();
    let listeners = values.list(LISTENERS).unwrap_or_default();
    let prefixes = listeners.iter().filter_map(|entry| entry.split_once(':'));
    let names = prefixes.map(|(name, _)| name.to_uppercase());
    let is_secure = |name: String| ["SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&name.as_str());
    if controllers.iter().cloned().chain(names).any(is_secure) {
        return Ok(map);
    }

    for name in controllers {
        map.insert(name.clone(), SecurityProtocol::Plaintext);
    }
    Ok(map)
}

/// A listener's name in capitals, as Java compares it.
pub(crate) fn normalized_name(name: &str) -> Result<String, ListError> {
    if name.trim().is_empty() {
        return Err(ListError::Unnamed);
    }
    Ok(name.to_uppercase())
}

/// Whether an entry has the form `name://host:port`, in ASCII.
pub(crate) fn is_well_formed(entry: &str) -> bool {
    entry.is_ascii() && LISTENER_PATTERN.is_match(entry)
}

/// Parses endpoints and looks up their protocols.
pub(crate) fn endpoints(
    entries: &[String],
    map: &ProtocolMap,
) -> Result<Vec<ParsedEndpoint>, ListError> {
    entries.iter().map(|entry| endpoint(entry, map)).collect()
}

fn endpoint(entry: &str, map: &ProtocolMap) -> Result<ParsedEndpoint, ListError> {
    let Some(groups) = LISTENER_PATTERN.captures(entry) else {
        let entry = entry.to_owned();
        return Err(ListError::Malformed { entry });
    };
    let name = normalized_name(&groups[1])?;
    let Ok(port) = groups[3].parse() else {
        let entry = entry.to_owned();
        return Err(ListError::InvalidPort { entry });
    };
    let Some(&protocol) = map.get(&name) else {
        return Err(ListError::Unmapped { listener: name });
    };

    Ok(ParsedEndpoint {
        name,
        host: Some(groups[2].to_owned()).filter(|host| !host.is_empty()),
        port,
        protocol,
    })
}

/// Name and protocol of `kraftd.http.listener`, for the checks of `listener.name.http.*`.
pub(crate) fn http_endpoint(values: &Values) -> Option<ParsedEndpoint> {
    let address = values.text(HTTP_LISTENER)?.to_lowercase();
    Some(ParsedEndpoint {
        name: "HTTP".to_owned(),
        host: None,
        port: 0,
        protocol: if address.starts_with("http://") {
            SecurityProtocol::Plaintext
        } else {
            SecurityProtocol::Ssl
        },
    })
}

/// Rejects a name that two endpoints have.
pub(crate) fn check_distinct_names(endpoints: &[ParsedEndpoint]) -> Result<(), ListError> {
    for (index, endpoint) in endpoints.iter().enumerate() {
        let mut earlier = endpoints[..index].iter();
        if earlier.any(|other| other.name == endpoint.name) {
            let listener = endpoint.name.clone();
            return Err(ListError::DuplicateName { listener });
        }
    }
    Ok(())
}

/// Rejects a port that two endpoints have, except for one IPv4 and one IPv6 address.
pub(crate) fn check_distinct_ports(endpoints: &[ParsedEndpoint]) -> Result<(), ListError> {
    let mut by_port: BTreeMap<i32, Vec<&ParsedEndpoint>> = BTreeMap::new();
    for endpoint in endpoints.iter().filter(|endpoint| endpoint.port != 0) {
        by_port.entry(endpoint.port).or_default().push(endpoint);
    }

    for (port, sharing) in by_port {
        let addresses = Vec::from_iter(sharing.iter().map(|endpoint| endpoint.host().address()));
        let is_allowed = match addresses[..] {
            [_] => true,
            [Some(one), Some(other)] => one.is_ipv4() != other.is_ipv4(),
            _ => false,
        };
        if !is_allowed {
            return Err(ListError::DuplicatePort { port });
        }
    }
    Ok(())
}
