//! Holds the response to a forwarded admin write until the brokers have the write, so that the
//! client can read it at once. kraftd adds this to KRaft.
//!
//! After its commit, such a response passes two stages:
//!
//! 1. It waits until the next fetch of each active broker shows that the broker has received the
//!    commit.
//! 2. It waits [`apply_wait_ms`] more. Another thread of the broker applies the records, and no
//!    request shows when it is done.
//!
//! `kraftd.broker.propagation.wait.ms` limits both stages together, which also bounds the number of
//! held responses. The write is already committed, so its response never changes. If this node
//! loses its leadership, it sends the response at once.

use std::collections::{BTreeMap, VecDeque};

use super::writer::DecidedReply;
use crate::controller::topics::protection::is_internal;
use crate::controller::{Context, Request};
use crate::image::Image;
use crate::node::interface::{Effect, PublishedState};
use crate::raft::Raft;
use crate::types::{Instant, NodeId, Offset, Ticket};

/// The longest wait for the brokers to apply a commit that they have received. In measurements with
/// this wait, brokers served no stale read even on a fully loaded machine.
const APPLY_WAIT_MS_MAX: u64 = 20;

/// Responses wait for a late broker again after it has received this many commits in a row within
/// the wait limit. With a lower number, a broker that is often slow would delay many writes.
pub(in crate::node) const TIMELY_COMMITS_MIN: u32 = 3;

/// How long to wait for the brokers to apply records that they have received. The time grows with
/// the configured wait limit, because an operator raises that limit for busy brokers, which are
/// slow both to fetch and to apply.
fn apply_wait_ms(limit_ms: u64) -> u64 {
    (limit_ms / 3).min(APPLY_WAIT_MS_MAX)
}

/// The responses to the admin writes of one commit, which are held until the brokers have that
/// commit.
struct HeldResponses {
    /// The high watermark after the commit.
    commit_end: Offset,
    /// When the responses are sent at the latest.
    deadline: Instant,
    /// The brokers that may still lack the commit. Only the last broker in the list is checked, and
    /// removed once it has the commit, so that a fetch costs the same in a cluster of any size.
    awaited_brokers: Vec<NodeId>,
    responses: Vec<DecidedReply>,
}

impl HeldResponses {
    fn release(self, effects: &mut Vec<Effect>) {
        for (ticket, result) in self.responses {
            effects.push(Effect::controller_reply(ticket, result));
        }
    }
}

/// A broker that has not fetched a commit within the wait limit. No response waits for it.
#[derive(Default)]
struct LateBroker {
    /// The next commit that the broker must receive to count as timely, and the deadline for that.
    expected_commit: Option<(Offset, Instant)>,
    /// How many commits in a row the broker has received within the wait limit.
    timely_commits: u32,
}

/// Holds the responses to forwarded admin writes until the brokers have the writes, and tracks the
/// brokers that are too slow to wait for.
#[derive(Default)]
pub(in crate::node) struct Propagation {
    /// The longest wait of a response for the brokers: `kraftd.broker.propagation.wait.ms`.
    wait_limit_ms: u64,
    /// The forwarded admin requests without a result, each with whether it has written records.
    open_requests: BTreeMap<Ticket, bool>,
    /// The responses that wait for the brokers to receive their commit, oldest first.
    responses_awaiting_fetch: VecDeque<HeldResponses>,
    /// The responses that wait for the brokers to apply their commit, oldest first.
    responses_awaiting_apply: VecDeque<HeldResponses>,
    late_brokers: BTreeMap<NodeId, LateBroker>,
}

impl Propagation {
    pub(in crate::node) fn new(limit_ms: u64) -> Self {
        Self {
            wait_limit_ms: limit_ms,
            ..Self::default()
        }
    }

    /// Starts to track a request before it is decided, if it is a forwarded admin write whose
    /// response may have to wait for the brokers.
    pub(super) fn on_request(&mut self, ticket: Ticket, context: &Context, request: &Request) {
        // A client that sends its write directly to the controller also reads from the controller,
        // so it need not wait for the brokers.
        let is_forwarded_write = context.forwarded && request.is_administrative();
        if self.wait_limit_ms > 0 && is_forwarded_write && !creates_only_internal_topics(request) {
            self.open_requests.insert(ticket, false);
        }
    }

    /// Notes that this request has appended records. Only then does its response wait for the
    /// brokers.
    pub(super) fn on_records(&mut self, ticket: Ticket) {
        if let Some(has_written) = self.open_requests.get_mut(&ticket) {
            *has_written = true;
        }
    }

    /// Holds the response to a successful forwarded write until the brokers have the write, and
    /// sends any other response at once. All records of the request must be in `published`.
    pub(super) fn respond(
        &mut self,
        now: Instant,
        (ticket, result): DecidedReply,
        published: &PublishedState,
        effects: &mut Vec<Effect>,
    ) {
        let has_written = self.open_requests.remove(&ticket) == Some(true);
        if !has_written || result.is_err() {
            return effects.push(Effect::controller_reply(ticket, result));
        }

        match self.responses_awaiting_fetch.back_mut() {
            Some(held) if held.commit_end == published.end => held.responses.push((ticket, result)),
            _ => self.responses_awaiting_fetch.push_back(HeldResponses {
                commit_end: published.end,
                deadline: now.plus_ms(self.wait_limit_ms),
                awaited_brokers: published.image.brokers().keys().copied().collect(),
                responses: vec![(ticket, result)],
            }),
        }
    }

