//! Several nodes without random faults: how elections end, and after which time. A message takes
//! one millisecond, a write another one.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::types::CallId;

use super::*;

mod handover;
mod silence;

const MESSAGE_MS: u64 = 1;
const WRITE_MS: u64 = 1;

fn endpoints(id: i32) -> Vec<(String, String, u16)> {
    vec![("CONTROLLER".into(), format!("node{id}"), 9_093)]
}

fn voter(id: i32) -> VoterNode {
    VoterNode {
        key: ReplicaKey {
            directory: Uuid::nil(),
            ..key(id)
        },
        endpoints: endpoints(id),
        kraft_versions: (0, 1),
    }
}

enum Event {
    Wake,
    Written(Token),
    Request(i32, CallId, PeerRequest),
    Answer(CallId, Result<PeerResponse, CallFault>),
    Lost(i32),
}

struct Member {
    raft: Raft,
    /// All appended batches, durable or not.
    log: Vec<FetchedBatch>,
    carried: BTreeMap<Token, Vec<Output>>,
    /// Node and call of each open request.
    requests: BTreeMap<Ticket, (i32, CallId)>,
    may_stop: bool,
}

struct Quorum {
    now: u64,
    members: BTreeMap<i32, Member>,
    /// By time and sequence number.
    queue: BTreeMap<(u64, u64), (i32, Event)>,
    count: u64,
    /// Messages from the first to the second node are lost.
    lost_links: Vec<(i32, i32)>,
    /// Nodes that do not support the pre-vote.
    old: Vec<i32>,
    write_ms: u64,
    /// Requests votes as if its log were empty.
    empty_log: Option<i32>,
}

impl Quorum {
    fn start(ids: &[i32]) -> Self {
        let mut quorum = Self {
            now: 1,
            members: BTreeMap::new(),
            queue: BTreeMap::new(),
            count: 0,
            lost_links: Vec::new(),
            old: Vec::new(),
            write_ms: WRITE_MS,
            empty_log: None,
        };
        for id in ids {
            let config = RaftConfig {
                node: key(*id),
                endpoints: endpoints(*id),
                static_voters: ids.iter().map(|id| voter(*id)).collect(),
                seed: 7 * *id as u64,
                ..config(&[])
            };
            let member = Member {
                raft: Raft::new(config, Boot::default(), Instant(1)),
                log: Vec::new(),
                carried: BTreeMap::new(),
                requests: BTreeMap::new(),
                may_stop: false,
            };
            quorum.members.insert(*id, member);
            quorum.schedule(0, *id, Event::Wake);
        }
        quorum
    }

    fn schedule(&mut self, ms: u64, id: i32, what: Event) {
        self.count += 1;
        self.queue.insert((self.now + ms, self.count), (id, what));
    }

    fn drive(&mut self, id: i32, input: Input) {
        let now = Now {
            instant: Instant(self.now),
            wall: Timestamp(1_000_000 + self.now as i64),
        };
        let Some(member) = self.members.get_mut(&id) else {
            return;
        };
        let mut outputs = Vec::new();
        member.raft.handle(now, input, &mut outputs);
        self.execute(id, outputs);
        let Some(member) = self.members.get(&id) else {
            return;
        };
        let wake = member.raft.next_wakeup();
        if wake != Instant::NEVER {
            assert!(wake.0 >= self.now, "{id} wakes in the past");
            self.schedule(wake.0 - self.now, id, Event::Wake);
        }
    }

    fn execute(&mut self, id: i32, outputs: Vec<Output>) {
        for output in outputs {
            self.execute_one(id, output);
        }
    }

    fn execute_one(&mut self, id: i32, output: Output) {
        let member = self.members.get_mut(&id).expect("it lives");
        match output {
            Output::Write { token, write, then } => {
                member.carried.insert(token, then);
                write_log(&mut member.log, write);
                self.schedule(self.write_ms, id, Event::Written(token));
            }
            Output::Send { call, to, request } => self.send(id, call, &to, request),
            Output::Reply { ticket, response } => {
                self.reply(id, ticket, PeerResponse::Response(response));
            }
            Output::ServeFetch {
                ticket,
                response,
                from,
                until,
                ..
            } => {
                let wanted = |it: &&FetchedBatch| it.end > from && it.first < until;
                let batches = member.log.iter().filter(wanted).cloned().collect();
                self.reply(id, ticket, PeerResponse::Fetch { response, batches });
            }
            Output::MayStop => member.may_stop = true,
            Output::ServeSnapshot { .. } | Output::WriteSnapshotPart { .. } => {
                unreachable!("there are no snapshots")
            }
            Output::Hangup(_)
            | Output::KeepOpen(_)
            | Output::QuorumChanged
            | Output::Committed(_)
            | Output::BecameLeader { .. }
            | Output::LostLeadership { .. } => {}
        }
    }

