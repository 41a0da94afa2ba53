//! Publishes the status of the node, and adds what the core does not know, such as the state of
//! connections and certificates.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use kraftd_core::node::{Connection, Node, Reachability, Replica, Status};
use kraftd_core::raft::{DescribeQuorumResponse, PeerName, RoleName};
use kraftd_core::types::protection::ProtectionStatus;
use kraftd_core::types::report::NodeReport;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{Epoch, HostPort, Instant, NodeId, Now, Timestamp};
use kraftd_diagnosis::facts::quorum::Contact;
use kraftd_diagnosis::health;
use kraftd_network::client::{PeerStatus, Peers};
use kraftd_network::server::refusals::refusals;
use kraftd_security::transport::Tls;

use super::clock::milliseconds;
use crate::inspection::source::live::Live;
use crate::inspection::tree::Provenance;

/// The time between two updates of the published status, in milliseconds.
const PUBLISH_INTERVAL_MS: u64 = 250;
/// The maximum age of a DescribeQuorum response whose progress of other replicas is shown.
const DESCRIBE_QUORUM_AGE_MS_MAX: u64 = 5_000;

/// What [`super::prober`] finds out over the network.
#[derive(Default)]
pub(super) struct ProbeResults {
    /// The last response of the leader to DescribeQuorum, with its time.
    pub(super) described: ArcSwapOption<(tokio::time::Instant, DescribeQuorumResponse)>,
    pub(super) reachability: ArcSwap<Reachability>,
    /// For each voter, whether it runs kraftd; see [`Status::is_kraftd_by_node`].
    pub(super) is_kraftd: ArcSwap<BTreeMap<NodeId, bool>>,
    /// The protections that each voter reports; see [`Status::protections`].
    pub(super) protections: ArcSwap<BTreeMap<NodeId, Arc<[ProtectionStatus]>>>,
}

/// Takes the status regularly, and at once when the role or the leader changes.
#[derive(Default)]
pub(super) struct Reporter {
    started: Now,
    pub(super) next: Instant,
    pub(super) probed: Arc<ProbeResults>,
    /// The listeners with TLS, by name.
    pub(super) tls: Vec<(String, Tls)>,
    /// The last status's role, epoch and leader, and whether the node was active and current.
    last: (RoleName, Epoch, Option<NodeId>, bool, bool),
    failing_since: BTreeMap<PeerName, Instant>,
}

impl Reporter {
    pub(super) fn new(started: Now) -> Self {
        Self {
            started,
            ..Self::default()
        }
    }

    /// A new status, if one is due.
    pub(super) fn take(&mut self, now: Now, node: &mut Node, peers: &Peers) -> Option<Status> {
        let published = node.published();
        let leader = node.responding_leader(now);
        let state = (
            published.role.clone(),
            published.epoch,
            leader,
            published.is_active,
            published.is_current,
        );
        if now.instant < self.next && state == self.last {
            return None;
        }
        (self.next, self.last) = (now.instant.plus_ms(PUBLISH_INTERVAL_MS), state);

        let mut status = node.status(now);
        status.started_at = self.started.wall;
        status.uptime_ms = now.instant.since(self.started.instant);
        status.leader_since = status.leader_since.max(now.wall_at(self.started.instant));

        // Voters that fetch from this node have connected and authenticated.
        if status.is_active {
            let confirmed = Arc::new(Reachability::Confirmed);
            self.probed.reachability.store(confirmed);
        }
        status.reachability = Reachability::clone(&self.probed.reachability.load());
        status.is_kraftd_by_node = BTreeMap::clone(&self.probed.is_kraftd.load());
        status.protections = BTreeMap::clone(&self.probed.protections.load());
        status.is_kraftd_by_node.insert(status.node_id, true);
        status.refusals = refusals().report(status.node_id, tokio::time::Instant::now(), status.at);

        let expiring = self.tls.iter().filter_map(|(name, tls)| {
            let expiry = tls.expiry().filter(|expiry| expiry.is_overdue(now.wall))?;
            Some((name.clone(), expiry.end))
        });
        status.expiring_certificates = expiring.collect();

        if let Some(described) = &*self.probed.described.load() {
            add_quorum_description(&mut status, described);
        }
        self.add_connections(&mut status, now, peers);
        Some(status)
    }

