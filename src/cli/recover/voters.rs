//! The voters of a recovered quorum.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use clap::Args;
use kraftd_config::HostPort;
use kraftd_config::voters::parse_servers;
use kraftd_core::raft::VoterNode;
use kraftd_core::raft::endpoint_address;
use kraftd_core::types::NodeId;
use kraftd_storage::backup::rebuild::Quorum;
use kraftd_storage::directory::random_id;

/// A node id from the command line, with the node's address if that changes.
type VoterEntry = (NodeId, Option<HostPort>);

/// The options that change the voters.
#[derive(Clone, Debug, Args)]
pub(super) struct VoterArgs {
    /// The new voters, separated by commas; by default the old ones. An old voter needs no address.
    #[arg(long, value_name = "ID[@HOST:PORT]", value_delimiter = ',', value_parser = parse_voter)]
    voters: Vec<VoterEntry>,
    /// The new address of a voter; may be repeated.
    #[arg(long, value_name = "ID=HOST:PORT", value_parser = parse_endpoint)]
    set_endpoint: Vec<VoterEntry>,
    /// The first name in controller.listener.names, if it changes or the voters have several
    /// listeners.
    #[arg(long, value_name = "NAME")]
    pub(super) listener: Option<String>,
}

fn parse_voter(text: &str) -> anyhow::Result<VoterEntry> {
    let (id, address) = text.split_once('@').unzip();
    parse_entry(id.unwrap_or(text), address)
        .context("write ID or ID@HOST:PORT, as in 1,4@ctl-4:9093")
}

fn parse_endpoint(text: &str) -> anyhow::Result<VoterEntry> {
    let entry = text
        .split_once('=')
        .and_then(|(id, address)| parse_entry(id, Some(address)));
    entry.context("write ID=HOST:PORT, as in 1=ctl-1:9093")
}

fn parse_entry(id: &str, address: Option<&str>) -> Option<VoterEntry> {
    let id = NodeId(id.trim().parse().ok().filter(|id| *id >= 0)?);
    let Some(address) = address else {
        return Some((id, None));
    };
    let address = parse_servers(&[address.to_owned()]).ok()?.pop()?;
    (!address.host.is_empty() && address.port != 0).then_some((id, Some(address)))
}

impl VoterArgs {
    /// Builds the new voter set. All voters get new directory ids, so that old disks do not count
    /// as voters.
    pub(super) fn new_voters(&self, old_quorum: &Quorum) -> anyhow::Result<Vec<VoterNode>> {
        let mut voters = Vec::new();
        let mut used_addresses = BTreeSet::new();
        for (id, address) in self.entries(old_quorum)? {
            let old_voter = old_quorum.voters.iter().find(|voter| voter.key.id == id);
            let mut voter = old_voter
                .cloned()
                .unwrap_or_else(|| VoterNode::without_address(id));
            voter.key.directory = random_id();
            if let Some(HostPort { host, port }) = address {
                // One listener is enough, because a voter reports its other listeners to the first
                // leader.
                voter.endpoints = vec![(self.listener(old_quorum)?, host, port)];
            }

            // A dynamic quorum takes the addresses from its voter set, so each voter needs an
            // address there. No two voters may have the same address.
            let is_controller_listener = |name: &str| {
                self.listener
                    .as_ref()
                    .is_none_or(|listener| listener.eq_ignore_ascii_case(name))
            };
            match voter
                .endpoints
                .iter()
                .find(|(name, ..)| is_controller_listener(name))
            {
                None if !old_quorum.is_static() => {
                    bail!("voter {id} has no known address: write {id}@HOST:PORT in --voters");
                }
                Some(endpoint) if !used_addresses.insert(endpoint_address(endpoint)) => {
                    bail!("two voters have the address {}", endpoint_address(endpoint));
                }
                _ => voters.push(voter),
            }
        }
        Ok(voters)
    }

    /// The id that `--voters` gives the only voter of a drill.
    pub(super) fn drill_voter(&self) -> anyhow::Result<Option<NodeId>> {
        match self.voters[..] {
            [] => Ok(None),
            [(id, None)] => Ok(Some(id)),
            _ => bail!("a drill has one voter, and stores no address: leave out --voters"),
        }
    }

    /// The ids of the new voters, each with its address if `--voters` or `--set-endpoint` gives
    /// one.
    fn entries(&self, old_quorum: &Quorum) -> anyhow::Result<BTreeMap<NodeId, Option<HostPort>>> {
        let mut entries: BTreeMap<_, _> = self.voters.iter().cloned().collect();
        if entries.len() < self.voters.len() {
            bail!("--voters has a node id twice");
        }
        if entries.is_empty() {
            entries.extend(old_quorum.voters.iter().map(|voter| (voter.key.id, None)));
        }
        if entries.is_empty() {
            bail!("the source's metadata does not list the voters: pass --voters");
        }

        for (id, address) in &self.set_endpoint {
            match entries.insert(*id, address.clone()) {
                None => bail!("node {id} is not a voter: add it with --voters"),
                Some(Some(_)) => bail!("voter {id} has two new addresses"),
                Some(None) => {}
            }
        }
        Ok(entries)
    }

    /// The name of the listener that a new address belongs to.
    fn listener(&self, old_quorum: &Quorum) -> anyhow::Result<String> {
        let endpoints = old_quorum.voters.iter().flat_map(|voter| &voter.endpoints);
        let mut listener_names: BTreeSet<_> = endpoints.map(|(name, ..)| name.clone()).collect();
        match &self.listener {
            Some(name) => Ok(name.to_uppercase()),
            None if listener_names.len() <= 1 => Ok(listener_names.pop_first().unwrap_or_default()),
            None => bail!(
                "the voters have several listeners: pass the first name in \
                 controller.listener.names with --listener"
            ),
        }
    }
}
