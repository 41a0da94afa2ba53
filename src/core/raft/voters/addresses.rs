//! The addresses at which this node reaches the voters, and at which they reach this node.

use super::endpoints::is_local_host;
use super::{VoterSetSource, Voters};
use crate::raft::config::RaftConfig;
use crate::raft::messages::{Endpoint, LeaderHint, VoterNode};
use crate::raft::output::{Peer, PeerName};
use crate::raft::roles::Follower;
use crate::types::{Epoch, NodeId};

impl Voters {
    /// The endpoints that this node names as its own while it leads, one for each listener.
    pub(in crate::raft) fn local_endpoints<'a>(
        &'a self,
        config: &'a RaftConfig,
    ) -> impl Iterator<Item = &'a Endpoint> {
        // In a static quorum, the election has tested the address in `controller.quorum.voters`,
        // and nothing has tested the advertised one.
        let listed = match self.source() {
            VoterSetSource::Static => self.endpoints(config.node.id),
            _ => &[],
        };

        // But a listed `localhost` would not serve the brokers of a single controller.
        config.endpoints.iter().map(move |advertised| {
            let (listener, ..) = advertised;
            listed
                .iter()
                .find(|(name, host, _)| name == listener && !is_local_host(host))
                .unwrap_or(advertised)
        })
    }

    /// This node as the leader of `epoch` for a response, with its endpoint on `listener`.
    pub(in crate::raft) fn hint_as_leader(
        &self,
        config: &RaftConfig,
        epoch: Epoch,
        listener: &str,
    ) -> LeaderHint {
        let endpoints = self.local_endpoints(config);
        LeaderHint::new(Some(config.node.id), epoch, endpoints, listener)
    }

    /// Selects from the `endpoints` of node `id` the address that this node connects to: the one on
    /// this node's first controller listener.
    pub(in crate::raft) fn peer_at(
        &self,
        config: &RaftConfig,
        id: NodeId,
        endpoints: &[Endpoint],
    ) -> Option<Peer> {
        let listener = config.peer_listener();
        let on_listener = |listener: &str| endpoints.iter().find(|(name, ..)| name == listener);

        // A node that only observes has no listener. It takes the only endpoint, or the one on the
        // listener of its bootstrap servers.
        let (_, host, port) = match (on_listener(listener), endpoints) {
            (None, [only]) if listener.is_empty() => only,
            (None, _) if listener.is_empty() => on_listener(self.bootstrap_listener(config)?)?,
            (found, _) => found?,
        };
        Some(Peer {
            name: PeerName::Node(id),
            host: host.clone(),
            port: *port,
        })
    }

    /// The name of the listener on which a voter has the address of one of the bootstrap servers.
    fn bootstrap_listener(&self, config: &RaftConfig) -> Option<&str> {
        let is_bootstrap_server = |(_, host, port): &&Endpoint| {
            let mut servers = config.bootstrap.iter();
            servers.any(|(server_host, server_port)| server_host == host && server_port == port)
        };

        let mut endpoints = self.nodes().iter().flat_map(|voter| &voter.endpoints);
        let (listener, ..) = endpoints.find(is_bootstrap_server)?;
        Some(listener)
    }

    /// The other voters that have an address for this node, each with that address.
    pub(in crate::raft) fn peers(&self, config: &RaftConfig) -> Vec<(VoterNode, Peer)> {
        let peers = self.others(config.node.id).filter_map(|voter| {
            let peer = self.peer_at(config, voter.key.id, &voter.endpoints)?;
            Some((voter.clone(), peer))
        });
        peers.collect()
    }

    /// The address of a follower's leader: the one that it has learned, or else the one in the
    /// voter set.
    pub(in crate::raft) fn leader_peer(
        &self,
        config: &RaftConfig,
        follower: &Follower,
    ) -> Option<Peer> {
        let leader = follower.leader;
        self.peer_at(config, leader, &follower.leader_endpoints)
            .or_else(|| self.peer_at(config, leader, self.endpoints(leader)))
    }
}
