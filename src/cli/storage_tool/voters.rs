//! The voters of a new dynamic quorum (KIP-853).

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use anyhow::{Context as _, bail};
use kraftd_core::records::ControlRecord;
use kraftd_core::records::control::{
    KRaftVersion, KRaftVersionFeature, KRaftVoter, KRaftVoters, VoterEndpoint,
};
use kraftd_core::types::ids::parse_base64url;
use kraftd_core::types::{NodeId, Uuid};
use kraftd_shell::config::{Config, own_host};

/// A voter of `--initial-controllers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Voter {
    pub(super) directory: Uuid,
    pub(super) host: String,
    pub(super) port: u16,
}

/// The host of a voter that `--initial-controllers` gives none.
const LOCAL: &str = "localhost";

/// Parses `ID@HOST:PORT:DIRECTORY_ID,...`.
///
/// # Errors
/// A voter is invalid, or an id occurs twice.
pub(super) fn parse(text: &str) -> anyhow::Result<BTreeMap<NodeId, Voter>> {
    let mut voters = BTreeMap::new();
    for part in text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let (id, voter) = parse_one(part)?;
        if voters.insert(id, voter).is_some() {
            bail!("Node id {id} was specified more than once.");
        }
    }
    Ok(voters)
}

fn parse_one(text: &str) -> anyhow::Result<(NodeId, Voter)> {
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

    let (host, rest) = match rest.strip_prefix('[') {
        Some(rest) => {
            let missing = "Hostname began with left bracket, but no right bracket was found.";
            let (host, rest) = rest.split_once(']').context(missing)?;
            (
                host,
                rest.strip_prefix(':')
                    .context("No colon following hostname could be found.")?,
            )
        }
        None => rest
            .split_once(':')
            .context("No colon following hostname could be found.")?,
    };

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
    Ok((
        NodeId(id),
        Voter {
            directory,
            host: as_java_writes(host),
            port,
        },
    ))
}

/// The host in Java's form, with IPv6 addresses in full.
fn as_java_writes(host: &str) -> String {
    if host.is_empty() {
        return LOCAL.to_owned();
    }
    match host.parse::<Ipv6Addr>() {
        Ok(address) => {
            let groups = address.segments();
            groups.map(|group| format!("{group:x}")).join(":")
        }
        Err(_) => host.to_owned(),
    }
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
        host: as_java_writes(host),
        port: endpoint.port,
    })
}

/// The control records of the snapshot 0-0: kraft.version 1, and the voters, if given.
pub(super) fn control(
    voters: Option<&BTreeMap<NodeId, Voter>>,
    listener: &str,
) -> Vec<ControlRecord> {
    let mut records = vec![ControlRecord::KRaftVersion(KRaftVersion {
        k_raft_version: 1,
        ..KRaftVersion::default()
    })];
    if let Some(voters) = voters {
        let voter = |(id, voter): (&NodeId, &Voter)| KRaftVoter {
            voter_id: id.0,
            voter_directory_id: voter.directory,
            endpoints: vec![VoterEndpoint {
                name: listener.to_owned(),
                host: voter.host.clone(),
                port: voter.port,
                ..VoterEndpoint::default()
            }],
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: 0,
                max_supported_version: 1,
                ..KRaftVersionFeature::default()
            },
            ..KRaftVoter::default()
        };
        records.push(ControlRecord::KRaftVoters(KRaftVoters {
            voters: voters.iter().map(voter).collect(),
            ..KRaftVoters::default()
        }));
    }
    records
}
