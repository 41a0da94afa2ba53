//! Queries the other voters for their views of the quorum, so that a node's status page shows what
//! `kraftd quorum` shows. Only kraftd adds its whole view to DescribeQuorum.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::reason::{CallStep, Reason};
use kraftd_core::node::{Replica, Status};
use kraftd_core::types::{HostPort, NodeId, Uuid};
use kraftd_diagnosis::checks::quorum;
use kraftd_diagnosis::facts::node::{VoterQueryResult, leadership};
use kraftd_diagnosis::facts::voter::VoterFacts;
use kraftd_diagnosis::health;
use kraftd_network::client::{PeerSettings, catch_panic};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::status::{ProbeResults, has_missed_fetches};
use crate::inspection::clients::quorum::view;
use crate::inspection::source::live::Live;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between two queries of a voter while something is wrong.
const UNHEALTHY_QUERY_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between two queries of a voter while nothing is wrong.
const HEALTHY_QUERY_INTERVAL: Duration = Duration::from_secs(10);
/// The backoff after a failed authentication, which the voter logs each time.
const AUTH_FAILURE_BACKOFF: Duration = Duration::from_secs(30);
/// The backoff after a denied request, which the voter logs each time.
const DENIED_BACKOFF: Duration = Duration::from_secs(600);

/// What this node knows of one process of a voter.
struct QueriedVoter {
    incarnation: Option<Uuid>,
    asked_at: Instant,
    heard: VoterQueryResult,
    /// The view from the last successful query. A failed query does not outdate the implementation
    /// and the protections in it.
    last_view: Option<VoterFacts>,
}

impl QueriedVoter {
    /// Whether to query the voter again. `interval` is zero if an HTTP request waits for the
    /// result.
    fn is_due(&self, status: &Status, interval: Duration) -> bool {
        let is_refusal = |step: &CallStep| matches!(step, CallStep::Tls | CallStep::Login);
        let wait = match &self.heard.view {
            Ok(view) if view.implementation().is_none() => DENIED_BACKOFF,
            Err(Reason::Failed(call)) if is_refusal(&call.step) && !interval.is_zero() => {
                AUTH_FAILURE_BACKOFF
            }
            _ if self.heard.leadership_at_query != leadership(status) => Duration::ZERO,
            Err(_) => interval.min(UNHEALTHY_QUERY_INTERVAL),
            Ok(_) => interval,
        };
        self.asked_at.elapsed() >= wait
    }
}

/// When each voter was last seen to be down. A Java controller does not report its uptime, so only
/// this shows that it is starting.
#[derive(Default)]
struct VoterDowntimes(BTreeMap<NodeId, Instant>);

impl VoterDowntimes {
    /// Records which voters are down or have restarted. `process` gives the incarnation with which
    /// a controller is registered.
    fn note(
        &mut self,
        status: &Status,
        known: &BTreeMap<NodeId, QueriedVoter>,
        process: impl Fn(NodeId) -> Option<Uuid>,
        now: Instant,
    ) {
        self.0.retain(|id, _| known.contains_key(id));

        for voter in &status.voters {
            let Some(old) = known.get(&voter.id) else {
                continue;
            };

            // A voter counts as down only if the query has failed, and it has missed fetches or
            // there is no leader. A failed query alone can be due to a firewall, and a late fetch
            // to a slow disk.
            let has_failed = matches!(old.heard.view, Err(Reason::Failed(_)));
            let is_down =
                has_failed && (status.leader.is_none() || has_missed_fetches(status, voter));
            if is_down || old.incarnation != process(voter.id) {
                self.0.insert(voter.id, now);
            }
        }
    }

    fn elapsed_ms(&self, id: NodeId) -> Option<u64> {
        self.0.get(&id)?.elapsed().as_millis().try_into().ok()
    }
}

/// Publishes which voters run kraftd, and their protections.
fn publish_views(known: &BTreeMap<NodeId, QueriedVoter>, probed: &ProbeResults) {
    let mut is_kraftd = BTreeMap::new();
    let mut protections = BTreeMap::new();
    for (id, voter) in known {
        let Some(view) = &voter.last_view else {
            continue;
        };
        if view.implementation().is_some() {
            is_kraftd.insert(*id, view.local_status.is_some());
        }
        if let Some(own) = &view.local_status {
            protections.insert(*id, own.report.protections[..].into());
        }
    }

    probed.is_kraftd.store(Arc::new(is_kraftd));
    probed.protections.store(Arc::new(protections));
}

/// Queries the other voters and publishes their views, until its task is dropped.
pub(super) async fn keep_querying(live: Arc<Live>, peers: PeerSettings, probed: Arc<ProbeResults>) {
    let mut known = BTreeMap::<NodeId, QueriedVoter>::new();
    let mut absences = VoterDowntimes::default();
    loop {
        let is_wanted = timeout(CHECK_INTERVAL, live.voters().wanted())
            .await
            .is_ok();
        let status = live.status();
        let asked_at = Instant::now();

        let process = |id| Some(live.published().image.controllers().get(&id)?.incarnation);
        absences.note(&status, &known, process, asked_at);
        known.retain(|id, old| {
            old.incarnation == process(*id) && status.voters.iter().any(|voter| voter.id == *id)
        });

        let findings = quorum::findings(&live.quorum_facts(&status), status.at);
        let has_fault = |voter: &Replica| {
            health::replica_fault(&status, voter).is_some() || has_missed_fetches(&status, voter)
        };
        let is_alert =
            findings.iter().any(|found| found.is_problem()) || status.voters.iter().any(has_fault);
        let interval = if is_wanted {
            Duration::ZERO
        } else if is_alert {
            UNHEALTHY_QUERY_INTERVAL
        } else {
            HEALTHY_QUERY_INTERVAL
        };

        let mut queries = JoinSet::new();
        for voter in &status.voters {
            let id = voter.id;
            let old = known.get(&id);
            let is_due = old.is_none_or(|old| old.is_due(&status, interval));
            if let Some(address) = voter.address.as_deref().and_then(HostPort::parse)
                && id != status.node_id
                && is_due
            {
                let peers = peers.clone();
                let last = old.and_then(|old| old.last_view.clone());
                queries.spawn(async move {
                    let view = catch_panic(view::refresh(&peers, &address, id, last)).await;
                    (id, view.unwrap_or_else(|panic| Err(panic.into())))
                });
            }
        }

        for (id, view) in queries.join_all().await {
            let last_view = view.clone().ok().or_else(|| known.remove(&id)?.last_view);
            let heard = VoterQueryResult {
                leadership_at_query: leadership(&status),
                view,
                since_return_ms: None,
            };
            let new = QueriedVoter {
                incarnation: process(id),
                asked_at,
                heard,
                last_view,
            };
            known.insert(id, new);
        }

        publish_views(&known, &probed);

        let heard = known.iter().map(|(id, old)| {
            let heard = VoterQueryResult {
                since_return_ms: absences.elapsed_ms(*id),
                ..old.heard.clone()
            };
            (*id, heard)
        });
        live.voters()
            .publish(heard.collect(), is_wanted.then_some(asked_at));
    }
}
