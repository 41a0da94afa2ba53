//! The addresses at which this node reaches the voters, and at which they reach this node.

use std::collections::BTreeSet;

use super::endpoints::is_local_host;
use super::{VoterSetSource, Voters};
use crate::raft::config::RaftConfig;
use crate::raft::messages::{Endpoint, LeaderHint, VoterNode, endpoint_address};
use crate::raft::output::{Peer, PeerName};
use crate::raft::roles::Follower;
use crate::types::{Epoch, Host, HostPort, NodeId};

/// The voters of `controller.quorum.voters`. This node has its advertised endpoints instead, if its
/// listed address may not serve the brokers.
pub(in crate::raft) fn static_voter_set(config: &RaftConfig) -> Vec<VoterNode> {
    let is_local = |endpoints: &[Endpoint]| {
        endpoints
            .iter()
            .any(|(_, host, _)| is_local_host(Host::new(host)))
    };
    let mut voters = config.static_voters.clone();

    // Several loopback addresses stand for several hosts on one machine.
    let endpoints = voters.iter().flat_map(|voter| &voter.endpoints);
    let hosts = BTreeSet::from_iter(endpoints.map(|(_, host, _)| Host::new(host)));
    let is_loopback_network = hosts.len() > 1 && hosts.into_iter().all(is_local_host);

    // No election tests the listed address of an only voter.
    let is_untested = voters.len() == 1 && !is_local(&config.endpoints);

    if let Some(voter) = voters
        .iter_mut()
        .find(|voter| voter.key.id == config.node.id)
        && (is_untested || (is_local(&voter.endpoints) && !is_loopback_network))
    {
        voter.endpoints.clone_from(&config.endpoints);
    }
    voters
}

impl Voters {
    /// The endpoints that this node names as its own while it leads, one for each listener.
    pub(in crate::raft) fn local_endpoints<'a>(
        &'a self,
        config: &'a RaftConfig,
    ) -> impl Iterator<Item = &'a Endpoint> {
        let listed = self
            .outdated_local_endpoint(config)
            .filter(|_| self.announces_listed_address());

        // Only the first listener connects the voters.
        let mut advertised = config.endpoints.iter();
        let first = advertised.next();
        listed.or(first).into_iter().chain(advertised)
    }

    /// The entry that this node gives itself in the voter set while it leads.
    pub(in crate::raft) fn local_entry_as_leader(&self, config: &RaftConfig) -> VoterNode {
        VoterNode {
            endpoints: self.local_endpoints(config).cloned().collect(),
            ..config.local_voter_entry()
        }
    }

    /// This node's endpoint in the voter set, if it is not the one that this node advertises on its
    /// first listener.
    pub(in crate::raft) fn outdated_local_endpoint(
        &self,
        config: &RaftConfig,
    ) -> Option<&Endpoint> {
        let advertised = config.endpoints.first()?;
        let mut listed = self.endpoints(config.node.id).iter();
        let on_first_listener = listed.find(|(name, ..)| name == config.peer_listener())?;

        // `format` stores an IPv6 address in full, while configs usually have the short form.
        let is_outdated = endpoint_address(on_first_listener) != endpoint_address(advertised);
        is_outdated.then_some(on_first_listener)
    }

    /// Whether a leader announces its address in the voter set instead of the one that it
    /// advertises. Nothing has tested the latter, and if the others cannot reach it, nothing is
    /// committed any more: this node has the longest log, and so wins each election.
    fn announces_listed_address(&self) -> bool {
        // An only voter has no leader that would check and record its new address.
        let has_other_voters = self.nodes().len() > 1;
        self.source() == VoterSetSource::Static
            || (has_other_voters && !self.tries_advertised_address)
    }

    /// Whether this node, as the leader, announces an address that it has yet to record.
    pub(in crate::raft) fn is_trying_new_address(&self, config: &RaftConfig) -> bool {
        self.tries_advertised_address && self.outdated_local_endpoint(config).is_some()
    }

    /// A leadership of this node has ended without a commit, so the others may not have reached the
    /// address that it announced. A voter that has really moved can lead only at its new address,
    /// so the next leadership tries the other one.
    pub(in crate::raft) fn on_leadership_without_commit(&mut self, config: &RaftConfig) {
        let is_dynamic = self.source() != VoterSetSource::Static;
        if is_dynamic && self.outdated_local_endpoint(config).is_some() {
            self.tries_advertised_address = !self.tries_advertised_address;
        }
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
        let is_bootstrap_server = |endpoint: &&Endpoint| {
            let mut servers = config.bootstrap.iter();
            servers.any(|(host, port)| HostPort::new(host, *port) == endpoint_address(endpoint))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::tests::config;

    #[test]
    fn static_leader_announces_its_listed_host_if_the_others_can_use_it() {
        // The listed hosts of the voters, the leader first, and the announced one.
        let table: [(&[&str], &str); 6] = [
            (&["c1", "c2"], "c1"),
            (&["c1"], "advertised"),
            (&["localhost", "c2"], "advertised"),
            (&["0.0.0.0", "c2"], "advertised"),
            (&["localhost", "localhost"], "advertised"),
            (&["127.0.0.2", "127.0.0.3"], "127.0.0.2"),
        ];
        for (hosts, expected) in table {
            let mut config = config(&[1, 2][..hosts.len()]);
            config.endpoints[0].1 = "advertised".to_owned();
            for (voter, host) in config.static_voters.iter_mut().zip(hosts) {
                voter.endpoints[0].1 = host.to_string();
            }

            let voters = Voters::new(static_voter_set(&config), Vec::new());
            let (_, announced, _) = voters.local_endpoints(&config).next().unwrap();
            assert_eq!(announced, expected, "{hosts:?}");
        }
    }
}
