//! The voters of a new dynamic quorum (KIP-853).

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use kraftd_config::{Config, own_host};
use kraftd_core::disk::control::to_wire;
use kraftd_core::raft::{ControlRecord, VoterNode};
use kraftd_core::records;
use kraftd_core::types::ids::parse_base64url;
use kraftd_core::types::{NodeId, ReplicaKey, Uuid, java_ip_address, parse_ip_address};

/// A voter of `--initial-controllers`.
pub(super) struct Voter {
    pub(super) directory: Uuid,
    pub(super) host: String,
    pub(super) port: u16,
}

/// The host of a voter that `--initial-controllers` gives none.
const DEFAULT_HOST: &str = "localhost";

/// Parses `ID@HOST:PORT:DIRECTORY_ID,...`.
///
/// # Errors
/// A voter is invalid, or an id occurs twice.
pub(super) fn parse(text: &str) -> anyhow::Result<BTreeMap<NodeId, Voter>> {
    let mut voters = BTreeMap::new();
    let parts = text.split(',').map(str::trim);
    for part in parts.filter(|part| !part.is_empty()) {
        let (id, voter) = parse_voter(part)?;
        if voters.insert(id, voter).is_some() {
            bail!("Node id {id} was specified more than once.");
        }
    }
    Ok(voters)
}

fn parse_voter(text: &str) -> anyhow::Result<(NodeId, Voter)> {
    let (id, rest) = text
        .split_once('@')
        .context("No @ found in dynamic voter string.")?;
    let id: i32 = id
        .parse()
        .ok()
        .with_context(|| format!("Failed to parse node id in dynamic voter string: {id}"))?;
    if id < 0 {
        bail!("Invalid negative node id {id} in dynamic voter string.");
    }

    let host_and_rest = match rest.strip_prefix('[') {
        Some(rest) => {
            let missing = "Hostname began with left bracket, but no right bracket was found.";
            let (host, rest) = rest.split_once(']').context(missing)?;
            rest.strip_prefix(':').map(|rest| (host, rest))
        }
        None => rest.split_once(':'),
    };
    let (host, rest) = host_and_rest.context("No colon following hostname could be found.")?;

    let (port, directory) = rest
        .split_once(':')
        .context("No colon following port could be found.")?;
    let port = port
        .parse()
        .ok()
        .with_context(|| format!("Failed to parse port in dynamic voter string: {port}"))?;
    let directory = parse_base64url(directory).with_context(|| {
        format!("Failed to parse directory ID in dynamic voter string: {directory}")
    })?;

    let voter = Voter {
        directory,
        host: host_in_java_format(host),
        port,
    };
    Ok((NodeId(id), voter))
}

/// The host in Java's form, with IPv6 addresses in full.
fn host_in_java_format(host: &str) -> String {
    if host.is_empty() {
        return DEFAULT_HOST.to_owned();
    }

    // An IPv6 address with a zone (`%eth0`) stays as it is, because formatting would drop the zone.
    let address = parse_ip_address(host).filter(|_| !host.contains('%'));
    address.map_or_else(|| host.to_owned(), java_ip_address)
}

/// This controller as the only voter, with the endpoint of the first controller listener.
///
/// # Errors
/// If the configuration names no controller listener.
pub(super) fn standalone(config: &Config, directory: Uuid) -> anyhow::Result<Voter> {
    let endpoint = config
        .advertised_listeners
        .first()
        .context("None of this node's listeners is in controller.listener.names.")?;
    let host = endpoint
        .host
        .as_deref()
        .unwrap_or_else(|| own_host::canonical());
    Ok(Voter {
        directory,
        host: host_in_java_format(host),
        port: endpoint.port,
    })
}

/// The control records of the snapshot 0-0: kraft.version 1, and the voters, if given.
pub(super) fn control_records(
    voters: Option<&BTreeMap<NodeId, Voter>>,
    listener: &str,
) -> Vec<records::ControlRecord> {
    let node = |(&id, voter): (&NodeId, &Voter)| VoterNode {
        key: ReplicaKey {
            id,
            directory: voter.directory,
        },
        endpoints: vec![(listener.to_owned(), voter.host.clone(), voter.port)],
        kraft_versions: (0, 1),
    };

    let mut records = vec![ControlRecord::KraftVersion(1)];
    records.extend(voters.map(|voters| ControlRecord::Voters(voters.iter().map(node).collect())));
    records.iter().map(to_wire).collect()
}
