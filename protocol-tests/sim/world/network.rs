//! Connections: one for each name of a peer. Messages arrive in order or not at all; after a lost
//! message the connection is silent until it is closed.

use std::collections::VecDeque;

use kraftd_core::node::{self, PeerAnswer};
use kraftd_core::raft::{CallFault, Peer, PeerName, PeerRequest, Request};
use kraftd_core::types::CallId;

use super::illness::ResponseFault;
use super::link::{Caller, Link, SentRequest, State};
use super::{Event, World};
use crate::host::{Address, resolve};

/// Limit of the requests on a connection. Further ones fail at once.
const REQUESTS_MAX: usize = 8;

impl World {
    pub(super) fn delay(&mut self) -> u64 {
        let network = self.config.network;
        let rng = &mut self.rng.network;
        let late = match network.late.hits(rng) {
            true => network.late_ms.draw(rng),
            false => 0,
        };
        network.delay.draw(rng) + late
    }

    fn is_lost(&mut self, from: usize, to: usize) -> bool {
        self.cuts[from][to] || self.config.network.lost.hits(&mut self.rng.network)
    }

    fn node_at(&self, host: &str) -> Option<usize> {
        let to = resolve(host)?;
        let has_left = self.hosts.get(to)?.address == Address::Moved && host.starts_with("node");
        (!has_left).then_some(to)
    }

    fn connect(&mut self, from: usize, peer: &Peer, waits: Vec<(CallId, PeerRequest)>) {
        self.connections += 1;
        let to = self.node_at(&peer.host);
        let link = Link {
            number: self.connections,
            to,
            state: State::Connecting,
            calls: waits.iter().map(|(call, _)| *call).collect(),
            waits,
            serving: None,
            queue: VecDeque::new(),
            free_at: 0,
            progressed_at: 0,
        };
        let number = link.number;
        self.links.insert((from, peer.name), link);
        let takes = self.delay() + 1 + to.map_or(0, |to| 2 * self.sickness.delay_ms(from, to));
        self.at(takes, Event::Connect(from, peer.name, number));
    }

    /// A node sends a request.
    pub(super) fn send(&mut self, from: usize, call: CallId, peer: &Peer, request: PeerRequest) {
        let to = self.node_at(&peer.host);
        let mut open = false;
        match self.links.get_mut(&(from, peer.name)) {
            Some(link) if link.calls.len() >= REQUESTS_MAX => {
                let (number, outcome) = (link.number, Box::new(Err(CallFault::Silent)));
                link.calls.push(call);
                return self.at(0, Event::Response(from, peer.name, number, call, outcome));
            }
            Some(link) if link.to == to => {
                link.calls.push(call);
                match link.state {
                    State::Connecting => link.waits.push((call, request.clone())),
                    State::Open(_) => open = true,
                    State::Dead => {}
                }
            }
            _ => self.connect(from, peer, vec![(call, request.clone())]),
        }
        if let Some(link) = self.links.get(&(from, peer.name)) {
            let number = link.number;
            let late = self.hosts[from].setup.timers.request_ms;
            self.at(late, Event::TimedOut(from, peer.name, number, call));
        }
        if open {
            self.transmit(from, peer.name, call, request);
        }
    }

    /// A request timed out: the connection is closed.
    pub(super) fn timed_out(&mut self, from: usize, name: PeerName, number: u64, call: CallId) {
        let (now, timeout_ms) = (self.now, self.hosts[from].setup.timers.request_ms);
        let waits = self.link(from, name, number);
        let Some(link) = waits.filter(|link| link.calls.contains(&call)) else {
            return;
        };
        if let left @ 1.. = (link.progressed_at + timeout_ms).saturating_sub(now) {
            return self.at(left, Event::TimedOut(from, name, number, call));
        }
        self.count("request timed out");
        self.hang_up(from, name, Some(CallFault::Silent));
    }

    pub(super) fn link(&mut self, from: usize, name: PeerName, number: u64) -> Option<&mut Link> {
        let link = self.links.get_mut(&(from, name));
        link.filter(|link| link.number == number)
    }