    fn send(&mut self, from: i32, call: CallId, to: &Peer, mut request: PeerRequest) {
        let PeerName::Node(NodeId(id)) = to.name else {
            unreachable!("there are no bootstrap servers");
        };
        assert_eq!(to.host, format!("node{id}"));
        if self.lost_links.contains(&(from, id)) {
            return;
        }
        if let (true, PeerRequest::Raft(Request::Vote(vote))) =
            (self.empty_log == Some(from), &mut request)
        {
            (vote.last_epoch, vote.last_offset) = (Epoch(0), Offset::ZERO);
        }
        let pre_vote = matches!(&request, PeerRequest::Raft(Request::Vote(vote)) if vote.pre_vote);
        if !self.members.contains_key(&id) {
            self.schedule(MESSAGE_MS, from, Event::Lost(id));
            self.schedule(
                MESSAGE_MS,
                from,
                Event::Answer(call, Err(CallFault::Closed)),
            );
        } else if pre_vote && self.old.contains(&id) {
            let fault = Err(CallFault::Unsupported);
            self.schedule(MESSAGE_MS, from, Event::Answer(call, fault));
        } else {
            self.schedule(MESSAGE_MS, id, Event::Request(from, call, request));
        }
    }

    fn reply(&mut self, id: i32, ticket: Ticket, response: PeerResponse) {
        let member = self.members.get_mut(&id).expect("it lives");
        let (to, call) = member.requests.remove(&ticket).expect("one answer each");
        if !self.lost_links.contains(&(id, to)) {
            self.schedule(MESSAGE_MS, to, Event::Answer(call, Ok(response)));
        }
    }

    fn process(&mut self, id: i32, what: Event) {
        if !self.members.contains_key(&id) {
            // The connection of the request is closed.
            if let Event::Request(from, call, _) = what {
                self.schedule(0, from, Event::Answer(call, Err(CallFault::Closed)));
            }
            return;
        }
        match what {
            Event::Wake => {
                let due = self.members[&id].raft.next_wakeup();
                if due.0 <= self.now {
                    self.drive(id, Input::WakeUp);
                }
            }
            Event::Written(token) => {
                self.drive(id, Input::Written(token));
                let member = self.members.get_mut(&id).expect("it lives");
                let then = member.carried.remove(&token).unwrap_or_default();
                self.execute(id, then);
            }
            Event::Request(from, call, PeerRequest::Raft(request)) => {
                let ticket = Ticket(self.count);
                self.count += 1;
                let member = self.members.get_mut(&id).expect("it lives");
                member.requests.insert(ticket, (from, call));
                let listener = Arc::from("CONTROLLER");
                self.drive(
                    id,
                    Input::Request {
                        ticket,
                        listener,
                        request,
                    },
                );
            }
            Event::Request(_, _, PeerRequest::Versions) => {}
            Event::Answer(call, outcome) => self.drive(id, Input::Answered { call, outcome }),
            Event::Lost(peer) => self.drive(id, Input::PeerLost { peer: NodeId(peer) }),
        }
    }

    /// Runs until `done`, at most for `ms`. Returns the time that it took.
    fn until(&mut self, ms: u64, done: impl Fn(&Self) -> bool) -> u64 {
        let began = self.now;
        while !done(self) {
            let Some(((at, _), (id, what))) = self.queue.pop_first() else {
                panic!("nothing happens any more");
            };
            assert!(at <= began + ms, "not within {ms} ms: {}", self.show());
            self.now = at;
            self.process(id, what);
        }
        self.now - began
    }

    fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        while let Some(entry) = self.queue.first_entry()
            && entry.key().0 <= end
        {
            let ((at, _), (id, what)) = self.queue.pop_first().expect("looked at above");
            self.now = at;
            self.process(id, what);
        }
        self.now = end;
    }

    fn show(&self) -> String {
        let shown = self.members.iter().map(|(id, member)| {
            let raft = &member.raft;
            format!("{id}: {} epoch {}", raft.role_name(), raft.epoch())
        });
        shown.collect::<Vec<_>>().join(", ")
    }

    /// The leader, if all others follow it with the same high watermark.
    fn common_leader(&self) -> Option<i32> {
        let (leader, epoch) = self.active()?;
        let follows = |member: &Member| {
            member.raft.epoch() == epoch
                && member.raft.leader() == Some(NodeId(leader))
                && member.raft.high_watermark() == self.members[&leader].raft.high_watermark()
        };
        self.members.values().all(follows).then_some(leader)
    }

    fn active(&self) -> Option<(i32, Epoch)> {
        let found = self.members.iter().filter_map(|(id, member)| {
            let epoch = member.raft.active_epoch()?;
            Some((*id, epoch))
        });
        found.max_by_key(|(_, epoch)| *epoch)
    }

    /// A quorum with a leader.
    fn start_with_leader(ids: &[i32]) -> (Self, i32) {
        let mut quorum = Self::start(ids);
        quorum.until(10_000, |it| it.common_leader().is_some());
        let leader = quorum.common_leader().expect("as waited for");
        (quorum, leader)
    }

    /// The process dies and its connections are closed.
    fn kill(&mut self, id: i32) {
        let dead = self.members.remove(&id).expect("it lives");
        for other in self.members.keys().copied().collect::<Vec<_>>() {
            self.schedule(MESSAGE_MS, other, Event::Lost(id));
        }
        for (from, call) in dead.requests.into_values() {
            let fault = Err(CallFault::Closed);
            self.schedule(MESSAGE_MS, from, Event::Answer(call, fault));
        }
    }

    fn lose_connection(&mut self, from: i32, to: i32) {
        let member = self.members.get_mut(&to).expect("it lives");
        let lost: Vec<Ticket> = member
            .requests
            .iter()
            .filter(|(_, (from_id, _))| *from_id == from)
            .map(|(ticket, _)| *ticket)
            .collect();
        let calls: Vec<CallId> = lost.iter().map(|it| member.requests[it].1).collect();
        // Responses on the old connection are lost.
        for ticket in lost {
            member.requests.insert(ticket, (from, CallId(u64::MAX)));
        }
        self.schedule(MESSAGE_MS, from, Event::Lost(to));
        for call in calls {
            self.schedule(
                MESSAGE_MS,
                from,
                Event::Answer(call, Err(CallFault::Closed)),
            );
        }
    }
}

fn write_log(log: &mut Vec<FetchedBatch>, write: Write) {
    let batch = |first: Offset, end: Offset, epoch, control| FetchedBatch {
        first,
        end,
        epoch,
        control,
        bytes: bytes::Bytes::new(),
    };
    match write {
        Write::Append {
            first, end, epoch, ..
        } => log.push(batch(first, end, epoch, Vec::new())),
        Write::AppendControl {
            first,
            epoch,
            records,
            ..
        } => {
            let control: Vec<_> = (0..).map(|at| first.plus(at)).zip(records).collect();
            let end = first.plus(control.len() as i64);
            log.push(batch(first, end, epoch, control));
        }
        Write::Truncate { end } => log.retain(|batch| batch.end <= end),
        Write::MoveStart { .. } | Write::Restart { .. } | Write::QuorumState(_) => {}
    }
}

#[test]
fn killed_leader_is_replaced_before_the_fetch_timeout() {
    for ids in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
        let (mut quorum, leader) = Quorum::start_with_leader(ids);
        for _ in 0..(ids.len() - 1) / 2 {
            let (leader, epoch) = quorum.active().expect("common_leader");
            quorum.kill(leader);
            let took = quorum.until(100, |it| {
                it.active().is_some_and(|(_, schedule)| schedule > epoch)
            });
            assert!(took <= 30, "{took} ms: {}", quorum.show());
            assert_eq!(quorum.active().map(|(_, it)| it), Some(epoch.next()));
            quorum.until(1_000, |it| it.common_leader().is_some());
        }
        assert!(!quorum.members.contains_key(&leader));
    }
}

