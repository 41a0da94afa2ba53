//! Holds the response to a forwarded admin write until the brokers have the write, so that the
//! client can read it at once. kraftd adds this to KRaft.
//!
//! After its commit, such a response passes two stages:
//!
//! 1. It waits until the next fetch of each active broker shows that the broker has received the
//!    commit.
//! 2. It waits [`apply_ms`] more. Another thread of the broker applies the records, and no request
//!    shows when it is done.
//!
//! `kraftd.broker.propagation.wait.ms` limits both stages together, and so also the number of held
//! responses. The write is committed, so its response never changes, and leaves at once if the
//! leadership ends.

use std::collections::{BTreeMap, VecDeque};

use super::writer::DecidedReply;
use crate::controller::topics::protection::is_internal;
use crate::controller::{Context, Request};
use crate::image::Image;
use crate::node::interface::{Effect, PublishedState};
use crate::raft::Raft;
use crate::types::{Instant, NodeId, Offset, Ticket};

/// The longest wait for the brokers to apply a commit that they have received. With this wait,
/// brokers on a fully loaded machine have served no stale read.
const APPLY_MS_MAX: u64 = 20;

/// A late broker is awaited again after it has received this many commits in a row within the
/// limit. Fewer would let a broker that is often slow delay many writes.
pub(in crate::node) const TIMELY_COMMITS_MIN: u32 = 3;

/// The time for the brokers to apply records that they have received. It grows with the limit,
/// because a busy broker is slow in both stages, and an operator raises the limit for such brokers.
fn apply_ms(limit_ms: u64) -> u64 {
    (limit_ms / 3).min(APPLY_MS_MAX)
}

/// The responses to the writes of one commit.
struct HeldResponses {
    /// The high watermark after the commit.
    end: Offset,
    /// When the responses leave at the latest.
    deadline: Instant,
    /// The brokers that may still lack the commit. Only the last broker in the list is checked, and
    /// removed once it has the commit, so that a fetch costs the same in a cluster of any size.
    brokers: Vec<NodeId>,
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
    expected: Option<(Offset, Instant)>,
    /// How many commits in a row the broker has received within the wait limit.
    timely_commits: u32,
}

/// The responses that wait for the brokers, and the brokers for which they do not wait.
pub(in crate::node) struct Propagation {
    /// The longest wait of a response for the brokers: `kraftd.broker.propagation.wait.ms`.
    limit_ms: u64,
    /// The forwarded admin requests without a result, each with whether it has written records.
    open_requests: BTreeMap<Ticket, bool>,
    /// The responses that wait for the brokers to receive their commit, oldest first.
    receiving: VecDeque<HeldResponses>,
    /// The responses that wait for the brokers to apply their commit, oldest first.
    applying: VecDeque<HeldResponses>,
    late_brokers: BTreeMap<NodeId, LateBroker>,
}

impl Propagation {
    pub(in crate::node) const fn new(limit_ms: u64) -> Self {
        Self {
            limit_ms,
            open_requests: BTreeMap::new(),
            receiving: VecDeque::new(),
            applying: VecDeque::new(),
            late_brokers: BTreeMap::new(),
        }
    }

    /// Notes a request before its decision, if its response may have to wait.
    pub(super) fn on_request(&mut self, ticket: Ticket, context: &Context, request: &Request) {
        // A client that sends its write directly to the controller also reads from the controller,
        // so it need not wait for the brokers.
        let is_forwarded_write = context.forwarded && request.is_administrative();
        if self.limit_ms > 0 && is_forwarded_write && !creates_only_internal_topics(request) {
            self.open_requests.insert(ticket, false);
        }
    }

    /// Notes that a step of this request appends records.
    pub(super) fn on_records(&mut self, ticket: Ticket) {
        if let Some(has_written) = self.open_requests.get_mut(&ticket) {
            *has_written = true;
        }
    }

    /// Sends or holds the response to a request whose records are all in `published`.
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

