//! The static config of a node, and what follows from it alone.

use super::messages::{Endpoint, RaftError, VoterNode, endpoint_address};
use super::output::{Peer, PeerName};
use crate::types::{ErrorCode, ReplicaKey};

/// The part of a node's static config that consensus needs.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// This node: its id and the id of its metadata log directory.
    pub node: ReplicaKey,
    pub cluster_id: String,
    /// One endpoint for each controller listener; none for an observer without listeners.
    pub endpoints: Vec<Endpoint>,
    /// `controller.quorum.election.timeout.ms`
    pub election_timeout_ms: u64,
    /// `controller.quorum.fetch.timeout.ms`
    pub fetch_timeout_ms: u64,
    /// `controller.quorum.election.backoff.max.ms`
    pub election_backoff_ms_max: u64,
    /// `controller.quorum.voters`, without directory ids. It applies until the log has a voter set.
    pub static_voters: Vec<VoterNode>,
    /// `controller.quorum.bootstrap.servers`
    pub bootstrap: Vec<(String, u16)>,
    /// `controller.quorum.request.timeout.ms`
    pub request_timeout_ms: u64,
    /// `controller.quorum.retry.backoff.ms`
    pub retry_backoff_ms: u64,
    /// `controller.quorum.fetch.max.bytes`
    pub fetch_bytes_max: u32,
    /// `controller.quorum.fetch.snapshot.max.bytes`
    pub snapshot_bytes_max: u32,
    /// `controller.quorum.auto.join.enable`
    pub auto_join: bool,
    /// The lowest and the highest kraft.version that this node supports.
    pub kraft_versions: (u16, u16),
    /// The seed for this process's random timeouts.
    pub seed: u64,
}

impl RaftConfig {
    /// The value of the cluster id field in this node's requests.
    pub(super) fn request_cluster_id(&self) -> Option<String> {
        Some(self.cluster_id.clone())
    }

    /// The listener for requests between controllers: the first controller listener.
    pub(super) fn peer_listener(&self) -> &str {
        let first = self.endpoints.first();
        first.map_or("", |(name, _, _)| name)
    }

    /// Rejects a request of another cluster. As in Kafka, a request without a cluster id passes.
    pub(super) fn check_cluster(&self, cluster_id: Option<&str>) -> Result<(), RaftError> {
        match cluster_id {
            Some(id) if id != self.cluster_id => {
                Err(RaftError::Top(ErrorCode::InconsistentClusterId))
            }
            _ => Ok(()),
        }
    }

    /// Whether this node has no listener, so that it can never become a voter.
    pub(super) const fn only_observes(&self) -> bool {
        self.endpoints.is_empty()
    }

    /// The bootstrap servers other than this node.
    pub(super) fn bootstrap_peers(&self) -> Vec<Peer> {
        let is_local = |peer: &Peer| {
            let mut endpoints = self.endpoints.iter();
            endpoints.any(|endpoint| endpoint_address(endpoint) == peer.address())
        };

        let servers = self.bootstrap.iter().enumerate();
        servers
            .map(|(index, (host, port))| Peer {
                name: PeerName::Bootstrap(index),
                host: host.clone(),
                port: *port,
            })
            .filter(|peer| !is_local(peer))
            .collect()
    }

    /// The time that the transfer of one response should take at most.
    pub(super) fn transfer_target_ms(&self) -> u64 {
        self.fetch_timeout_ms.min(self.request_timeout_ms) / 2
    }

    /// The entry that this node should have in the voter set.
    pub(super) fn local_voter_entry(&self) -> VoterNode {
        VoterNode {
            key: self.node,
            endpoints: self.endpoints.clone(),
            kraft_versions: self.kraft_versions,
        }
    }

    /// Whether `entry` has this node's current key and versions, and these `endpoints`. Their order
    /// does not matter.
    pub(super) fn is_entry_current(&self, entry: &VoterNode, endpoints: &[Endpoint]) -> bool {
        entry.key == self.node
            && entry.kraft_versions == self.kraft_versions
            && (entry.endpoints == endpoints
                || in_canonical_order(&entry.endpoints) == in_canonical_order(endpoints))
    }
}

/// The endpoints with their listener names in upper case, sorted.
fn in_canonical_order(endpoints: &[Endpoint]) -> Vec<Endpoint> {
    let mut sorted: Vec<Endpoint> = endpoints
        .iter()
        .map(|(name, host, port)| (name.to_uppercase(), host.clone(), *port))
        .collect();
    sorted.sort_unstable();
    sorted
}
