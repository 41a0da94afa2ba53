//! The new file of each node: its roles, its listeners and the voters.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::str::FromStr;

use kraftd_core::types::{Host, NodeId};

use super::combine;
use super::error::{MoveError, OverrideError};
use super::file::{Endpoint, NodeFile, normalized_host};
use super::inherit::inherited_configs;
use crate::model::HostPort;
use crate::names::{
    ADVERTISED, AUTO_JOIN, CONTROLLER_NAMES, EARLY_START, LISTENERS, ROLES, SERVERS, VOTERS,
};

/// The log directory of a new controller, as in the package's static config.
pub(super) const DEFAULT_DIRECTORY: &str = "/var/lib/kraftd/data";

/// A property for all new voters, or for one.
#[derive(Clone, Debug)]
pub struct Override {
    node: Option<NodeId>,
    key: String,
    /// The new value; `None` removes the property.
    value: Option<String>,
}

impl Override {
    /// Parses `[ID:]KEY`.
    ///
    /// # Errors
    /// The text has another form, or the key cannot change.
    pub fn unset(name: &str) -> Result<Self, OverrideError> {
        let (node, key) = match name.split_once(':') {
            Some((id, key)) => {
                let id = id.trim().parse().or(Err(OverrideError::MalformedKey))?;
                (Some(NodeId(id)), key.trim())
            }
            None => (None, name.trim()),
        };

        match key {
            _ if key.is_empty() || key.contains('=') => Err(OverrideError::MalformedKey),
            ROLES | "node.id" | "broker.id" | VOTERS => Err(OverrideError::SetByVoters),
            CONTROLLER_NAMES => Err(OverrideError::ListenerNames),
            "log.dir" => Err(OverrideError::SingularLogDir),
            _ => Ok(Self {
                node,
                key: key.to_owned(),
                value: None,
            }),
        }
    }

    fn apply(&self, file: &mut NodeFile) {
        match &self.value {
            Some(value) => file.set(&self.key, value),
            None => file.remove(&self.key),
        }
    }
}

impl FromStr for Override {
    type Err = OverrideError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, value) = text.split_once('=').ok_or(OverrideError::MissingValue)?;
        let value = Some(value.to_owned());
        Self::unset(name).map(|unset| Self { value, ..unset })
    }
}

/// The new quorum.
pub struct Target<'a> {
    pub voters: BTreeMap<NodeId, HostPort>,
    pub is_static: bool,
    pub overrides: &'a [Override],
}

impl Target<'_> {
    /// The overrides that apply to a node. Those for this node alone come last, and so win.
    fn overrides_of(&self, id: NodeId) -> impl Iterator<Item = &Override> {
        let with = |node| self.overrides.iter().filter(move |one| one.node == node);
        with(None).chain(with(Some(id)))
    }

    fn write_voters(&self, file: &mut NodeFile) {
        let (key, other) = if self.is_static {
            (VOTERS, SERVERS)
        } else {
            (SERVERS, VOTERS)
        };
        let entries = self.voters.iter().map(|(id, address)| {
            if self.is_static {
                format!("{id}@{address}")
            } else {
                address.to_string()
            }
        });

        file.set_list(key, &Vec::from_iter(entries));
        file.remove(other);
    }
}

/// The current `server.properties` of each node, by node id.
pub type Files = BTreeMap<NodeId, NodeFile>;

/// The new `server.properties` of one node, with the files from which it is derived.
pub struct Derived<'a> {
    pub id: NodeId,
    pub file: NodeFile,
    /// The node's present file, or that of the voter from which a new controller inherits.
    pub base: &'a NodeFile,
    /// The file of the voter whose controller role the node takes over.
    pub voter: Option<&'a NodeFile>,
}

impl Derived<'_> {
    /// `key=value` of each property that the base lacks, without secrets.
    pub fn changes(&self) -> Vec<String> {
        let keys = self.file.keys();
        let changed = keys.filter(|key| self.file.get(key) != self.base.get(key));
        Vec::from_iter(changed.map(|key| self.file.shown(key)))
    }

    /// The keys of the base that the new file lacks.
    pub fn dropped(&self) -> BTreeSet<&str> {
        BTreeSet::from_iter(self.base.keys().filter(|key| self.file.get(key).is_none()))
    }
}

/// The files of the new voters and of all brokers.
///
/// # Errors
/// A file lacks what its new role needs, or two files contradict each other.
pub fn derive<'a>(files: &'a Files, target: &Target<'_>) -> Result<Vec<Derived<'a>>, MoveError> {
    let mut named = target.overrides.iter().filter_map(|one| one.node);
    if let Some(id) = named.find(|id| !target.voters.contains_key(id)) {
        return Err(MoveError::OverrideForNonVoter { id });
    }
    files.values().try_for_each(check_listeners)?;

    let mut derived = Vec::new();
    let mut taken = Vec::new();
    for (&id, address) in &target.voters {
        let voter = predecessor(files, id, address, &mut taken)?;
        let own = files.get(&id);
        let mut file = match own {
            Some(own) if own.is_controller() => own.clone(),
            Some(own) => {
                let decided = target.overrides_of(id).map(|one| one.key.as_str());
                combine::combined_node_file(own, voter, &decided.collect())?
            }
            None => new_controller_file(id, voter),
        };

        set_controller_listeners(&mut file, voter, address);
        target.write_voters(&mut file);
        for property in target.overrides_of(id) {
            property.apply(&mut file);
        }

        check_directories(id, &file, own)?;
        derived.push(Derived {
            id,
            file,
            base: own.unwrap_or(voter),
            voter: Some(voter),
        });
    }

    for (&id, base) in files {
        if base.is_broker() && !target.voters.contains_key(&id) {
            let mut file = broker_only_file(base);
            target.write_voters(&mut file);
            derived.push(Derived {
                id,
                file,
                base,
                voter: None,
            });
        }
    }
    Ok(derived)
}

