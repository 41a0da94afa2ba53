//! Which properties of a file apply to a client. An id or a directory never does, since the file
//! can be that of a running node.

use kraftd_core::keys;

use crate::names::{CONTROLLER_NAMES, PROTOCOL_MAP};
pub(super) use crate::names::{SERVERS as QUORUM_SERVERS, VOTERS};
use crate::pairs::Pairs;
use crate::redaction::Redaction;
use crate::scope::CLIENT_MECHANISM;

pub(super) const BOOTSTRAP_CONTROLLERS: &str = "bootstrap.controllers";
pub(super) const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
pub(super) const PROTOCOL: &str = "security.protocol";
/// The timeout of each request. In a node's static config it is meant for the node's own clients,
/// and does not apply.
pub(super) const REQUEST_TIMEOUT: &str = "request.timeout.ms";
/// How long a client waits for a token or a leader.
pub const API_TIMEOUT: &str = "default.api.timeout.ms";

/// The properties that select the controllers and the security protocol.
pub(super) const CONNECTION_CONFIGS: [&str; 6] = [
    BOOTSTRAP_CONTROLLERS,
    CONTROLLER_NAMES,
    PROTOCOL,
    PROTOCOL_MAP,
    QUORUM_SERVERS,
    VOTERS,
];

/// The prefixes of the configs that a client or an observer has in common with a controller.
const SHARED_PREFIXES: [&str; 20] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "controller.quorum.fetch.",
    "controller.quorum.request.",
    "controller.quorum.retry.",
    "internal.metadata.",
    "kraftd.broker.client.",
    "kraftd.http.",
    "kraftd.ignore",
    keys::SICK_ACTION,
    "kraftd.ssl.",
    "listener.name.http.",
    "metadata.log.max.",
    "metadata.log.segment.",
    "metadata.max.retention.",
    "min.insync.replicas",
    "sasl.",
    "socket.connection.",
    "ssl.",
    "super.users",
];

/// Whether a client reads `key` as a controller does. `prefix` is that of the listener to which it
/// connects.
pub(super) fn is_shared(key: &str, prefix: &str) -> bool {
    key.starts_with(prefix) || SHARED_PREFIXES.iter().any(|start| key.starts_with(start))
}

/// Whether `--override` may set `key`.
pub(super) fn may_override(key: &str, prefix: &str, is_of_node: bool) -> bool {
    let is_timeout = !is_of_node && [REQUEST_TIMEOUT, API_TIMEOUT].contains(&key);
    is_shared(key, prefix) || CONNECTION_CONFIGS.contains(&key) || is_timeout
}

/// The properties of a client's file that have no effect, as a message may name them.
pub(super) fn ignored_properties(
    pairs: &Pairs,
    prefix: &str,
    redaction: &Redaction,
) -> Vec<String> {
    let applies = |key: &str| {
        let is_known = keys::find_prefixed(key).is_some() || key == CLIENT_MECHANISM;
        (is_shared(key, prefix) && is_known && !key.starts_with("socket."))
            || CONNECTION_CONFIGS.contains(&key)
            || [REQUEST_TIMEOUT, API_TIMEOUT, BOOTSTRAP_SERVERS].contains(&key)
            || key.starts_with("config.providers")
    };

    // A property with an empty value is not listed, unless its name is hidden: a password that was
    // wrapped onto its own line is parsed as a name without a value.
    let set = pairs
        .iter()
        .filter(|(key, entry)| !entry.text.is_empty() || redaction.hides_name(key));
    let ignored = set.filter(|(key, _)| !applies(key));
    ignored.map(|(key, _)| redaction.shown_name(key)).collect()
}

/// The entries of a list, without the empty ones.
pub(super) fn entries(text: &str) -> impl Iterator<Item = &str> {
    let all = text.split(',').map(str::trim);
    all.filter(|entry| !entry.is_empty())
}

/// The value of `key`; empty if it is not set.
pub(super) fn text<'a>(pairs: &'a Pairs, key: &str) -> &'a str {
    pairs.get(key).map_or("", |entry| &entry.text)
}