    pub(super) fn connected(&mut self, from: usize, name: PeerName, number: u64) {
        let Some(link) = self.link(from, name, number) else {
            return;
        };
        let Some(to) = link.to else {
            self.count("unknown host name");
            return self.hang_up(from, name, Some(CallFault::Silent));
        };
        let is_reachable =
            self.hosts[to].powered && !self.is_lost(from, to) && !self.is_lost(to, from);
        if !is_reachable || self.sickness.of(to).is_firewalled {
            if let Some(link) = self.link(from, name, number) {
                link.state = State::Dead;
            }
            self.retry_later(from, name, 1_000);
            if let PeerName::Node(peer) = name {
                self.input(from, node::Event::PeerUnreachable { peer });
            }
            return;
        }
        let Some(life) = self.hosts[to].process.as_ref().map(|it| it.life) else {
            self.count("connection refused");
            return self.closed(from, name, number);
        };
        self.hosts[from].backoff.remove(&name);
        let waits = self.link(from, name, number).map(|link| {
            link.state = State::Open(life);
            std::mem::take(&mut link.waits)
        });
        if let PeerName::Node(peer) = name {
            let pre_vote = self.hosts[to].setup.pre_vote;
            self.input(from, node::Event::PeerFound { peer, pre_vote });
        }
        // The core may have closed the connection again.
        for (call, request) in waits.into_iter().flatten() {
            if self.link(from, name, number).is_some() {
                self.transmit(from, name, call, request);
            }
        }
    }

    fn transmit(&mut self, from: usize, name: PeerName, call: CallId, request: PeerRequest) {
        let Some(link) = self.links.get(&(from, name)) else {
            return;
        };
        let (State::Open(life), Some(to)) = (link.state, link.to) else {
            return;
        };
        let number = link.number;
        let pre_vote = matches!(
            &request,
            PeerRequest::Raft(Request::Vote(vote) | Request::StatusQuery(vote)) if vote.pre_vote
        );
        if pre_vote && !self.hosts[to].setup.pre_vote {
            self.count("pre-vote not supported");
            let outcome = Box::new(Err(CallFault::Unsupported));
            return self.at(0, Event::Response(from, name, number, call, outcome));
        }
        if self.is_lost(from, to) || !self.hosts[to].powered {
            self.count("request lost");
            self.silence(from, name, number);
            return;
        }
        let request = SentRequest {
            from,
            name,
            number,
            call,
            request,
            to,
            life,
            is_duplicate: false,
        };
        if self.config.network.twice.hits(&mut self.rng.network) {
            self.count("request duplicated");
            let duplicate = Box::new(SentRequest {
                is_duplicate: true,
                ..request.clone()
            });
            let late = self.config.network.late_ms.draw(&mut self.rng.network);
            self.at(late, Event::Request(duplicate));
        }
        let delay = self.delay() + self.sickness.delay_ms(from, to);
        self.at(delay, Event::Request(Box::new(request)));
    }

    /// No more messages arrive on this connection.
    pub(super) fn silence(&mut self, from: usize, name: PeerName, number: u64) {
        if let Some(link) = self.link(from, name, number) {
            link.state = State::Dead;
        }
    }

    /// The receiver reports that the connection is closed.
    pub(super) fn reset(&mut self, from: usize, name: PeerName, number: u64) {
        let to = self.link(from, name, number).and_then(|link| link.to);
        let Some(to) = to else { return };
        if self.is_lost(to, from) {
            return self.silence(from, name, number);
        }
        let delay = self.delay();
        self.at(delay, Event::Closed(from, name, number));
    }

    /// Whether the receiver can process the request now; otherwise it waits there.
    pub(super) fn may_serve(&mut self, request: &SentRequest) -> bool {
        let SentRequest {
            from, name, number, ..
        } = *request;
        let Some(link) = self.link(from, name, number) else {
            return true;
        };
        if link.serving.is_some() {
            link.queue.push_back(request.clone());
            return false;
        }
        link.serving = Some(request.call);
        true
    }

    /// A node sends a response.
    pub(super) fn respond(&mut self, by: Caller, at: usize, mut response: PeerAnswer) {
        let Caller::Peer(from, name, number, call) = by else {
            return;
        };
        if let Some(link) = self.link(from, name, number) {
            link.serving = None;
            if let Some(next) = link.queue.pop_front() {
                self.at(0, Event::Request(Box::new(next)));
            }
        }
        if self.is_lost(at, from) {
            self.count("response lost");
            return self.silence(from, name, number);
        }
        let leaves = self.transfer_ms(at, (from, name, number), &response);
        let delay = leaves + self.delay() + self.sickness.delay_ms(at, from);
        if self.apply_response_fault(at, &mut response) == Some(ResponseFault::BrokenOff) {
            return self.at(delay, Event::Closed(from, name, number));
        }

        let outcome = Box::new(Ok(response));
        self.at(delay, Event::Response(from, name, number, call, outcome));
    }

