//! The addresses at which this node reaches the voters.

use super::Voters;
use crate::raft::config::RaftConfig;
use crate::raft::messages::{Endpoint, VoterNode};
use crate::raft::output::{Peer, PeerName};
use crate::raft::roles::Follower;
use crate::types::NodeId;

impl Voters {
    /// The one of a node's `endpoints` that this node connects to.
    pub(in crate::raft) fn peer_at(
        &self,
        config: &RaftConfig,
        id: NodeId,
        endpoints: &[Endpoint],
    ) -> Option<Peer> {
        let listener = config.peer_listener();
        let named = |listener: &str| endpoints.iter().find(|(name, ..)| name == listener);
        let (_, host, port) = match (named(listener), endpoints) {
            (None, [only]) if listener.is_empty() => only,
            (None, _) if listener.is_empty() => named(self.bootstrap_listener(config)?)?,
            (found, _) => found?,
        };
        Some(Peer {
            name: PeerName::Node(id),
            host: host.clone(),
            port: *port,
        })
    }

    /// For a node without listeners: the listener on which a voter is a bootstrap server.
    fn bootstrap_listener(&self, config: &RaftConfig) -> Option<&str> {
        let servers = &config.bootstrap;
        let mut endpoints = self.nodes().iter().flat_map(|it| &it.endpoints);
        let found = endpoints.find(|(_, h, p)| servers.iter().any(|it| (&it.0, &it.1) == (h, p)));
        found.map(|(name, ..)| name.as_str())
    }

    /// The other voters that this node can connect to.
    pub(in crate::raft) fn peers(&self, config: &RaftConfig) -> Vec<(VoterNode, Peer)> {
        let others = self.others(config.node.id);
        let peers = others.filter_map(|node| {
            let peer = self.peer_at(config, node.key.id, &node.endpoints)?;
            Some((node.clone(), peer))
        });
        peers.collect()
    }

    /// The leader of `role`, if its endpoint is known.
    pub(in crate::raft) fn leader_peer(
        &self,
        config: &RaftConfig,
        role: &Follower,
    ) -> Option<Peer> {
        self.peer_at(config, role.leader, &role.endpoints)
            .or_else(|| self.peer_at(config, role.leader, self.endpoints(role.leader)))
    }
}