/// Two candidates of one epoch, and no other voter.
#[test]
fn election_repeats_at_once_after_split_votes() {
    for write_ms in [30, 45, 60, 75, 90] {
        let (mut quorum, _) = Quorum::start_with_leader(&[1, 2, 3]);
        let (leader, epoch) = quorum.active().expect("common_leader");
        quorum.write_ms = write_ms;
        quorum.kill(leader);
        let took = quorum.until(900, |it| {
            it.active().is_some_and(|(_, schedule)| schedule > epoch)
        });
        assert!(took <= 12 * write_ms, "{took} ms: {}", quorum.show());
    }
}

#[test]
fn stopping_leader_is_replaced_at_once() {
    let (mut quorum, leader) = Quorum::start_with_leader(&[1, 2, 3]);
    let epoch = quorum.members[&leader].raft.epoch();
    quorum.drive(leader, Input::Shutdown);
    let took = quorum.until(100, |it| {
        it.active().is_some_and(|(_, schedule)| schedule > epoch)
    });
    assert!(took <= 20, "{took} ms: {}", quorum.show());
    assert_eq!(quorum.active().map(|(_, it)| it), Some(epoch.next()));
    quorum.until(100, |it| it.members[&leader].may_stop);
}

#[test]
fn stopping_leader_does_not_wait_for_dead_voters() {
    let (mut quorum, leader) = Quorum::start_with_leader(&[1, 2, 3]);
    for id in [1, 2, 3] {
        if id != leader {
            quorum.kill(id);
        }
    }
    quorum.drive(leader, Input::Shutdown);
    quorum.until(100, |it| it.members[&leader].may_stop);
}

/// An unstable connection neither raises the epoch nor deposes a leader.
#[test]
fn unstable_connections_keep_leader_and_epoch() {
    let (mut quorum, leader) = Quorum::start_with_leader(&[1, 2, 3]);
    let epoch = quorum.members[&leader].raft.epoch();
    let followers = [1, 2, 3].into_iter().filter(|id| *id != leader);
    // Even if this follower's fetch timeout expires, the other one has a leader.
    for flapping in followers.clone() {
        for round in 0..300 {
            quorum.lose_connection(flapping, leader);
            quorum.run(17);
            assert_eq!(quorum.active(), Some((leader, epoch)), "round {round}");
        }
        quorum.run(1_000);
    }
    // All at once, as during a restart of a switch.
    for round in 0..50 {
        for follower in followers.clone() {
            quorum.lose_connection(follower, leader);
        }
        quorum.run(631);
        assert_eq!(quorum.active(), Some((leader, epoch)), "round {round}");
    }
    quorum.until(1_000, |it| it.common_leader() == Some(leader));
}

#[test]
fn no_fast_failover_with_a_voter_without_pre_vote() {
    for old in [1, 2, 3] {
        let mut quorum = Quorum::start(&[1, 2, 3]);
        quorum.old = vec![old];
        for id in [1, 2, 3] {
            let peer = NodeId(old);
            quorum.drive(
                id,
                Input::PeerFound {
                    peer,
                    pre_vote: false,
                },
            );
        }
        quorum.until(10_000, |it| it.common_leader().is_some());
        let (leader, epoch) = quorum.active().expect("common_leader");
        quorum.kill(leader);
        quorum.run(1_000);
        assert!(quorum.active().is_none(), "{}", quorum.show());
        let survivors = quorum.members.values();
        assert!(survivors.clone().all(|it| it.raft.epoch() == epoch));
        quorum.until(10_000, |it| {
            it.active().is_some_and(|(_, schedule)| schedule > epoch)
        });
    }
}

#[test]
fn minority_elects_no_leader_and_keeps_its_epoch() {
    let (mut quorum, leader) = Quorum::start_with_leader(&[1, 2, 3]);
    let last = [1, 2, 3]
        .into_iter()
        .find(|id| *id != leader)
        .expect("two others");
    for id in [1, 2, 3] {
        if id != last {
            quorum.kill(id);
        }
    }
    let epoch = quorum.members[&last].raft.epoch();
    quorum.run(60_000);
    assert_eq!(quorum.members[&last].raft.epoch(), epoch);
    assert!(quorum.active().is_none());
}
