//! Probes the ports of the nodes in a copy of the metadata, to find those that still run.

use std::collections::BTreeMap;

use kraftd_config::moved::{NodeFile, SERVERS};
use kraftd_config::voters::parse_servers;
use kraftd_config::{HostPort, SecurityProtocol};
use kraftd_core::image::{Endpoint, Image};
use kraftd_core::keys::split_list;
use kraftd_core::raft::VoterNode;
use kraftd_core::types::NodeId;

/// An address at which a node listens, with the node's id.
pub(super) type NodeAddress = (NodeId, HostPort);

/// A listener in a broker's registration.
pub(super) struct BrokerPort {
    pub(super) broker: NodeId,
    pub(super) listener: String,
    pub(super) is_plaintext: bool,
}

/// The addresses in a node's registration.
pub(super) fn of_registration(
    id: NodeId,
    endpoints: &[Endpoint],
) -> impl Iterator<Item = NodeAddress> {
    let addresses = endpoints.iter().map(|endpoint| endpoint.address());
    addresses.map(move |address| (id, address))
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

/// The listeners of all brokers in these images, by their addresses.
pub(super) fn broker_listeners(images: &[&Image]) -> BTreeMap<HostPort, BrokerPort> {
    let mut listeners = BTreeMap::new();
    for broker in images.iter().flat_map(|image| image.brokers().values()) {
        for endpoint in &broker.endpoints {
            let port = BrokerPort {
                broker: broker.id,
                listener: endpoint.name.clone(),
                is_plaintext: endpoint.security_protocol == SecurityProtocol::Plaintext.id(),
            };
            listeners.insert(endpoint.address(), port);
        }
    }
    listeners
}

/// One address of each voter and of each controller that is registered in `image`. It is the one on
/// `listener` if there is one, because a node has credentials only for that listener.
pub(super) fn of_controllers(
    voters: &[VoterNode],
    image: &Image,
    listener: Option<&str>,
) -> Vec<NodeAddress> {
    let voters = voters
        .iter()
        .map(|voter| (voter.key.id, voter.endpoints.clone()));
    let registered = image.controllers().values().map(|node| {
        let endpoints = node.endpoints.iter().cloned();
        let endpoints = endpoints.map(|endpoint| (endpoint.name, endpoint.host, endpoint.port));
        (node.id, Vec::from_iter(endpoints))
    });

    let mut addresses = Vec::new();
    for (id, endpoints) in voters.chain(registered) {
        let named = endpoints
            .iter()
            .find(|(name, ..)| Some(name.as_str()) == listener);
        if let Some((_, host, port)) = named.or_else(|| endpoints.first()).cloned() {
            addresses.push((id, HostPort { host, port }));
        }
    }
    addresses
}

/// The controllers that a `server.properties` lists. A bootstrap server has `NodeId::NONE`.
pub(super) fn of_config(config: &NodeFile) -> impl Iterator<Item = NodeAddress> {
    let servers = parse_servers(&split_list(config.get(SERVERS).unwrap_or_default()));
    let servers = servers.unwrap_or_default().into_iter();
    let servers = servers.map(|address| (NodeId::NONE, address));
    servers.chain(config.static_voters())
}
