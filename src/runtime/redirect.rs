//! A former leader that has stopped sends brokers to its successor, before its address vanishes.
//!
//! A broker looks for another controller only after a request has failed. A closed port fails at
//! once, but the address of a deleted pod is silent until the broker's timeout of 10 s.

use std::cmp::Ordering;
use std::time::Duration;

use kraftd_core::node::{Answer, Request};
use kraftd_core::raft::{self, FetchResponse, LeaderHint, Raft, RaftError};
use kraftd_core::types::{ApiError, ErrorCode, Instant, NodeId};

use super::clock::Clock;
use super::inbox::{Inbox, Lane};
use super::message::Message;

/// How long a former leader redirects brokers. It is longer than the default
/// `broker.heartbeat.interval.ms`, so each broker sends a heartbeat in that time.
const REDIRECT_DURATION_MS: u64 = 3_000;

/// Answers requests with the new leader until [`REDIRECT_DURATION_MS`] after `led_until`, but not
/// beyond `deadline`. The node's storage is closed, so it neither votes nor changes its state.
pub(super) fn run(
    raft: &Raft,
    cluster_id: &str,
    inbox: &mut Inbox<'_>,
    clock: Clock,
    led_until: Instant,
    deadline: Instant,
) {
    let end = led_until.plus_ms(REDIRECT_DURATION_MS).min(deadline);
    let left_ms = || Some(end.since(clock.now().instant)).filter(|ms| *ms > 0);
    let successor = raft.leader().filter(|id| *id != raft.key().id);
    let Some((successor, ms)) = successor.zip(left_ms()) else {
        return;
    };

    tracing::info!("Redirecting brokers to node {successor} for {ms} ms before this pod ends");
    let mut receive = |ms| {
        inbox.wait(Duration::from_millis(ms)).ok()?;
        Lane::ALL.into_iter().find_map(|lane| inbox.take(lane))
    };
    while let Some(message) = left_ms().and_then(&mut receive) {
        if let Message::Request { request, reply, .. } = message
            && let Some(answer) = respond(raft, cluster_id, successor, &request)
        {
            // The client may have disconnected.
            let _ = reply.send(answer);
        }
    }
}

/// The response that sends a broker to `successor`. `None` closes the connection, as the end of the
/// process would.
fn respond(raft: &Raft, cluster_id: &str, successor: NodeId, request: &Request) -> Option<Answer> {
    let (listener, fetch) = match request {
        Request::Controller { .. } => {
            let text = format!("The active controller appears to be node {successor}.");
            let error = ApiError::new(ErrorCode::NotController, text);
            return Some(Answer::Controller(Err(error)));
        }
        Request::ObserverFetch {
            listener,
            request: raft::Request::Fetch(fetch),
        } => (listener, fetch),
        _ => return None,
    };

    // A node of another cluster must not learn the epoch of this quorum.
    if fetch.cluster_id.as_ref().is_some_and(|id| id != cluster_id) {
        return None;
    }
    let code = match fetch.current_leader_epoch.cmp(&raft.epoch().0) {
        Ordering::Less => ErrorCode::FencedLeaderEpoch,
        Ordering::Equal => ErrorCode::NotLeaderOrFollower,
        Ordering::Greater => return None,
    };

    let mut voters = raft.voters().iter();
    let voter = voters.find(|voter| voter.key.id == successor)?;
    let mut endpoints = voter.endpoints.iter();
    let endpoint = endpoints.find(|(name, ..)| **name == **listener);
    Some(Answer::Raft(raft::Response::Fetch(FetchResponse {
        error: RaftError::Partition(code),
        hint: LeaderHint {
            leader: Some(successor),
            epoch: raft.epoch(),
            endpoint: endpoint.map(|(_, host, port)| (host.clone(), *port)),
        },
        high_watermark: -1,
        log_start: raft.log_start(),
        diverging: None,
        snapshot: None,
        records: bytes::Bytes::new(),
        leader: Default::default(),
    })))
}
