//! The response to a forwarded admin write waits for the brokers after its commit.
//!
//! * No other response is held, and none while `kraftd.broker.propagation.wait.ms` is 0.
//! * A held response leaves unchanged, at the limit at the latest.
//! * Only a crash of its process loses it: a loss of the leadership and a shutdown send it.
//! * While the node leads, the response leaves before the limit only if each active broker has the
//!   commit, or has missed the limit before.
//!
//! The invariants in `controller/` check that a response is sent or held at its commit, and its
//! content.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::Reply;
use kraftd_core::node::{Node, Request};
use kraftd_core::raft::FetchRequest;
use kraftd_core::types::{ApiError, Instant, NodeId, Offset, Ticket};

use super::Counts;

pub(crate) const AT_THE_LIMIT: &str = "response held until the limit";
pub(crate) const BEFORE_THE_LIMIT: &str = "response held until the brokers had its commit";
pub(crate) const AT_THE_END: &str = "held response sent at the end of a leadership";

struct Held {
    /// The `Debug` text, because a reply has no comparison.
    response: String,
    /// The node's high watermark when the wait began.
    end: Offset,
    limit: Instant,
    /// The brokers that have been active for the whole wait.
    brokers: BTreeSet<NodeId>,
}

/// The held responses of one process.
#[derive(Default)]
pub(crate) struct Invariant {
    held: BTreeMap<Ticket, Held>,
    /// The brokers that have lacked a commit at its limit.
    late_brokers: BTreeSet<NodeId>,
    /// The highest commit that any fetch of each broker can have shown.
    shown_commits: BTreeMap<NodeId, Offset>,
}

impl Invariant {
    pub(crate) fn holds(&self, ticket: Ticket) -> bool {
        self.held.contains_key(&ticket)
    }

    /// The node gets this fetch of a broker.
    pub(crate) fn fetched(&mut self, fetch: &FetchRequest) {
        let commit = Offset(fetch.fetch_offset.min(fetch.high_watermark));
        let shown = self.shown_commits.entry(fetch.replica.id).or_default();
        *shown = commit.max(*shown);
    }

    /// The node has begun to hold this response. `from` was its high watermark at the request.
    pub(crate) fn begins(
        &mut self,
        node: &Node,
        (ticket, response): (Ticket, &Result<Reply, ApiError>),
        (request, from): (&Request, Offset),
        (now, limit_ms): (Instant, u64),
    ) {
        let published = node.published();
        let is_forwarded_admin_request = matches!(request,
            Request::Controller { context, request, .. }
                if context.forwarded && request.is_administrative());
        invariant!(
            is_forwarded_admin_request && published.end > from && limit_ms > 0,
            "the response to {request:?} waits for the brokers"
        );

        let held = Held {
            response: format!("{response:?}"),
            end: published.end,
            limit: now.plus_ms(limit_ms),
            brokers: published.image.brokers().keys().copied().collect(),
        };
        self.held.insert(ticket, held);
    }

    /// After each call of the node, before its effects.
    pub(crate) fn called(&mut self, node: &Node) {
        for held in self.held.values_mut() {
            held.brokers
                .retain(|id| node.published().image.is_active(id.0));
        }
    }

    /// The node sends the response that it has held.
    pub(crate) fn sent(
        &mut self,
        node: &Node,
        (ticket, response): (Ticket, &Result<Reply, ApiError>),
        now: Instant,
        counts: &mut Counts,
    ) {
        let held = self.held.remove(&ticket).expect("the caller has checked");
        invariant!(
            held.response == format!("{response:?}"),
            "the response {} to a committed write has become {response:?}",
            held.response
        );

        // The node's own account of a broker counts only as far as a fetch supports it.
        let lacks_commit = |id: &NodeId| {
            let shown = self.shown_commits.get(id).copied().unwrap_or_default();
            shown.min(node.raft().received_commit(*id)) < held.end
        };
        let event = if !node.published().is_active {
            AT_THE_END
        } else if now >= held.limit {
            // A broker that was unfenced during the wait has missed the limit too.
            let image = &node.published().image;
            let active = image.brokers().keys().filter(|id| image.is_active(id.0));
            self.late_brokers
                .extend(active.copied().filter(lacks_commit));
            AT_THE_LIMIT
        } else {
            let lacking = BTreeSet::from_iter(held.brokers.iter().copied().filter(lacks_commit));
            invariant!(
                lacking.is_subset(&self.late_brokers),
                "a response has left before the brokers {lacking:?} had the commit {}",
                held.end
            );
            BEFORE_THE_LIMIT
        };
        *counts.entry(event).or_default() += 1;
    }

    /// The node has handled all available events.
    pub(crate) fn settled(&self, node: &Node, now: Instant) {
        for held in self.held.values() {
            invariant!(
                now < held.limit && node.next_wakeup() <= held.limit && node.published().is_active,
                "the response {} is held at {now:?}, with the limit {:?}",
                held.response,
                held.limit
            );
        }
    }

    /// The process ends without a crash.
    pub(crate) fn stops(&self) {
        invariant!(self.held.is_empty(), "a shutdown has lost a held response");
    }
}
