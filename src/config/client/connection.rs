//! Reads the addresses, the security protocol and the timeouts of a client.

use std::time::Duration;

use kraftd_core::types::quote;

use super::properties::{
    BOOTSTRAP_CONTROLLERS, BOOTSTRAP_SERVERS, PROTOCOL, QUORUM_SERVERS, VOTERS, entries, text,
};
use crate::finding::{Finding, FindingKind, Severity};
use crate::model::{HostPort, SecurityProtocol};
use crate::names::{CONTROLLER_NAMES, PROTOCOL_MAP};
use crate::origin::PropertyOrigin;
use crate::pairs::Pairs;
use crate::scope::PeerKind;
use crate::{listeners, voters};

/// Addresses that replace those in the client config.
#[derive(Clone, Debug)]
pub struct BootstrapAddresses<'a> {
    /// The addresses, as `HOST:PORT,HOST:PORT`.
    pub text: &'a str,
    pub peers: PeerKind,
    /// Where the addresses were given; `None` if they come from the file itself, or from a broker.
    pub origin: Option<PropertyOrigin>,
}

impl BootstrapAddresses<'_> {
    /// Parses the addresses.
    ///
    /// # Errors
    /// An entry is no address.
    pub fn parse(&self) -> Result<Vec<HostPort>, Finding> {
        let key = match self.peers {
            PeerKind::Controllers => BOOTSTRAP_CONTROLLERS,
            PeerKind::Brokers => BOOTSTRAP_SERVERS,
        };
        parse_servers(key, self.text).map_err(|finding| Finding {
            origin: self.origin.clone().map(Box::new),
            ..finding
        })
    }
}

fn invalid_value(key: &str, rule: &str, fix: &str) -> Finding {
    FindingKind::Value.finding(Severity::Error, key, rule, fix)
}

fn parse_servers(key: &str, text: &str) -> Result<Vec<HostPort>, Finding> {
    // Entries of `controller.quorum.voters` begin with `ID@`, which is dropped.
    let addresses = entries(text).filter_map(|entry| entry.rsplit('@').next());
    let addresses = addresses.map(|address| address.trim().to_owned());
    let mut distinct = Vec::new();
    for address in addresses {
        if !distinct.contains(&address) {
            distinct.push(address);
        }
    }

    voters::parse_servers(&distinct).map_err(|error| {
        let fix = "write it as host:port,host:port";
        invalid_value(key, &error.to_string(), fix).showing(Some(text))
    })
}

/// The bootstrap addresses that the caller has given, or else the controllers that the config
/// lists; `None` if neither has an entry.
pub(super) fn bootstrap_servers(
    pairs: &Pairs,
    given: Option<&BootstrapAddresses<'_>>,
) -> Option<Result<Vec<HostPort>, Finding>> {
    let has_entry = |text: &str| entries(text).next().is_some();
    if let Some(given) = given.filter(|given| has_entry(given.text)) {
        return Some(given.parse());
    }

    // A flag with addresses overrides `controller.quorum.bootstrap.servers` even if it is empty.
    let keys = [QUORUM_SERVERS, VOTERS, BOOTSTRAP_CONTROLLERS].into_iter();
    let mut keys = keys.skip(usize::from(given.is_some()));
    let key = keys.find(|key| has_entry(text(pairs, key)))?;
    Some(parse_servers(key, text(pairs, key)))
}

/// The first controller listener of a node's file, in capitals.
pub(super) fn first_controller_listener(pairs: &Pairs) -> Option<String> {
    let first = entries(text(pairs, CONTROLLER_NAMES)).next();
    first.map(str::to_uppercase)
}

/// The protocol of the first controller listener of a node's file, or else `security.protocol`.
pub(super) fn protocol(pairs: &Pairs) -> Result<SecurityProtocol, Finding> {
    let listener = entries(text(pairs, CONTROLLER_NAMES)).next();
    let (key, name) = match listener {
        Some(listener) => {
            let mut map =
                entries(text(pairs, PROTOCOL_MAP)).filter_map(|pair| pair.split_once(':'));
            let found = map.find(|(name, _)| name.trim().eq_ignore_ascii_case(listener));
            (PROTOCOL_MAP, found.map(|(_, protocol)| protocol))
        }
        None => (PROTOCOL, entries(text(pairs, PROTOCOL)).next()),
    };

    let Some(name) = name else {
        // The default map gives each protocol to the listener with its name.
        let by_name = listener.and_then(listeners::protocol);
        return Ok(by_name.unwrap_or(SecurityProtocol::Plaintext));
    };
    listeners::protocol(name.trim()).ok_or_else(|| {
        let name = quote(name);
        let rule = format!("'{name}' is not PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL");
        invalid_value(key, &rule, "")
    })
}

pub(super) fn timeout(pairs: &Pairs, key: &str) -> Result<Option<Duration>, Finding> {
    let Some(entry) = pairs.get(key) else {
        return Ok(None);
    };
    match entry.text.trim().parse() {
        Ok(ms @ 1..=0x7fff_ffff) => Ok(Some(Duration::from_millis(ms))),
        _ => {
            let fix = format!("use a number of milliseconds from 1 to {}", i32::MAX);
            Err(invalid_value(key, "is not a valid duration", &fix).showing(Some(&entry.text)))
        }
    }
}