    /// Sets this commit as the one that each late broker must receive in time, unless the broker
    /// still owes an earlier commit. Commits of NoOpRecords count too. So a broker that was slow
    /// only once soon stops being late, even without admin writes.
    pub(super) fn on_commit(&mut self, now: Instant, published: &PublishedState) {
        let expected_commit = (published.end, now.plus_ms(self.wait_limit_ms));

        // A fenced broker usually returns as a new process, so it no longer counts as late.
        self.late_brokers
            .retain(|id, _| published.image.is_active(id.0));
        for broker in self.late_brokers.values_mut() {
            broker.expected_commit.get_or_insert(expected_commit);
        }
    }

    /// Checks whether a late broker has received its expected commit in time. Call this after raft
    /// has handled a fetch of the replica `id`.
    pub(in crate::node) fn on_fetch(&mut self, now: Instant, id: NodeId, raft: &Raft) {
        let Some(broker) = self.late_brokers.get_mut(&id) else {
            return;
        };
        let received_end = raft.received_commit(id);
        let Some((_, deadline)) = broker
            .expected_commit
            .take_if(|(end, _)| *end <= received_end)
        else {
            return;
        };

        if now < deadline {
            broker.timely_commits += 1;
        } else {
            broker.timely_commits = 0;
        }
        if broker.timely_commits >= TIMELY_COMMITS_MIN {
            self.late_brokers.remove(&id);
            tracing::debug!("Responses to admin requests wait for broker {id} again");
        }
    }

    /// Sends the responses whose wait is over. Returns the number of responses that reached the
    /// wait limit while a broker still lacked their commit.
    pub(super) fn release_due(
        &mut self,
        now: Instant,
        image: &Image,
        raft: &Raft,
        effects: &mut Vec<Effect>,
    ) -> u64 {
        let mut timeout_count = 0;

        // A broker that lacks one commit also lacks the later ones, so the loop stops at the oldest
        // commit that must keep waiting.
        while let Some(mut held_commit) = self.responses_awaiting_fetch.pop_front() {
            let lacks_commit = |id: &NodeId| {
                let is_awaited = image.is_active(id.0) && !self.late_brokers.contains_key(id);
                is_awaited && raft.received_commit(*id) < held_commit.commit_end
            };
            while held_commit
                .awaited_brokers
                .pop_if(|id| !lacks_commit(id))
                .is_some()
            {}

            if !held_commit.awaited_brokers.is_empty() {
                if now < held_commit.deadline {
                    self.responses_awaiting_fetch.push_front(held_commit);
                    break;
                }
                held_commit.awaited_brokers.retain(lacks_commit);
                self.mark_late(&held_commit.awaited_brokers);
                timeout_count += held_commit.responses.len() as u64;
            }

            held_commit.deadline = held_commit
                .deadline
                .min(now.plus_ms(apply_wait_ms(self.wait_limit_ms)));
            self.responses_awaiting_apply.push_back(held_commit);
        }

        while let Some(held_commit) = self
            .responses_awaiting_apply
            .pop_front_if(|held_commit| held_commit.deadline <= now)
        {
            held_commit.release(effects);
        }
        timeout_count
    }

    fn mark_late(&mut self, brokers: &[NodeId]) {
        for id in brokers {
            self.late_brokers.insert(*id, LateBroker::default());
            tracing::debug!(
                "Broker {id} has not fetched a commit within {} ms, so responses to admin requests \
                 no longer wait for it",
                self.wait_limit_ms
            );
        }
    }

    /// All held responses, oldest first.
    pub(super) fn held_responses(&self) -> impl Iterator<Item = &DecidedReply> {
        let stages = self
            .responses_awaiting_apply
            .iter()
            .chain(&self.responses_awaiting_fetch);
        stages.flat_map(|held| &held.responses)
    }

    /// When the oldest held response is sent at the latest.
    pub(in crate::node) fn deadline(&self) -> Instant {
        let oldest = self
            .responses_awaiting_apply
            .front()
            .or_else(|| self.responses_awaiting_fetch.front());
        oldest.map_or(Instant::NEVER, |held| held.deadline)
    }

    /// Sends all held responses unchanged and resets the state, because the leadership has ended.
    pub(super) fn release_all(&mut self, effects: &mut Vec<Effect>) {
        let old_state = std::mem::replace(self, Self::new(self.wait_limit_ms));
        for held in old_state
            .responses_awaiting_apply
            .into_iter()
            .chain(old_state.responses_awaiting_fetch)
        {
            held.release(effects);
        }
    }
}

/// Whether the request is a CreateTopics with only internal topics. A broker forwards such a
/// request when a client asks for the metadata of an internal topic. No client waits for its
/// response, but the broker's other requests queue behind it.
fn creates_only_internal_topics(request: &Request) -> bool {
    let Request::CreateTopics(request) = request else {
        return false;
    };
    request.topics.iter().all(|topic| is_internal(&topic.name))
}
