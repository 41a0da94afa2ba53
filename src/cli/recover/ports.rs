//! Which nodes of a copy of the metadata still listen.

use kraftd_core::image::{Endpoint, Image};
use kraftd_core::raft::VoterNode;
use kraftd_core::types::{NodeId, PortState};
use kraftd_shell::config::HostPort;
use kraftd_shell::server::brokers::port_states;

use crate::cli::network;

pub(super) type Port = (NodeId, HostPort);

pub(super) fn registered(id: NodeId, endpoints: &[Endpoint]) -> impl Iterator<Item = Port> {
    endpoints.iter().map(move |endpoint| {
        let (host, port) = (endpoint.host.clone(), endpoint.port);
        (id, HostPort { host, port })
    })
}

pub(super) fn of_brokers(image: &Image) -> impl Iterator<Item = Port> {
    let brokers = image.brokers().values();
    brokers.flat_map(|node| registered(node.id, &node.endpoints))
}

pub(super) fn of_voters(voters: &[VoterNode]) -> impl Iterator<Item = Port> {
    voters.iter().flat_map(|voter| {
        let endpoints = voter.endpoints.iter().cloned();
        endpoints.map(|(_, host, port)| (voter.key.id, HostPort { host, port }))
    })
}

pub(super) fn probe(
    ports: impl Iterator<Item = Port>,
) -> anyhow::Result<Vec<(NodeId, HostPort, PortState)>> {
    Ok(network::block_on(port_states(ports.collect()))?)
}
