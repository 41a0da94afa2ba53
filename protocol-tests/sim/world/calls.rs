//! Requests of brokers and clients, and registrations of controllers. Each can be late or lost, and
//! so can its reply.

use kraftd_core::controller::{Reply, Request};
use kraftd_core::node::{self, Answer};
use kraftd_core::raft::CallFault;
use kraftd_core::types::{ApiError, ErrorCode};

use super::link::{Call, Caller, OpenRequest};
use super::{Event, World};
use crate::invariants::replies_true;

/// Time until a caller gives a request up.
pub(super) const TIMEOUT_MS: u64 = 1_000;

impl World {
    fn is_call_lost(&mut self, by: Caller, to: usize) -> bool {
        let is_cut = match by {
            Caller::Controller(at, _) => self.cuts[at][to] || self.cuts[to][at],
            Caller::Broker(at, ..) => self.brokers[at].cut_until > self.now,
            _ => false,
        };
        is_cut || self.config.network.lost.hits(&mut self.rng.network)
    }

    pub(super) fn call(&mut self, call: Call) {
        if self.is_call_lost(call.by, call.to) || !self.hosts[call.to].powered {
            return self.call_failed(call, TIMEOUT_MS);
        }
        let delay = self.delay();
        self.at(delay, Event::Call(Box::new(call)));
    }

    pub(super) fn call_arrived(&mut self, call: Call) {
        let Some(epoch) = self.hosts[call.to].raft().map(|raft| raft.epoch()) else {
            return self.call_failed(call, 1);
        };
        if let Caller::Broker(at, channel, number) = call.by
            && !self.is_newest_call(at, channel, number)
        {
            return;
        }
        if let node::Request::Controller { request, .. } = &call.request
            && let Request::ElectLeaders(body) = request
            && body.election_type == 1
        {
            self.invariants
                .messages
                .unclean_election_requested(epoch, body);
        }
        if let node::Request::Controller { request, .. } = &call.request
            && let Request::BrokerHeartbeat(it) = request
        {
            let beat = (epoch, it.broker_id.0, it.broker_epoch);
            self.invariants
                .guard
                .arrived(beat, it.want_shut_down, self.now);
            if it.want_shut_down {
                self.show_health_to_guard();
            }
        }
        if let node::Request::Controller {
            request: Request::BrokerRegistration(it),
            ..
        } = &call.request
        {
            let (id, by) = (it.broker_id.0, Some(it.incarnation_id));
            self.invariants.guard.doubts(epoch, id, by, self.now);
        }
        if let node::Request::Controller { request, .. } = &call.request {
            self.invariants.settings.requested(request);
        }
        self.request(call.by, call.to, call.request);
    }

    fn call_failed(&mut self, call: Call, after: u64) {
        match call.by {
            Caller::Absent | Caller::Peer(..) => {}
            Caller::Client(tries) => self.retry_request(tries, call.request, after),
            by => self.at(after, Event::Reply(by, None)),
        }
    }

    /// A process has ended.
    pub(super) fn fail_requests(&mut self, at: usize) {
        let open = self.open_requests.extract_if(.., |_, it| it.to == at);
        for (_, open) in Vec::from_iter(open) {
            let after = if self.hosts[at].powered {
                1
            } else {
                TIMEOUT_MS
            };
            self.call_failed(open.into_call(), after);
        }
    }

    pub(super) fn check_reply(
        &mut self,
        open: &OpenRequest,
        request: &Request,
        reply: &Result<Reply, ApiError>,
    ) {
        replies_true::has_valid_records(request, reply);
        let (Ok(reply), Some(process)) = (reply, &self.hosts[open.to].process) else {
            return;
        };
        // The same call of the node may have committed more after this reply.
        let to = process
            .node
            .published()
            .end
            .min(self.invariants.committed.end());
        let images = self.invariants.images.between(open.from, to);
        replies_true::holds(request, reply, images);
        if let (Request::BrokerHeartbeat(it), Caller::Broker(..)) = (request, open.by) {
            let beat = (process.node.raft().epoch(), it.broker_id.0, it.broker_epoch);
            let (guard, times) = (&mut self.invariants.guard, (open.arrived, self.now));
            if let Some(event) = guard.answered(beat, it.want_shut_down, times, images) {
                self.count(event);
            }
        }
        self.requests.note_token(reply);
        match reply {
            Reply::AllocateProducerIds(block) => {
                let (start, count) = (block.producer_id_start.0, block.producer_id_len);
                self.invariants
                    .numbers
                    .producer_ids(start, start + i64::from(count));
            }
            Reply::AlterClientQuotas(reply) => {
                self.acknowledged += reply.entries.iter().filter(|it| it.error_code == 0).count();
            }
            _ => {}
        }
    }

    pub(super) fn send_reply(&mut self, open: OpenRequest, answer: Answer) {
        if self.is_call_lost(open.by, open.to) {
            return self.call_failed(open.into_call(), TIMEOUT_MS);
        }
        match (open.by, &answer) {
            (Caller::Client(_), Answer::Controller(Err(error)))
                if error.code == ErrorCode::NotController =>
            {
                self.call_failed(open.into_call(), 100);
            }
            (Caller::Absent | Caller::Client(_), _) => {}
            (by, _) => {
                let distance = match by {
                    Caller::Broker(at, ..) => self.brokers[at].round_trip_ms,
                    _ => 0,
                };
                let delay = self.delay() + distance;
                self.at(delay, Event::Reply(by, Some(Box::new(answer))));
            }
        }
    }

    pub(super) fn reply_arrived(&mut self, by: Caller, answer: Option<Answer>) {
        match by {
            Caller::Broker(at, channel, number) => self.broker_replied(at, channel, number, answer),
            Caller::Operator => self.operator.reply = Some(answer),
            Caller::Controller(at, life) if self.is_life(at, life) => {
                let outcome = match answer {
                    Some(Answer::Controller(Ok(_))) => Ok(ErrorCode::None),
                    Some(Answer::Controller(Err(error))) => Ok(error.code),
                    _ => Err(CallFault::Silent),
                };
                self.input(at, node::Event::Registered(outcome));
            }
            _ => {}
        }
    }
}
