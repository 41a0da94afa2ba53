//! The config of a restore drill, whose directory `kraftd recover --drill` has written.
//!
//! A drill starts with a copy of a real controller's config. It keeps the authentication and the
//! authorizer, and drops every property that leads to a real node, or that claims something of one.

use std::path::Path;

use kraftd_common::drill::is_drill_id;
use kraftd_core::keys::{BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER, HTTP_LISTENER, split_list};
use kraftd_core::types::NodeId;

use super::finding::{Finding, FindingKind, Severity};
use super::model::HostPort;
use super::names::{
    ADVERTISED, AUTO_JOIN, CONTROLLER_NAMES, EARLY_START, LISTENERS, SERVERS, VOTERS,
};
use super::origin::{PropertyOrigin, PropertyOrigins};
use super::pairs::{Entry, Pairs};
use super::{own_host, read_lines, voters};

const METADATA_LOG_DIR: &str = "metadata.log.dir";
const LOG_DIRS: &str = "log.dirs";
const LOG_DIR: &str = "log.dir";

/// The properties that describe the real node, or lead to other real nodes.
const IGNORED_CONFIGS: [&str; 9] = [
    "broker.id",
    LOG_DIR,
    SERVERS,
    AUTO_JOIN,
    ADVERTISED,
    EARLY_START,
    BROKER_CLIENT_CONFIG,
    BROKER_CLIENT_LISTENER,
    "metric.reporters",
];

/// If the metadata log directory is that of a drill, turns `pairs` into the config of its only
/// voter, and returns the note that says so. The variables of config providers must be resolved.
pub(crate) fn isolate(pairs: &mut Pairs, origins: &PropertyOrigins) -> Option<Finding> {
    let (dir_key, dir) = metadata_log_dir(pairs)?;
    let node_id = drill_voter(Path::new(&dir))?;

    pairs.retain(|key, _| !IGNORED_CONFIGS.contains(&key.as_str()));

    // The file's HTTP port is that of the real controller, whose monitoring must not read a drill.
    let http_origin = origins.get(HTTP_LISTENER);
    if matches!(http_origin, Some(PropertyOrigin::File { .. })) {
        pairs.remove(HTTP_LISTENER);
    }

    // The operator need not find a free port for each listener of the real controller.
    let listeners = list(pairs, LISTENERS);
    let mut names = list(pairs, CONTROLLER_NAMES);
    names.retain(|name| listener_address(&listeners, name).is_some());

    // Without a listener the checks refuse the config, so the placeholder is never used.
    let address = names
        .first()
        .and_then(|name| listener_address(&listeners, name));
    let address = address.map_or_else(|| "localhost:0".to_owned(), reachable_address);

    let mut set = |key: &str, text: &str| pairs.insert(key.to_owned(), Entry::of(text));
    set("node.id", &node_id.to_string());
    set(VOTERS, &format!("{node_id}@{address}"));
    set(LOG_DIRS, &dir);
    if !names.is_empty() {
        set(CONTROLLER_NAMES, &names.join(","));
    }

    let rule = format!(
        "has a restore drill, so this node is voter {node_id} of its own quorum at {address}, and \
         connects to no other node. It ignores node.id, {VOTERS}, {SERVERS}, {ADVERTISED}, \
         {BROKER_CLIENT_CONFIG} and the file's {HTTP_LISTENER}"
    );
    let fix = "for the status page, pass --http with a free port";
    Some(FindingKind::Directory.finding(Severity::Note, dir_key, &rule, fix))
}

fn list(pairs: &Pairs, key: &str) -> Vec<String> {
    split_list(pairs.get(key).map_or("", |entry| &entry.text))
}

/// The name of the config that sets the metadata log directory, and that directory.
fn metadata_log_dir(pairs: &Pairs) -> Option<(&'static str, String)> {
    if let Some(entry) = pairs.get(METADATA_LOG_DIR) {
        return Some((METADATA_LOG_DIR, entry.text.trim().to_owned()));
    }
    let first_dir = |key| Some((key, list(pairs, key).into_iter().next()?));
    first_dir(LOG_DIRS).or_else(|| first_dir(LOG_DIR))
}

/// The node id in `dir`, if that is the directory of a drill. The start itself reports a
/// `meta.properties` that it cannot read.
fn drill_voter(dir: &Path) -> Option<NodeId> {
    let lines = read_lines(&dir.join("meta.properties")).ok()?;
    let value = |key: &str| Some(lines.iter().rfind(|line| line.key == key)?.value.as_str());

    if !is_drill_id(value("cluster.id")?) {
        return None;
    }
    value("node.id")?.parse().ok().map(NodeId)
}

/// The address of the listener `name` among the entries of `listeners`.
fn listener_address(listeners: &[String], name: &str) -> Option<HostPort> {
    listeners.iter().find_map(|entry| {
        let (own_name, address) = entry.split_once("://")?;
        if !own_name.eq_ignore_ascii_case(name) {
            return None;
        }
        voters::parse_servers(&[address.to_owned()]).ok()?.pop()
    })
}

/// The address of a listener, with this machine's name if it listens on all interfaces.
fn reachable_address(mut address: HostPort) -> String {
    if address.host().is_wildcard() {
        own_host::canonical().clone_into(&mut address.host);
    }
    address.to_string()
}
