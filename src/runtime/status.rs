//! Publishes the status of the node, with what only the shell knows.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use kraftd_core::node::{Connection, Node, Reachability, Replica, Status};
use kraftd_core::raft::{DescribeQuorumResponse, PeerName, RoleName};
use kraftd_core::types::protection::Standing;
use kraftd_core::types::report::NodeReport;
use kraftd_core::types::{Epoch, Instant, NodeId, Now, Timestamp};
use kraftd_shell::client::{PeerStatus, Peers};
use kraftd_shell::net::Tls;
use kraftd_shell::server::refusals::refusals;

use super::clock::milliseconds;
use crate::observer::source::live::Live;
use crate::observer::tree::Provenance;

/// The time between two statuses, in milliseconds.
const PERIOD_MS: u64 = 250;
/// The maximum age of a DescribeQuorum response whose progress of other replicas is shown.
const DESCRIBED_MS_MAX: u64 = 5_000;

/// What [`super::prober`] finds out over the network.
#[derive(Default)]
pub(super) struct Probed {
    /// The last response of the leader to DescribeQuorum, with its time.
    pub(super) described: ArcSwapOption<(tokio::time::Instant, DescribeQuorumResponse)>,
    pub(super) reachability: ArcSwap<Reachability>,
    /// For each voter, whether it runs kraftd; see [`Status::is_kraftd_by_node`].
    pub(super) is_kraftd: ArcSwap<BTreeMap<NodeId, bool>>,
    /// The protections that each voter reports; see [`Status::protections`].
    pub(super) protections: ArcSwap<BTreeMap<NodeId, Arc<[Standing]>>>,
}

/// Takes the status regularly, and at once when the role or the leader changes.
#[derive(Default)]
pub(super) struct Reporter {
    started: Now,
    pub(super) next: Instant,
    pub(super) probed: Arc<Probed>,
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
        (self.next, self.last) = (now.instant.plus_ms(PERIOD_MS), state);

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
            add_described(&mut status, described);
        }
        self.add_connections(&mut status, now, peers.status());
        Some(status)
    }

    fn add_connections(&mut self, status: &mut Status, now: Now, peers: Vec<PeerStatus>) {
        let before = std::mem::take(&mut self.failing_since);
        for peer in peers {
            let since = before.get(&peer.name).copied().unwrap_or(now.instant);
            let failing_since = peer.error.is_some().then_some(since);
            if failing_since.is_some() {
                self.failing_since.insert(peer.name, since);
            }

            let ago = peer.seen.and_then(|ago| ago.as_millis().try_into().ok());
            let connection = Connection {
                is_open: peer.connected.is_some(),
                error: peer.error,
                failing_since: failing_since.map(|since| now.wall_at(since)),
                last_response: ago.map(|ms: i64| Timestamp(status.at.0 - ms)),
            };

            let address = Replica::address(&peer.host, peer.port);
            // An observer of a static quorum calls the voters as bootstrap servers.
            let voter = status.voters.iter_mut().find(|voter| {
                peer.name == PeerName::Node(voter.id) || voter.address.as_ref() == Some(&address)
            });
            let is_older = |known: &Connection| known.last_response < connection.last_response;
            if let Some(voter) = voter
                && voter.connection.as_ref().is_none_or(is_older)
            {
                voter.connection = Some(connection.clone());
            }
            if matches!(peer.name, PeerName::Bootstrap(_)) {
                status.bootstrap_servers.push((address, connection));
            }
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
fn add_described(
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
        voter.address = endpoint.map(|(_, host, port)| Replica::address(host, *port));
    }

    let age_ms = milliseconds(at.elapsed());
    let is_recent = age_ms < DESCRIBED_MS_MAX;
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