    pub(super) fn response_arrived(
        &mut self,
        from: usize,
        name: PeerName,
        number: u64,
        call: CallId,
        outcome: Result<PeerAnswer, CallFault>,
    ) {
        let Some(link) = self.link(from, name, number) else {
            return;
        };
        if !link.calls.contains(&call) || link.state == State::Dead {
            return;
        }
        link.calls.retain(|other| *other != call);
        self.note_answer(from, &outcome);
        self.input(from, node::Event::Answered { call, outcome });
    }

    /// A connection was closed or refused by the receiver.
    pub(super) fn closed(&mut self, from: usize, name: PeerName, number: u64) {
        let Some(link) = self.link(from, name, number) else {
            return;
        };
        let calls = std::mem::take(&mut link.calls);
        self.links.remove(&(from, name));
        let backoff = self.hosts[from].backoff.entry(name).or_insert(25);
        *backoff = (*backoff * 2).min(500);
        let backoff = *backoff;
        self.retry_later(from, name, backoff);
        for call in calls {
            let outcome = Err(CallFault::Closed);
            self.input(from, node::Event::Answered { call, outcome });
        }
        if let PeerName::Node(peer) = name {
            self.input(from, node::Event::PeerLost { peer });
        }
    }

    /// Closes a connection. Without a fault its requests need no result.
    pub(super) fn hang_up(&mut self, from: usize, name: PeerName, fault: Option<CallFault>) {
        let link = self.links.remove(&(from, name));
        self.retry_later(from, name, 50);
        for call in link.into_iter().flat_map(|link| link.calls) {
            if let Some(fault) = fault {
                let outcome = Err(fault);
                self.input(from, node::Event::Answered { call, outcome });
            }
        }
    }

    pub(super) fn keep_open(&mut self, from: usize, peers: Vec<Peer>) {
        let wanted = |name: &PeerName| peers.iter().any(|peer| peer.name == *name);
        self.links
            .retain(|(of, name), link| *of != from || !link.calls.is_empty() || wanted(name));
        for peer in &peers {
            if !self.links.contains_key(&(from, peer.name)) {
                self.connect(from, peer, Vec::new());
            }
        }
        self.hosts[from].keep = peers;
    }

    fn retry_later(&mut self, from: usize, name: PeerName, after: u64) {
        if self.hosts[from].keep.iter().any(|peer| peer.name == name) {
            self.at(after, Event::Retry(from, name));
        }
    }

    /// Opens a connection again, unless requests wait on it.
    pub(super) fn retry(&mut self, from: usize, name: PeerName) {
        let host = &self.hosts[from];
        let peer = host.keep.iter().find(|peer| peer.name == name).cloned();
        let link = self.links.get(&(from, name));
        let free = link.is_none_or(|link| link.state == State::Dead && link.calls.is_empty());
        if let Some(peer) = peer.filter(|_| host.is_up() && free) {
            self.connect(from, &peer, Vec::new());
        }
    }

    /// A process ended, and its connections with it. Without power no node is notified.
    pub(super) fn disconnect(&mut self, at: usize) {
        self.links.retain(|(from, _), _| *from != at);
        self.hosts[at].keep.clear();
        self.hosts[at].backoff.clear();
        let powered = self.hosts[at].powered;
        let to_it: Vec<(usize, PeerName, u64)> = self
            .links
            .iter()
            .filter(|(_, link)| link.to == Some(at) && link.is_open())
            .map(|((from, name), link)| (*from, *name, link.number))
            .collect();
        for (from, name, number) in to_it {
            match powered {
                true => self.reset(from, name, number),
                false => self.silence(from, name, number),
            }
        }
    }

    /// The open connections between these nodes.
    pub(super) fn open_links(&self, wanted: impl Fn(usize, usize) -> bool) -> Vec<OpenLink> {
        let open = self.links.iter().filter_map(|((from, name), link)| {
            let to = link.to?;
            let is = link.is_open() && wanted(*from, to);
            is.then_some((*from, *name, link.number))
        });
        open.collect()
    }
}

/// Sender, name of the receiver, and number.
pub(super) type OpenLink = (usize, PeerName, u64);