    fn add_connections(&mut self, status: &mut Status, now: Now, peers: &Peers) {
        forget_ended_outages(status, peers);

        let before = std::mem::take(&mut self.failing_since);
        for peer in peers.status() {
            let since = before.get(&peer.name).copied().unwrap_or(now.instant);
            let failing_since = peer.error.is_some().then_some(since);
            if failing_since.is_some() {
                self.failing_since.insert(peer.name, since);
            }

            let ago = peer.seen.and_then(|ago| ago.as_millis().try_into().ok());
            let connection = Connection {
                is_open: peer.connected.is_some(),
                error: peer.error.clone(),
                failing_since: failing_since.map(|since| now.wall_at(since)),
                last_response: ago.map(|ms: i64| Timestamp(status.at.0 - ms)),
            };

            let address = peer.address().to_string();
            let mut voters = status.voters.iter_mut();
            let is_worse = |known: &Connection| has_better_evidence(&connection, known);
            if let Some(voter) = voters.find(|voter| is_connection_to(&peer, voter))
                && voter.connection.as_ref().is_none_or(is_worse)
            {
                voter.connection = Some(connection.clone());
            }
            if matches!(peer.name, PeerName::Bootstrap(_)) {
                status.bootstrap_servers.push((address, connection));
            }
        }
    }
}

/// Whether `peer` is a connection to `voter`. There can be two, because an observer also calls the
/// voters as bootstrap servers.
fn is_connection_to(peer: &PeerStatus, voter: &Replica) -> bool {
    peer.name == PeerName::Node(voter.id) || voter.address == Some(peer.address().to_string())
}

/// Whether `connection` shows the state of a voter better than `other`, a second connection to the
/// same voter.
fn has_better_evidence(connection: &Connection, other: &Connection) -> bool {
    // If both fail, the first failure is the start of the outage, unless the voter has responded on
    // the other connection since.
    if let (Some(since), Some(other_since)) = (connection.failing_since, other.failing_since) {
        return if since < other_since {
            other.last_response <= Some(since)
        } else {
            connection.last_response > Some(other_since)
        };
    }

    let last_event =
        |connection: &Connection| connection.failing_since.or(connection.last_response);
    last_event(connection) > last_event(other)
}

/// Whether the leader reports that the voter has missed several fetches.
pub(super) fn has_missed_fetches(status: &Status, voter: &Replica) -> bool {
    let contact = health::reported_progress(status, voter).contact(STOP_EVIDENCE_MS);
    health::leader_progress(status).is_some() && contact == Contact::NotFetching
}

/// Ends the failures of connections that this node no longer tries.
///
/// While there is a leader, a node that is not a voter connects to no other controller, so it does
/// not notice when one comes back. The time and the cause of that outage would then be shown for
/// the next one. So such a failure lasts only while the leader confirms that the voter is missing.
fn forget_ended_outages(status: &Status, peers: &Peers) {
    let Some(leader) = status.leader else {
        return;
    };

    for peer in peers.status() {
        let mut voters = status.voters.iter();
        let is_missing =
            voters.any(|voter| is_connection_to(&peer, voter) && has_missed_fetches(status, voter));
        // A failure of the connection to the leader is the start of an outage.
        if peer.error.is_some() && !is_missing && peer.name != PeerName::Node(leader) {
            peers.forget_untested_failure(peer.name);
        }
    }
}

/// The report that the node adds to its own view of the quorum, so that commands show what its page
/// shows.
pub(super) fn report(live: &Live) -> NodeReport {
    let (status, now) = live.status_now();
    let last = Provenance::of(&live.published());
    let applied = last.applied();
    let brokers = live.published().image.brokers().keys().copied().collect();

    NodeReport {
        refusals: refusals().report(status.node_id, tokio::time::Instant::now(), now),
        brokers: Some(brokers),
        findings: kraftd_diagnosis::checks::node::findings_to_report(&status, applied, now),
        ..live.report(&status)
    }
}

