//! The addresses at which this node reaches the voters, and at which they reach this node.

use super::endpoints::is_local;
use super::{Source, Voters};
use crate::raft::config::RaftConfig;
use crate::raft::messages::{Endpoint, LeaderHint, VoterNode};
use crate::raft::output::{Peer, PeerName};
use crate::raft::roles::Follower;
use crate::types::{Epoch, NodeId};

impl Voters {
    /// The endpoints that this node names as the leader. In a static quorum, the election has
    /// tested the listed address, and nothing has tested the advertised one. A listed `localhost`
    /// would not serve the brokers of a single controller.
    pub(in crate::raft) fn own_endpoints<'a>(
        &'a self,
        config: &'a RaftConfig,
    ) -> impl Iterator<Item = &'a Endpoint> {
        let listed = match self.source() {
            Source::Static => self.endpoints(config.node.id),
            _ => &[],
        };
        config
            .endpoints
            .iter()
            .map(move |advertised @ (listener, ..)| {
                let same = listed
                    .iter()
                    .find(|(name, host, _)| name == listener && !is_local(host));
                same.unwrap_or(advertised)
            })
    }

    /// Names this node as the leader of `epoch`.
    pub(in crate::raft) fn hint_as_leader(
        &self,
        config: &RaftConfig,
        epoch: Epoch,
        listener: &str,
    ) -> LeaderHint {
        LeaderHint::new(
            Some(config.node.id),
            epoch,
            self.own_endpoints(config),
            listener,
        )
    }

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
