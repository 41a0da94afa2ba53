//! The `server.properties` of a broker that becomes a voter. One file now serves both roles, so
//! each config has one value. The controller's configs must stay, and the broker's must not change
//! unnoticed.

use std::collections::BTreeSet;

use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::keys::{self, LISTENER_PREFIX, Reader};

use super::error::{MoveError, RoleConflict};
use super::file::NodeFile;
use super::inherit::{inherited_configs, listener_prefixes};
use crate::names::{AUTHORIZER, CONTROLLER_NAMES, EARLY_START, PROTOCOL_MAP, ROLES};
use crate::providers::PROVIDERS;

/// The configs for authorization. They conflict even if only one of the two files sets them.
const AUTHORIZATION_CONFIGS: [&str; 4] = [
    AUTHORIZER,
    "super.users",
    "allow.everyone.if.no.acl.found",
    "principal.builder.class",
];

/// The start of the keys for a keystore, whose certificate names one machine.
const KEYSTORE_PREFIX: &str = "ssl.key";

/// Builds the static config of a combined node from those of a broker and a voter. `decided` has
/// the configs for which the operator gives a value.
pub(super) fn combined_node_file(
    broker: &NodeFile,
    voter: &NodeFile,
    decided: &BTreeSet<&str>,
) -> Result<NodeFile, MoveError> {
    let mut file = broker.clone();
    file.set(ROLES, "broker,controller");
    for key in [PROTOCOL_MAP, PROVIDERS] {
        join_lists(&mut file, voter, key);
    }
    if broker.get(EARLY_START).is_some() {
        let early = [broker.list(EARLY_START), voter.controller_listeners()].concat();
        file.set_list(EARLY_START, &early);
    }

    let mut conflicts = BTreeSet::from(AUTHORIZATION_CONFIGS);
    // Only a controller reads the config for unclean elections, so the broker's line had no effect
    // so far.
    conflicts.insert(UNCLEAN_ELECTION_CONFIG);
    conflicts.retain(|key| broker.effective(key) != voter.effective(key));
    if broker.controller_listeners().first() != voter.controller_listeners().first() {
        conflicts.insert(CONTROLLER_NAMES);
    }

    for key in inherited_configs(voter) {
        match keys::find_prefixed(key).map(|known| known.reader) {
            Some(Reader::Tls | Reader::Sasl | Reader::Java) => {}
            _ if [PROTOCOL_MAP, PROVIDERS].contains(&key) => {}
            // Brokers read these too, and an added config can shorten their retention.
            Some(Reader::Topics | Reader::Validation) => {
                if broker.effective(key) != voter.effective(key) {
                    conflicts.insert(key);
                }
            }
            _ if key == CONTROLLER_NAMES || broker.get(key).is_none() => file.inherit(key, voter),
            _ if broker.get(key) == voter.get(key) => {}
            _ => drop(conflicts.insert(key)),
        }
    }

    for prefix in listener_prefixes(voter) {
        copy_security_configs(&mut file, broker, voter, &prefix);
    }

    let undecided = conflicts.difference(decided).map(|key| RoleConflict {
        of_broker: broker.shown(key),
        of_controller: voter.shown(key),
        affects_retention: key.contains("retention") || key.contains("cleanup.policy"),
    });
    let conflicts = Vec::from_iter(undecided);
    if conflicts.is_empty() {
        return Ok(file);
    }
    Err(MoveError::RoleConflicts {
        broker: broker.path.clone(),
        voter: voter.path.clone(),
        conflicts,
    })
}

/// Adds to the list `key` in `file` the voter's entries that it lacks. Entries are compared by the
/// part before a colon.
fn join_lists(file: &mut NodeFile, voter: &NodeFile, key: &str) {
    let name = |entry: &str| {
        let name = entry.split(':').next().unwrap_or_default();
        name.trim().to_uppercase()
    };
    let mut entries = keys::split_list(file.effective(key).unwrap_or_default());
    let known = Vec::from_iter(entries.iter().map(|entry| name(entry)));

    let mut added = voter.list(key);
    added.retain(|entry| !known.contains(&name(entry)));
    if !added.is_empty() {
        entries.extend(added);
        file.set_list(key, &entries);
    }
}

/// Gives one controller listener the TLS and SASL configs that it had, below its own prefix. A
/// broker keeps its own keystore, with which it has reached the controllers so far.
fn copy_security_configs(file: &mut NodeFile, broker: &NodeFile, voter: &NodeFile, prefix: &str) {
    let broker_keys = security_configs(broker, prefix);
    let voter_keys = security_configs(voter, prefix);
    let has_keystore = broker_keys
        .iter()
        .any(|name| name.starts_with(KEYSTORE_PREFIX));

    for name in broker_keys.union(&voter_keys) {
        let prefixed = format!("{prefix}{name}");
        let value = voter.get(&prefixed).or_else(|| voter.effective(name));
        let present = broker.get(&prefixed).or_else(|| broker.effective(name));
        if let Some(value) = value.filter(|value| Some(*value) != present)
            && !(has_keystore && name.starts_with(KEYSTORE_PREFIX))
        {
            file.set(&prefixed, value);
        }
    }
}

/// The keys for TLS and SASL that apply to the listener with this prefix, without the prefix.
fn security_configs<'a>(file: &'a NodeFile, prefix: &str) -> BTreeSet<&'a str> {
    let is_security = |key: &&str| {
        let reader = keys::find_prefixed(key).map(|known| known.reader);
        matches!(reader, Some(Reader::Tls | Reader::Sasl)) && !key.starts_with("sasl.mechanism.")
    };
    let names = file.keys().filter(is_security);
    let names = names.map(|key| key.strip_prefix(prefix).unwrap_or(key));
    BTreeSet::from_iter(names.filter(|name| !name.starts_with(LISTENER_PREFIX)))
}