        match self.receiving.back_mut() {
            Some(held) if held.end == published.end => held.responses.push((ticket, result)),
            _ => self.receiving.push_back(HeldResponses {
                end: published.end,
                deadline: now.plus_ms(self.limit_ms),
                brokers: published.image.brokers().keys().copied().collect(),
                responses: vec![(ticket, result)],
            }),
        }
    }

    /// Gives each late broker a new commit to receive in time, unless it still has one. Commits of
    /// NoOpRecords count too, so a broker that was slow once is awaited again by the time of the
    /// next admin request.
    pub(super) fn on_commit(&mut self, now: Instant, published: &PublishedState) {
        let expected = (published.end, now.plus_ms(self.limit_ms));

        // A fenced broker usually returns as a new process, so it no longer counts as late.
        self.late_brokers
            .retain(|id, _| published.image.is_active(id.0));
        for broker in self.late_brokers.values_mut() {
            broker.expected.get_or_insert(expected);
        }
    }

    /// Checks whether a late broker has received its expected commit in time. Call this after raft
    /// has handled a fetch of the replica `id`.
    pub(in crate::node) fn on_fetch(&mut self, now: Instant, id: NodeId, raft: &Raft) {
        let Some(broker) = self.late_brokers.get_mut(&id) else {
            return;
        };
        let received_end = raft.received_commit(id);
        let Some((_, deadline)) = broker.expected.take_if(|(end, _)| *end <= received_end) else {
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

    /// Sends the responses whose wait is over. Returns how many responses have reached the wait
    /// limit before the brokers had their commit.
    pub(super) fn release_due(
        &mut self,
        now: Instant,
        image: &Image,
        raft: &Raft,
        effects: &mut Vec<Effect>,
    ) -> u64 {
        let mut timeouts = 0;

        // A broker that lacks one commit also lacks the later ones, so only the oldest is checked.
        while let Some(mut held) = self.receiving.pop_front() {
            let lacks_commit = |id: &NodeId| {
                let is_awaited = image.is_active(id.0) && !self.late_brokers.contains_key(id);
                is_awaited && raft.received_commit(*id) < held.end
            };
            while held.brokers.pop_if(|id| !lacks_commit(id)).is_some() {}

            if !held.brokers.is_empty() {
                if now < held.deadline {
                    self.receiving.push_front(held);
                    break;
                }
                held.brokers.retain(lacks_commit);
                self.mark_late(&held.brokers);
                timeouts += held.responses.len() as u64;
            }

            held.deadline = held.deadline.min(now.plus_ms(apply_ms(self.limit_ms)));
            self.applying.push_back(held);
        }

        while let Some(held) = self.applying.pop_front_if(|held| held.deadline <= now) {
            held.release(effects);
        }
        timeouts
    }

    fn mark_late(&mut self, brokers: &[NodeId]) {
        for id in brokers {
            self.late_brokers.insert(*id, LateBroker::default());
            tracing::debug!(
                "Broker {id} has not fetched a commit within {} ms, so responses to admin requests \
                 no longer wait for it",
                self.limit_ms
            );
        }
    }

    /// All held responses, oldest first.
    pub(super) fn held_responses(&self) -> impl Iterator<Item = &DecidedReply> {
        let stages = self.applying.iter().chain(&self.receiving);
        stages.flat_map(|held| &held.responses)
    }

    /// When the next response leaves at the latest.
    pub(in crate::node) fn deadline(&self) -> Instant {
        let oldest = self.applying.front().or_else(|| self.receiving.front());
        oldest.map_or(Instant::NEVER, |held| held.deadline)
    }

    /// Sends all held responses unchanged and resets the state, because the leadership has ended.
    pub(super) fn release_all(&mut self, effects: &mut Vec<Effect>) {
        let ended = std::mem::replace(self, Self::new(self.limit_ms));
        for held in ended.applying.into_iter().chain(ended.receiving) {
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
