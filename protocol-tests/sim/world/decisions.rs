//! Shows the inputs and effects of each process to the invariants about its decisions.

use std::collections::BTreeMap;

use kraftd_core::node::{self, Answer, Effect};
use kraftd_core::raft;
use kraftd_core::types::log_end::Wanted;
use kraftd_core::types::{Now, Ticket};

use super::World;
use super::link::OpenRequest;
use super::watch::Watch;
use crate::brokers::FIRST;
use crate::invariants::consensus::{Process, Witness, voter_sets::History};
use crate::invariants::controller::{Cause, Context, Ledger};
use crate::invariants::responses_held;

impl World {
    fn witness(&mut self, at: usize, see: impl FnOnce(Seen<'_>)) {
        let host = &self.hosts[at];
        let Some(process) = &host.process else {
            return;
        };
        let history = &mut self.invariants.voter_sets;
        self.watches[at].take_if(|it| it.witness.life != process.life);
        let watch = self.watches[at].get_or_insert_with(|| Watch {
            witness: Witness::new(
                process.life,
                &host.disk,
                history,
                host.setup.timers.fetch_ms,
            ),
            ledger: None,
            cause: None,
            responses: responses_held::Invariant::default(),
        });
        let process = Process {
            raft: process.node.raft(),
            disk: &host.disk,
            now: process.clock.local(self.now).0,
            counts: &mut self.counts,
        };
        see((watch, process, history, &self.open_requests));
    }

    fn ledger(&mut self, at: usize, check: impl FnOnce(&mut Ledger, &mut Context<'_>)) {
        if let Some(ledger) = self.watches[at].as_mut().and_then(|it| it.ledger.as_mut()) {
            let mut context = Context {
                log: &self.invariants.images,
                settings: &self.settings,
                has_guard: self.invariants.guard.is_on(),
                counts: &mut self.counts,
            };
            check(ledger, &mut context);
        }
    }

    /// Before a call.
    pub(super) fn watch_event(&mut self, at: usize, event: &node::Event) {
        self.witness(at, |(watch, mut process, ..)| {
            watch.witness.event(&mut process, event);
            if let (node::Event::Broker(sign), Some(_)) = (event, &watch.ledger) {
                watch.cause = Some(Cause::Sign(sign.clone()));
            }
            if let (node::Event::BrokerAnswered(probe), Some(_)) = (event, &watch.ledger) {
                watch.cause = Some(Cause::Answer(probe.clone()));
            }
            if let node::Event::Request { request, .. } = event
                && let node::Request::Raft {
                    request: raft::Request::Fetch(fetch),
                    ..
                } = &**request
                && fetch.replica.id.0 >= FIRST
            {
                watch.responses.fetched(fetch);
                if watch.ledger.is_some() {
                    watch.cause = Some(Cause::Fetch(fetch.replica.id));
                }
            }
            if let node::Event::Request {
                ticket, request, ..
            } = event
                && let node::Request::Controller {
                    version, request, ..
                } = &**request
                && watch.ledger.is_some()
            {
                watch.cause = Some(Cause::Request(*ticket, *version, Box::new(request.clone())));
            }
        });
    }

    /// After a call, before its effects.
    pub(super) fn watch_call(&mut self, at: usize, now: Now, effects: &[Effect]) {
        let (Some(process), Some(watch)) = (&self.hosts[at].process, &mut self.watches[at]) else {
            return;
        };
        let (node, mut cause) = (&process.node, watch.cause.take());
        if !node.published().is_active {
            if let Some(ledger) = &mut watch.ledger {
                note_last_replies(ledger, effects, &self.open_requests, now);
            }
            return;
        }
        let (epoch, end) = (node.raft().epoch(), node.next_offset());
        if self.invariants.holds.has_begun {
            watch.ledger = None;
        } else if watch.ledger.as_ref().is_none_or(|it| it.epoch != epoch) {
            (watch.ledger, cause) = (Some(Ledger::new(epoch, end)), Some(Cause::Activation));
        }
        if let Some(ledger) = &mut watch.ledger {
            // The same call can also finish other work.
            if let Some(sign) =
                cause.take_if(|own| matches!(own, Cause::Fetch(_) | Cause::Answer(_)))
            {
                ledger.saw_sign_of_life(sign, now);
            }
            let cause = ledger.find_isr_slice(cause, &node.isr_progress(), end);
            let level = node.raft().kraft_version() as i16;
            let since = self.now.saturating_sub(self.ailments.evidence_ms);
            let work =
                || Cause::Background(self.invariants.listed.alibis(self.brokers.len(), since));
            if let Some(cause) = cause.or_else(|| (ledger.end < end).then(work)) {
                ledger.called(cause, end, now, level);
            }
        }

        for (ticket, reply) in node.held_replies() {
            if watch.responses.holds(ticket) {
                continue;
            }
            let open = &self.open_requests[&ticket];
            let wait = (now.instant, self.settings.propagation_wait_ms);
            watch
                .responses
                .begins(node, (ticket, reply), (&open.request, open.from), wait);
            if let Some(ledger) = &mut watch.ledger {
                ledger.holds_reply((ticket, now), reply);
            }
        }
        watch.responses.called(node);
    }

    /// After a call that can have settled the node. A mere look at its status runs no timer.
    pub(super) fn watch_held_responses(&self, at: usize) {
        if let (Some(process), Some(watch)) = (&self.hosts[at].process, &self.watches[at])
            && !process.is_gathering
        {
            let now = process.clock.local(self.now);
            watch.responses.settled(&process.node, now);
        }
    }

    /// Before an effect is executed.
    pub(super) fn watch_effect(&mut self, at: usize, effect: &Effect, now: Now) {
        if let (Some(process), Some(watch)) = (&self.hosts[at].process, &mut self.watches[at]) {
            match effect {
                // The ledger has checked this reply at its commit.
                Effect::Reply {
                    ticket,
                    answer: Answer::Controller(reply),
                } if watch.responses.holds(*ticket) => {
                    let (node, counts) = (&process.node, &mut self.counts);
                    return watch
                        .responses
                        .sent(node, (*ticket, reply), now.instant, counts);
                }
                Effect::Stopped => watch.responses.stops(),
                _ => {}
            }
        }

        match effect {
            Effect::Reply {
                ticket,
                answer: Answer::Controller(reply),
            } => self.ledger(at, |it, context| it.replied(context, (*ticket, now), reply)),
            Effect::Query(query) if query.wanted == Wanted::Extents => {
                self.ledger(at, |it, _| it.queried(query.clone(), now))
            }
            Effect::Reply { .. } | Effect::Send { .. } | Effect::Disk(_) => {
                self.witness(at, |(watch, mut process, history, open)| {
                    let request = match effect {
                        Effect::Reply { ticket, .. } => open.get(ticket).map(|it| &it.request),
                        _ => None,
                    };
                    watch.witness.effect(&mut process, history, effect, request);
                });
            }
            _ => {}
        }
    }

    /// After the effects of a call.
    pub(super) fn watch_result(&mut self, at: usize, now: Now) {
        self.witness(at, |(watch, mut process, ..)| {
            watch.witness.settled(&mut process)
        });
        let (Some(process), Some(watch)) = (&self.hosts[at].process, &mut self.watches[at]) else {
            return;
        };
        let node = &process.node;
        if !node.published().is_active || process.stopping {
            return watch.ledger = None;
        }
        let (end, times) = (node.published().end, (now.instant.0, node.next_wakeup().0));
        self.ledger(at, |it, context| it.settled(context, end, times));
    }
}

type Seen<'a> = (
    &'a mut Watch,
    Process<'a>,
    &'a mut History,
    &'a BTreeMap<Ticket, OpenRequest>,
);

/// One call can commit a forwarded write and end the leadership. Its reply is then held only within
/// that call, and leaves after the replies to later requests.
fn note_last_replies(
    ledger: &mut Ledger,
    effects: &[Effect],
    open_requests: &BTreeMap<Ticket, OpenRequest>,
    now: Now,
) {
    let is_forwarded = |open: &OpenRequest| match &open.request {
        node::Request::Controller { context, .. } => context.forwarded,
        _ => false,
    };
    for effect in effects {
        if let Effect::Reply {
            ticket,
            answer: Answer::Controller(reply @ Ok(_)),
        } = effect
            && open_requests.get(ticket).is_some_and(is_forwarded)
        {
            ledger.holds_reply((*ticket, now), reply);
        }
    }
}
