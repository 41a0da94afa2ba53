//! Requests that reach a node, and its responses.

use bytes::BytesMut;
use kraftd_core::node::{self, Answer, PeerAnswer};
use kraftd_core::raft::{FetchSnapshotResponse, PeerRequest, Request, Response};
use kraftd_core::types::{Epoch, ErrorCode, Ticket};

use super::link::{Caller, OpenRequest, SentRequest};
use super::{Event, Phase, World};
use crate::host::LISTENER;
use crate::hostile;

impl World {
    pub(super) fn request_arrived(&mut self, request: SentRequest) {
        let alive = self.is_life(request.to, request.life);
        if alive && !request.is_duplicate && !self.may_serve(&request) {
            return;
        }
        let SentRequest {
            from,
            name,
            number,
            call,
            request,
            to,
            is_duplicate,
            ..
        } = request;
        if !alive {
            self.count("request to a dead process");
            if !is_duplicate && self.hosts[to].powered {
                self.reset(from, name, number);
            }
            return;
        }
        let by = match is_duplicate {
            true => Caller::Absent,
            false => Caller::Peer(from, name, number, call),
        };
        match request {
            PeerRequest::Raft(Request::StatusQuery(vote)) if self.hosts[to].setup.is_java => {
                self.count("survey of a Java voter");
                self.raft_request(by, to, Request::Vote(vote));
            }
            PeerRequest::Raft(request) => self.raft_request(by, to, request),
            PeerRequest::Versions => self.respond(by, to, PeerAnswer::Versions(Some((0, 1)))),
        }
    }

    pub(super) fn raft_request(&mut self, by: Caller, to: usize, request: Request) {
        let listener = LISTENER.into();
        self.request(by, to, node::Request::Raft { listener, request });
    }

    /// Passes a request to the node, if it runs.
    pub(super) fn request(&mut self, by: Caller, to: usize, request: node::Request) {
        let Some(process) = &self.hosts[to].process else {
            return;
        };
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.invariants.answered.received(ticket, to);
        let open = OpenRequest {
            by,
            to,
            request: request.clone(),
            from: process.node.published().end,
            arrived: self.now,
        };
        self.open_requests.insert(ticket, open);
        let event = node::Event::Request {
            ticket,
            arrived: process.clock.local(self.now),
            request: Box::new(request),
        };
        self.input(to, event);
    }

    pub(super) fn hostile(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let to = self.rng.hostile.below(self.config.voters as u64) as usize;
        let state = self.hosts[to].disk.state.as_ref();
        let epoch = state.map_or(Epoch(0), |state| state.epoch);
        let end = self.invariants.committed.end();
        let request = hostile::hostile_request(&mut self.rng.hostile, epoch, end);
        let delay = self.delay();
        self.at(delay, Event::Unsolicited(to, Box::new(request)));
        let after = self.config.hostile_every.draw(&mut self.rng.hostile);
        self.at(after, Event::Hostile);
    }

    /// A node sends a response.
    pub(super) fn reply(&mut self, at: usize, ticket: Ticket, answer: Answer) {
        self.invariants.answered.answered(ticket, at);
        let open = self.open_requests.remove(&ticket).expect("it is open");
        match (&open.request, &answer) {
            (node::Request::Raft { request, .. }, Answer::Raft(response)) => {
                self.check_response(at, request, response);
            }
            (node::Request::Controller { request, .. }, Answer::Controller(reply)) => {
                self.check_reply(&open, request, reply);
            }
            _ => unreachable!("{answer:?} is the response to {:?}", open.request),
        }
        match (open.by, answer) {
            (Caller::Peer(..), Answer::Raft(mut response)) => {
                self.damage_response(&mut response);
                self.respond(open.by, at, PeerAnswer::Raft(response));
            }
            (_, answer) => self.send_reply(open, answer),
        }
    }

    /// The epoch and the vote in a response must be durable.
    fn check_response(&mut self, at: usize, request: &Request, response: &Response) {
        let epoch = match response {
            Response::Vote(it) => it.hint.epoch,
            Response::BeginQuorumEpoch(it) | Response::EndQuorumEpoch(it) => it.hint.epoch,
            Response::UpdateVoter(it) => {
                if it.error == ErrorCode::None {
                    self.count("voter updated");
                }
                it.hint.epoch
            }
            Response::AddVoter(it) => return self.voter_change_ended("add", it),
            Response::RemoveVoter(it) => return self.voter_change_ended("remove", it),
            Response::Fetch(it) => it.hint.epoch,
            Response::FetchSnapshot(it) => it.hint.epoch,
            Response::DescribeQuorum(it) => it.hint.epoch,
        };
        let state = self.hosts[at].disk.state.as_ref();
        self.invariants.votes.sends(at, epoch, state);
        if let (Request::Vote(request), Response::Vote(vote)) = (request, response)
            && vote.granted
            && !request.pre_vote
        {
            self.invariants
                .votes
                .voted(at, epoch, request.candidate, state);
            self.count("vote granted");
        }
    }

    /// Cuts the records of a fetch short, or changes a byte that a checksum covers.
    fn damage_response(&mut self, response: &mut Response) {
        let rng = &mut self.rng.network;
        let (bytes, at) = match response {
            Response::Fetch(fetch)
                if !fetch.records.is_empty() && self.config.network.damaged.hits(rng) =>
            {
                *self.counts.entry("fetched batches damaged").or_default() += 1;
                let size = fetch.records.len();
                if rng.below(2) == 0 {
                    return fetch.records.truncate(rng.below(size as u64) as usize);
                }
                (&mut fetch.records, size - 1)
            }
            Response::FetchSnapshot(FetchSnapshotResponse {
                slice: Some(slice), ..
            }) if self.config.snapshot_damaged.hits(rng) => {
                let at = rng.below(slice.bytes.len() as u64) as usize;
                (&mut slice.bytes, at)
            }
            _ => return,
        };
        let mut changed = BytesMut::from(&bytes[..]);
        changed[at] ^= 1;
        *bytes = changed.freeze();
    }
}