/// Each inherited key whose value differs among the old voters, with their values.
pub fn differences(files: &Files) -> Vec<String> {
    let voters = Vec::from_iter(files.iter().filter(|(_, file)| file.is_controller()));
    let mut keys = BTreeSet::from_iter(voters.iter().flat_map(|(_, file)| inherited_configs(file)));
    keys.retain(|key| {
        BTreeSet::from_iter(voters.iter().map(|(_, file)| file.effective(key))).len() > 1
    });

    let describe = |key: &&str| {
        let values = (voters.iter()).map(|(id, file)| format!("node {id} has {}", file.shown(key)));
        Vec::from_iter(values).join("; ")
    };
    Vec::from_iter(keys.iter().map(describe))
}

fn check_directories(id: NodeId, file: &NodeFile, own: Option<&NodeFile>) -> Result<(), MoveError> {
    let directories = file.directories();
    // A config provider can expand to an absolute path.
    let is_relative = |dir: &PathBuf| dir.is_relative() && !dir.to_string_lossy().starts_with("${");
    match own {
        Some(own) if own.is_broker() && own.directories() != directories => {
            Err(MoveError::BrokerDirectoriesChanged { id })
        }
        None if directories.iter().any(is_relative) => Err(MoveError::RelativeDirectory { id }),
        _ => Ok(()),
    }
}

fn check_listeners(file: &NodeFile) -> Result<(), MoveError> {
    let names = file.controller_listeners();
    let bound = file.endpoints(LISTENERS);
    let is_bound = |name: &String| bound.iter().any(|endpoint| endpoint.is(name));
    let is_complete = !file.is_controller() || names.iter().all(is_bound);

    let entries = [LISTENERS, ADVERTISED].map(|key| file.list(key)).concat();
    let are_plain = entries.iter().all(|text| Endpoint::parse(text).is_some());

    if names.is_empty() || !are_plain || !is_complete {
        return Err(MoveError::UnknownListeners {
            path: file.path.clone(),
        });
    }
    Ok(())
}

/// The file of the old voter from which the new voter `id` inherits: the one with the same id, or
/// else one on the same machine, because keystores belong to one machine. Ties go to the old voter
/// that occurs least often in `taken`.
fn predecessor<'a>(
    files: &'a Files,
    id: NodeId,
    address: &HostPort,
    taken: &mut Vec<NodeId>,
) -> Result<&'a NodeFile, MoveError> {
    let voters = files.iter().filter(|(_, file)| file.is_controller());
    let found = voters.min_by_key(|(old, file)| {
        let is_other_id = **old != id;
        let is_other_machine = !file.hosts().contains(&normalized_host(&address.host));
        let successors = taken.iter().filter(|other| other == old).count();
        (is_other_id, is_other_machine, successors)
    });
    let (old, file) = found.ok_or(MoveError::NoController)?;
    taken.push(*old);
    Ok(file)
}

/// The static config of a new controller, with what it inherits from `voter`.
fn new_controller_file(id: NodeId, voter: &NodeFile) -> NodeFile {
    let mut file = NodeFile::empty(&voter.path);
    file.set(ROLES, "controller");
    file.set("node.id", &id.to_string());
    file.set("log.dirs", DEFAULT_DIRECTORY);
    inherited_configs(voter).for_each(|key| file.inherit(key, voter));
    file
}

/// The static config of a node that is only a broker after the move.
fn broker_only_file(old: &NodeFile) -> NodeFile {
    let mut file = old.clone();
    file.set_list(ROLES, &["broker".to_owned()]);
    for key in [LISTENERS, ADVERTISED, EARLY_START] {
        file.set_list(key, &broker_listeners(old, key));
    }
    file.remove(AUTO_JOIN);
    file
}

/// The entries of a list of listeners that are not those of the controller.
fn broker_listeners(file: &NodeFile, key: &str) -> Vec<String> {
    let names = file.controller_listeners();
    let mut entries = file.list(key);
    let name = |entry: &str| entry.split("://").next().unwrap_or_default().to_uppercase();
    entries.retain(|entry| !names.contains(&name(entry)));
    entries
}

/// Gives a voter the controller listeners of its predecessor. The first one gets `address`, and
/// further ones keep their ports.
fn set_controller_listeners(file: &mut NodeFile, voter: &NodeFile, address: &HostPort) {
    let mut bound = broker_listeners(file, LISTENERS);
    let mut advertised = broker_listeners(file, ADVERTISED);
    if file.is_broker() && bound.is_empty() {
        bound.extend(file.effective(LISTENERS).map(str::to_owned));
    }

    // With only the controller listener in `advertised.listeners`, a broker would advertise none of
    // its own.
    let may_advertise = !file.is_broker() || !advertised.is_empty();
    let is_same_host = (voter.controller_address()).is_some_and(|old| old.host() == address.host());

    let names = voter.controller_listeners();
    for mut endpoint in voter.endpoints(LISTENERS) {
        let Some(at) = names.iter().position(|name| endpoint.is(name)) else {
            continue;
        };
        if at == 0 {
            endpoint.port = address.port.to_string();
        }
        if !endpoint.has_portable_host() && !is_same_host {
            endpoint.host.clone_from(&address.host);
        }
        bound.push(endpoint.text());
        if Host::new(&endpoint.host) != address.host() && may_advertise {
            endpoint.host.clone_from(&address.host);
            advertised.push(endpoint.text());
        }
    }

    file.set_list(LISTENERS, &bound);
    file.set_list(ADVERTISED, &advertised);
}
