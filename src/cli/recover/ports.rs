//! Probes the ports of the nodes in a copy of the metadata, to find those that still run.

use kraftd_core::image::{Endpoint, Image};
use kraftd_core::raft::VoterNode;
use kraftd_core::types::{NodeId, PortState};
use kraftd_shell::config::HostPort;
use kraftd_shell::server::brokers::port_states;

use crate::cli::network;

/// An address at which a node listens, with the node's id.
pub(super) type NodeAddress = (NodeId, HostPort);

/// The addresses in a node's registration.
pub(super) fn of_registration(
    id: NodeId,
    endpoints: &[Endpoint],
) -> impl Iterator<Item = NodeAddress> {
    endpoints.iter().map(move |endpoint| {
        let host = endpoint.host.clone();
        let port = endpoint.port;
        (id, HostPort { host, port })
    })
}

pub(super) fn of_brokers(image: &Image) -> impl Iterator<Item = NodeAddress> {
    let brokers = image.brokers().values();
    brokers.flat_map(|node| of_registration(node.id, &node.endpoints))
}

pub(super) fn of_voters(voters: &[VoterNode]) -> impl Iterator<Item = NodeAddress> {
    voters.iter().flat_map(|voter| {
        let endpoints = voter.endpoints.iter().cloned();
        endpoints.map(|(_, host, port)| (voter.key.id, HostPort { host, port }))
    })
}

/// Tries to connect to each address, and returns whether it accepts, refuses or stays silent.
pub(super) fn probe(
    ports: impl Iterator<Item = NodeAddress>,
) -> anyhow::Result<Vec<(NodeId, HostPort, PortState)>> {
    Ok(network::block_on(port_states(ports.collect()))?)
}
