//! Clients send their requests, mostly to an active controller, and repeat them after a failure.

use kraftd_core::controller::Request;
use kraftd_core::node;
use kraftd_core::types::{Offset, Principal, SecurityProtocol, Ticket};

use super::event::Client;
use super::link::{Call, Caller};
use super::{Event, Phase, World};
use crate::chance::any;
use crate::clients::phantoms::Phantoms;
use crate::clients::reader::Ballots;
use crate::clients::{self, admin};

/// How often a client sends a request.
const TRIES: u8 = 3;

impl World {
    pub(super) fn client(&mut self, client: Client) {
        let (rng, cluster) = (&mut self.rng.workload, &self.config.cluster);
        let after = match (client, self.phase) {
            (Client::Writer, Phase::Faults | Phase::NoFaults) => {
                self.config.propose_every.draw(rng)
            }
            (Client::Administrator, Phase::Faults) if cluster.administration > 0 => {
                rng.below(2 * cluster.administration)
            }
            // Some come at the same time, and share a batch.
            (Client::Random, Phase::Faults) if cluster.random_request > 0 => {
                rng.below(2) * rng.below(4 * cluster.random_request)
            }
            (Client::Reader, Phase::Faults) => rng.below(600),
            _ => return,
        };
        self.at(after, Event::Client(client));
        let (to, image) = (self.any_controller(), self.invariants.images.newest());
        match client {
            Client::Writer if self.hosts[to].is_active() => {
                let request = self.next_write();
                self.call_as_client(Call::new(Caller::Client(1), to, 1, request));
            }
            Client::Writer => {}
            Client::Administrator => {
                let drawn = admin::draw(&mut self.rng.workload, &self.config.cluster, image);
                drawn.into_iter().for_each(|it| self.administer(it.0, it.1));
            }
            Client::Random => self.send_random_request(2),
            // A recovering voter takes the log in any request for a vote as evidence.
            Client::Reader if self.damaged => self.send_reader_request(Ballots::None),
            Client::Reader => self.send_reader_request(Ballots::PreVotes),
        }
    }

    /// One of `rarity` requests is wholly random, the others are of the brokers without a process.
    pub(super) fn send_random_request(&mut self, rarity: u64) {
        let (to, image) = (self.any_controller(), self.invariants.images.newest());
        let drawn = if self.rng.workload.below(rarity) == 0 {
            self.requests.image = image.clone();
            Some(self.requests.draw())
        } else {
            let mut phantoms = Phantoms {
                rng: &mut self.rng.workload,
                settings: &self.settings,
                image,
                records: self
                    .invariants
                    .images
                    .records(Offset::ZERO, self.invariants.images.end()),
                now: self.now,
            };
            phantoms.draw()
        };
        if let Some((version, request)) = drawn.filter(|it| !admin::disables_elr(&it.1)) {
            let call = Call::new(Caller::Client(TRIES), to, version, request);
            self.call_as_client(as_user(call));
        }
    }

    pub(super) fn administer(&mut self, version: i16, request: Request) {
        let to = self.any_controller();
        self.call_as_client(Call::new(Caller::Client(TRIES), to, version, request));
    }

    /// Sends a request to the controller's own port, or through a broker.
    fn call_as_client(&mut self, call: Call) {
        // A forwarded AlterConfigs keeps kraftd's configs, which `configs_altered` does not model.
        let replaces_configs = matches!(
            &call.request,
            node::Request::Controller {
                request: Request::AlterConfigs(_),
                ..
            }
        );
        if self.forwarding.forwards_next_request() && !replaces_configs {
            self.call(forwarded(call));
        } else {
            self.call(call);
        }
    }

    /// A write in an Envelope reaches this leader at once.
    pub(super) fn forward_write_to(&mut self, at: usize) -> Ticket {
        let call = Call::new(Caller::Absent, at, 1, self.next_write());
        self.call_arrived(forwarded(call));
        Ticket(self.tickets)
    }

    fn next_write(&mut self) -> Request {
        let count = 1 + self.rng.workload.below(self.config.records_max);
        self.next_value += count;
        clients::write(self.next_value, count)
    }

    /// A write reaches this leader at once.
    pub(super) fn write_to(&mut self, at: usize) {
        let call = Call::new(Caller::Absent, at, 1, self.next_write());
        let end = self.hosts[at].disk.view.end();
        self.call_arrived(call);
        // The batch may wait for an earlier write, or for other events.
        self.run_until(self.now + 5, |world| world.hosts[at].disk.view.end() > end);
    }

    /// One that was replaced may still be active.
    fn any_controller(&mut self) -> usize {
        let (rng, all) = (&mut self.rng.workload, self.hosts.len());
        let active = any(rng, (0..all).filter(|at| self.hosts[*at].is_active()));
        active.unwrap_or_else(|| rng.below(all as u64) as usize)
    }

    pub(super) fn retry_request(&mut self, tries: u8, request: node::Request, after: u64) {
        if tries > 1 && self.phase == Phase::Faults {
            let (by, to) = (Caller::Client(tries - 1), self.any_controller());
            self.count("request of a client repeated");
            self.at(after, Event::Call(Box::new(Call { by, to, request })));
        }
    }
}

fn forwarded(mut call: Call) -> Call {
    if let node::Request::Controller { context, .. } = &mut call.request {
        context.forwarded = true;
    }
    call
}

/// With a login, but not as a super user.
fn as_user(mut call: Call) -> Call {
    if let node::Request::Controller { context, .. } = &mut call.request {
        context.protocol = SecurityProtocol::SaslSsl;
        context.principal = Principal {
            name: "admin".into(),
            ..Principal::default()
        };
    }
    call
}
