//! The configs that a new voter inherits from an old one.

use kraftd_core::keys::{self, LISTENER_PREFIX, Reader};

use super::file::NodeFile;
use crate::names::{ADVERTISED, EARLY_START, LISTENERS, ROLES, SERVERS, VOTERS};
use crate::providers::PROVIDERS;

/// The configs that belong to one node: its id, roles, directories, listeners and voters.
const PER_NODE_CONFIGS: [&str; 14] = [
    ROLES,
    "node.id",
    "broker.id",
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    LISTENERS,
    ADVERTISED,
    EARLY_START,
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
    "sasl.mechanism.inter.broker.protocol",
    VOTERS,
    SERVERS,
];

/// The keys of an old voter that its controller role reads, and that hold for other nodes too.
pub(super) fn inherited_configs(voter: &NodeFile) -> impl Iterator<Item = &str> {
    let prefixes = listener_prefixes(voter);
    voter.keys().filter(move |key| {
        let is_read = match keys::find_prefixed(key) {
            Some(known) => known.reader != Reader::Brokers,
            None => key.starts_with(PROVIDERS) || key.starts_with("kraftd."),
        };
        let is_of_other_listener = key.starts_with(LISTENER_PREFIX)
            && !prefixes.iter().any(|prefix| key.starts_with(prefix));
        is_read && !is_of_other_listener && !PER_NODE_CONFIGS.contains(key)
    })
}

pub(super) fn listener_prefixes(file: &NodeFile) -> Vec<String> {
    let names = file.controller_listeners().into_iter();
    Vec::from_iter(names.map(|name| keys::listener_prefix(&name)))
}