/// Adds the voters, their addresses and their progress from the leader's DescribeQuorum response to
/// `status`. The log of a static quorum does not list its voters.
fn add_quorum_description(
    status: &mut Status,
    (at, described): &(tokio::time::Instant, DescribeQuorumResponse),
) {
    if status.voters.is_empty() {
        let voters = described.voters.iter().map(|state| Replica {
            id: state.key.id,
            directory_id: state.key.directory,
            ..Replica::default()
        });
        status.voters = voters.collect();
    }

    let voters = status.voters.iter_mut();
    for voter in voters.filter(|voter| voter.address.is_none()) {
        let node = described.nodes.iter().find(|node| node.key.id == voter.id);
        let endpoint = node.and_then(|node| node.endpoints.first());
        voter.address = endpoint.map(|(_, host, port)| HostPort::new(host, *port).to_string());
    }

    let age_ms = milliseconds(at.elapsed());
    let is_recent = age_ms < DESCRIBE_QUORUM_AGE_MS_MAX;
    if let Some(leader) = status.leader
        && is_recent
        && described.hint.epoch == status.epoch
    {
        status.add_progress(&described.voters, &described.observers);
        let is_kraftd = described.local_status.is_some();
        status.is_kraftd_by_node.insert(leader, is_kraftd);
        status.leader_quorum_description = Some(described.clone());
        status.reported_at = Some(Timestamp(status.at.0.saturating_sub_unsigned(age_ms)));

        if let Some(own) = &described.local_status
            && !status.is_active
        {
            status.broker_notes.clone_from(&own.notes);
            let refusals = own.report.refusals.iter();
            let others = refusals.filter(|refusal| refusal.controller != status.node_id);
            status.refusals.extend(others.cloned());
            status.leader_disk_overdue_ms = own.disk_overdue_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kraftd_core::raft::Peer;
    use kraftd_core::types::Offset;
    use kraftd_network::client::PeerSettings;
    use tokio::net::TcpSocket;
    use tokio::runtime::Handle;
    use tokio::task::yield_now;
    use tokio::time::timeout;

    use super::*;

    const NOW: Timestamp = Timestamp(600_000);

    /// An observer's status, in which voter 1 leads, voter 2 fetches, and voter 3 is missing.
    fn status_with_leader() -> Status {
        let voter = |id, last_fetch| Replica {
            id: NodeId(id),
            log_end: Some(Offset(1)),
            last_fetch: Some(last_fetch),
            ..Replica::default()
        };
        Status {
            at: NOW,
            leader: Some(NodeId(1)),
            voters: vec![voter(1, NOW), voter(2, NOW), voter(3, Timestamp(0))],
            ..Status::default()
        }
    }

    #[tokio::test]
    async fn outage_of_a_voter_ends_when_it_fetches_again() {
        // A port that is bound, but refuses connections.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let peer = |id| Peer {
            name: PeerName::Node(NodeId(id)),
            host: "127.0.0.1".to_owned(),
            port: socket.local_addr().unwrap().port(),
        };
        let peers = Peers::new(PeerSettings::for_brokers(), Handle::current(), |_| ());

        let mut reporter = Reporter::default();
        let mut await_unreachable = async |mut status: Status, expected: &[i32]| loop {
            yield_now().await;
            status
                .voters
                .iter_mut()
                .for_each(|voter| voter.connection = None);
            reporter.add_connections(&mut status, Now::default(), &peers);

            let failing = status.voters.iter().filter_map(|voter| {
                voter.connection.as_ref()?.failing_since?;
                Some(voter.id.0)
            });
            if Vec::from_iter(failing) == expected {
                return;
            }
        };

        let scenario = async {
            peers.keep_open(&[peer(1), peer(2), peer(3)]);
            await_unreachable(status_with_leader(), &[1, 2, 3]).await;

            peers.keep_open(&[]);
            await_unreachable(status_with_leader(), &[1, 3]).await;

            // The old failure does not come back when the quorum is lost.
            let leaderless = Status {
                leader: None,
                ..status_with_leader()
            };
            await_unreachable(leaderless, &[1, 3]).await;
        };
        timeout(Duration::from_secs(60), scenario).await.unwrap();
    }

    #[test]
    fn of_two_connections_the_one_that_shows_the_present_outage_counts() {
        let connection = |last_response, failing_since: Option<i64>| Connection {
            last_response: Some(Timestamp(last_response)),
            failing_since: failing_since.map(Timestamp),
            ..Connection::default()
        };

        for (better, worse) in [
            (connection(3, None), connection(1, Some(2))),
            (connection(1, Some(3)), connection(2, None)),
            (connection(3, Some(4)), connection(1, Some(2))),
            (connection(1, Some(3)), connection(2, Some(4))),
        ] {
            assert!(has_better_evidence(&better, &worse), "{better:?}");
            assert!(!has_better_evidence(&worse, &better), "{better:?}");
        }
    }
}
