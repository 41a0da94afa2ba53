//! Requests and responses of nodes, hostile requests, and proposals.

use kraftd::raft::{FetchedBatch, Input, PeerRequest, PeerResponse, Proposal, Request, Response};
use kraftd::types::{Epoch, Offset, ReplicaKey, Ticket};

use super::link::{OpenRequest, SentRequest};
use super::{Event, Phase, World};
use crate::codec::{Batch, Content};
use crate::hostile;
use crate::node::{LISTENER, Pending};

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
        let mut open_request = OpenRequest {
            by: (!is_duplicate).then_some((from, name, number, call)),
            to,
            candidate: None,
        };
        match request {
            PeerRequest::Raft(Request::Survey(vote)) if self.hosts[to].setup.is_java => {
                self.count("survey of a Java voter");
                self.request(open_request, Request::Vote(vote));
            }
            PeerRequest::Raft(request) => {
                open_request.candidate = candidate(&request);
                self.request(open_request, request);
            }
            PeerRequest::Versions => {
                let kraft_versions = Some((0, 1));
                self.respond(&open_request, PeerResponse::Versions { kraft_versions });
            }
        }
    }

    /// Passes a request to a running node.
    pub(super) fn request(&mut self, open_request: OpenRequest, request: Request) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let to = open_request.to;
        self.laws.answered.received(ticket, to);
        self.open_requests.insert(ticket, open_request);
        self.input(
            to,
            Input::Request {
                ticket,
                listener: LISTENER.into(),
                request,
            },
        );
        ticket
    }

    /// A request without a requester that waits.
    pub(super) fn unsolicited(&mut self, to: usize, request: Request) {
        if self.hosts[to].is_up() {
            let candidate = candidate(&request);
            let by = None;
            self.request(OpenRequest { by, to, candidate }, request);
        }
    }

    pub(super) fn hostile(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let to = self.rng.hostile.below(self.config.voters as u64) as usize;
        let state = self.hosts[to].disk.durable_state();
        let epoch = state.map_or(Epoch(0), |state| state.epoch);
        let end = self.laws.committed.end();
        let request = hostile::hostile_request(&mut self.rng.hostile, epoch, end);
        let delay = self.delay();
        self.at(delay, Event::Unsolicited(to, Box::new(request)));
        let after = self.config.hostile_every.draw(&mut self.rng.hostile);
        self.at(after, Event::Hostile);
    }

    pub(super) fn propose(&mut self) {
        if self.phase == Phase::Rest {
            return;
        }
        let after = self.config.propose_every.draw(&mut self.rng.workload);
        self.at(after, Event::Propose);
        let leading = self.running_leaders();
        let at = self.rng.workload.below(leading.len() as u64) as usize;
        if let Some(at) = leading.get(at).copied() {
            let batches = 1 + self.rng.workload.below(2);
            self.propose_to(at, batches);
        }
    }

    /// A client writes values to this leader.
    pub(super) fn propose_to(&mut self, at: usize, batches: u64) {
        let Some(node) = &mut self.hosts[at].node else {
            return;
        };
        let Some(epoch) = node.leading else {
            return;
        };
        let first = node.raft.log_end();
        let (mut end, mut bytes, mut values) = (first, Vec::new(), Vec::new());
        for _ in 0..batches {
            let count = 1 + self.rng.workload.below(self.config.records_max);
            let some: Vec<u64> = (0..count).map(|at| self.next_value + at).collect();
            self.next_value += count;
            let batch = Batch::new(end, epoch, Content::Values(some.clone()));
            end = batch.end;
            bytes.extend_from_slice(&batch.bytes);
            values.extend(some);
        }
        node.pending.push_back(Pending {
            epoch,
            first,
            values,
        });
        let proposal = Proposal {
            epoch,
            first,
            end,
            batches: bytes.into(),
        };
        self.input(at, Input::Propose(proposal));
    }

    /// A node sends a response, which contains its epoch.
    pub(super) fn response_sent(
        &mut self,
        at: usize,
        ticket: Ticket,
        epoch: Epoch,
    ) -> Option<OpenRequest> {
        self.laws.answered.answered(ticket, at);
        let disk = self.hosts[at].disk.durable_state();
        self.laws.votes.sends(at, epoch, disk);
        self.open_requests.remove(&ticket)
    }

    pub(super) fn reply(&mut self, at: usize, ticket: Ticket, response: Response) {
        let epoch = match &response {
            Response::Vote(it) => it.hint.epoch,
            Response::BeginQuorumEpoch(it) | Response::EndQuorumEpoch(it) => it.hint.epoch,
            Response::UpdateVoter(it) => {
                if it.error == kraftd::types::ErrorCode::None {
                    self.count("voter updated");
                }
                it.hint.epoch
            }
            Response::AddVoter(it) => {
                self.voter_change_ended("add", it);
                Epoch(0)
            }
            Response::RemoveVoter(it) => {
                self.voter_change_ended("remove", it);
                Epoch(0)
            }
            Response::Fetch(it) => it.hint.epoch,
            Response::FetchSnapshot(it) => it.hint.epoch,
            Response::DescribeQuorum(it) => it.hint.epoch,
        };
        let Some(open_request) = self.response_sent(at, ticket, epoch) else {
            return;
        };
        if let (Response::Vote(vote), Some(candidate)) = (&response, open_request.candidate)
            && vote.granted
        {
            let disk = self.hosts[at].disk.durable_state();
            self.laws.votes.voted(at, epoch, candidate, disk);
            self.count("vote granted");
        }
        self.respond(&open_request, PeerResponse::Response(response));
    }

    /// The batches of a fetch response. The last ones may be damaged.
    pub(super) fn fetched(&mut self, batches: &[std::sync::Arc<Batch>]) -> Vec<FetchedBatch> {
        let mut intact = batches.len() as u64;
        if self.config.network.damaged.hits(&mut self.rng.network) {
            self.count("fetched batches damaged");
            intact = self.rng.network.below(intact + 1);
        }
        let some = batches.iter().take(intact as usize);
        some.map(|batch| FetchedBatch {
            first: batch.first,
            end: batch.end,
            epoch: batch.epoch,
            control: batch.control(),
            bytes: batch.bytes.clone(),
        })
        .collect()
    }

    pub(super) fn acknowledge(&mut self, at: usize, offset: Offset) {
        let Some(node) = &mut self.hosts[at].node else {
            return;
        };
        while let Some(pending) = node.pending.front() {
            if pending.first.plus(pending.values.len() as i64) > offset {
                break;
            }
            let pending = node.pending.pop_front().expect("checked above");
            self.laws.replies.proposed(pending.epoch, node.leading);
            for (at, value) in (pending.first.0..).map(Offset).zip(pending.values) {
                self.laws
                    .replies
                    .acknowledged(at, node.raft.high_watermark());
                self.laws
                    .acknowledged
                    .acknowledge(&self.laws.committed, at, value);
            }
        }
    }
}

fn candidate(request: &Request) -> Option<ReplicaKey> {
    match request {
        Request::Vote(vote) if !vote.pre_vote => Some(vote.candidate),
        _ => None,
    }
}
