//! Finds out what a follower cannot see itself: the progress of the other replicas, and whether
//! other voters can connect and authenticate to it.
//!
//! A kraftd leader stays connected to every voter and reports the result with DescribeQuorum. A
//! Java leader does neither. Then the evidence is a request that another voter has sent, or a
//! connection of this node to its own address, with the credentials that it uses for the others.

use std::sync::Arc;
use std::time::Duration;

use kraftd_config::{Config, HostPort};
use kraftd_core::node::{Reachability, Status};
use kraftd_core::raft::{DescribeQuorumResponse, LocalStatus, RaftError};
use kraftd_core::types::silence::VOTER_UNREACHABLE_MS;
use kraftd_core::types::{ErrorCode, NodeId};
use kraftd_network::client::PeerSettings;
use kraftd_network::client::peer::Connection;
use tokio::time::{Instant, sleep};

use super::status::ProbeResults;
use crate::inspection::source::live::Live;

/// How often the prober checks whether a request is due.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between two DescribeQuorum requests, and the first backoff after a failure.
const DESCRIBE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between two DescribeQuorum requests while readiness waits for the response.
const FAST_DESCRIBE_INTERVAL: Duration = Duration::from_millis(200);
/// The longest backoff after failures, because the other side may log each one.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// The backoff after DescribeQuorum was denied for lack of permission.
const DENIED_BACKOFF: Duration = Duration::from_secs(300);

/// When to send the next request.
struct RequestSchedule {
    next: Instant,
    backoff: Duration,
}

impl RequestSchedule {
    fn after(pause: Duration) -> Self {
        Self {
            next: Instant::now() + pause,
            backoff: DESCRIBE_INTERVAL,
        }
    }

    fn is_due(&self) -> bool {
        self.next <= Instant::now()
    }

    fn back_off(&mut self) {
        self.next = Instant::now() + self.backoff;
        self.backoff = BACKOFF_MAX.min(self.backoff * 2);
    }
}

pub(super) struct Prober {
    live: Arc<Live>,
    peers: PeerSettings,
    probed: Arc<ProbeResults>,
    /// This node's entry of `controller.quorum.voters`.
    static_address: Option<HostPort>,
    /// The leader of the last DescribeQuorum, and the open connection to it.
    leader: Option<HostPort>,
    connection: Option<Connection>,
    /// Whether the leader's last response had the state of its connections.
    is_reported: bool,
    describe: RequestSchedule,
    self_test: RequestSchedule,
}

impl Prober {
    pub(super) fn new(
        config: &Config,
        live: Arc<Live>,
        peers: PeerSettings,
        probed: Arc<ProbeResults>,
    ) -> Self {
        Self {
            live,
            peers,
            probed,
            static_address: config.own_voter_address().cloned(),
            leader: None,
            connection: None,
            is_reported: false,
            describe: RequestSchedule::after(Duration::ZERO),
            self_test: RequestSchedule::after(Duration::ZERO),
        }
    }

    /// Runs the probes. It sends requests only while a leader responds to this node's fetches, so
    /// it adds nothing to their failures.
    pub(super) async fn run(mut self) {
        loop {
            let status = self.live.status();
            let endpoint = self.live.published().leader_endpoint.clone();
            if let (Some(id), Some((host, port))) = (status.leader, endpoint) {
                self.describe_if_due(id, HostPort { host, port }, &status)
                    .await;
                if !self.is_reported && self.needs_reachability_test(&status) {
                    self.test_own_listener(&status).await;
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn needs_reachability_test(&self, status: &Status) -> bool {
        status.is_voter() && **self.probed.reachability.load() != Reachability::Confirmed
    }

    async fn describe_if_due(&mut self, id: NodeId, leader: HostPort, status: &Status) {
        if self.leader.as_ref() != Some(&leader) {
            (self.leader, self.connection) = (Some(leader.clone()), None);
            (self.describe, self.is_reported) = (RequestSchedule::after(Duration::ZERO), false);
        }
        if !self.describe.is_due() {
            return;
        }

        // The response is dated from its request, so that a slow response does not look fresh.
        let at = Instant::now();
        match self.describe_quorum(id, &leader).await {
            Some(response) if response.error == RaftError::None => {
                self.is_reported = response.local_status.is_some();
                let view = response.local_status.as_deref();
                if let Some(found) = view.and_then(|view| reported_reachability(view, status)) {
                    self.set_reachability(found);
                }
                self.probed.described.store(Some(Arc::new((at, response))));

                self.describe = if self.is_reported && self.needs_reachability_test(status) {
                    RequestSchedule::after(FAST_DESCRIBE_INTERVAL)
                } else {
                    RequestSchedule::after(DESCRIBE_INTERVAL)
                };
            }
            Some(response) if response.error.code() == ErrorCode::ClusterAuthorizationFailed => {
                tracing::info!(
                    "The lag of other replicas is unknown without the DESCRIBE permission on the \
                     cluster"
                );
                (self.describe, self.is_reported) = (RequestSchedule::after(DENIED_BACKOFF), false);
            }
            _ => self.describe.back_off(),
        }
    }

    async fn describe_quorum(
        &mut self,
        id: NodeId,
        leader: &HostPort,
    ) -> Option<DescribeQuorumResponse> {
        let mut connection = match self.connection.take().filter(Connection::is_reusable) {
            Some(connection) => connection,
            None => Connection::open_to_leader(&self.peers, id, leader)
                .await
                .ok()?,
        };

        // After an error, the connection is dropped, and the next request opens a new one.
        let response = connection.describe_quorum().await.ok()?;
        self.connection = Some(connection);
        Some(response)
    }

    /// Tests whether this node can connect to its own listener. A request of another voter
    /// outweighs a failed test: some networks, truststores and lists of users admit every node but
    /// this one.
    async fn test_own_listener(&mut self, status: &Status) {
        if status.has_election_request {
            return self.set_reachability(Reachability::Confirmed);
        }
        let Some(address) = self.own_address(status) else {
            return;
        };
        if !self.self_test.is_due() {
            return;
        }

        match Connection::open(&self.peers, &address).await {
            Ok(_) => self.set_reachability(Reachability::Confirmed),
            Err(error) => {
                self.self_test.back_off();
                let reason =
                    format!("its connection test to its own address {address} failed: {error}");
                self.set_reachability(Reachability::Failed(reason));
            }
        }
    }

    /// The address to which the other voters connect.
    fn own_address(&self, status: &Status) -> Option<HostPort> {
        if status.kraft_version == 0 && self.static_address.is_some() {
            return self.static_address.clone();
        }

        let (host, port) = self.peers.own.first()?.clone();
        Some(HostPort { host, port })
    }

    fn set_reachability(&self, reachability: Reachability) {
        self.probed.reachability.store(Arc::new(reachability));
    }
}

/// What the leader reports about its connection to this node; `None` if nothing yet.
fn reported_reachability(view: &LocalStatus, own: &Status) -> Option<Reachability> {
    let mut voters = view.voters.iter();
    let voter = voters.find(|voter| voter.key.id == own.node_id)?;
    let Some(silent_ms) = voter.silent_ms else {
        return Some(Reachability::Confirmed);
    };

    // The leader's `silent_ms` can include time before this process started, which does not count.
    let waited_ms = silent_ms.unsigned_abs().min(own.uptime_ms);
    (waited_ms > VOTER_UNREACHABLE_MS).then(|| {
        Reachability::Failed(format!(
            "the leader, node {}, cannot connect or authenticate to it; the leader's log gives the \
             reason",
            view.key.id
        ))
    })
}
