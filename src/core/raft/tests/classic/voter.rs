//! Node 1 with a disk that survives its restarts, and with peers that the test plays.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::*;
use crate::types::CallId;

pub(super) struct Voter {
    pub(super) raft: Raft,
    pub(super) now: u64,
    config: RaftConfig,
    /// What the next start finds.
    pub(super) disk: Boot,
    /// The writes that are not durable yet, each with the outputs that wait for it.
    pub(super) open_writes: VecDeque<(Token, Write, Vec<Output>)>,
    /// The newest request to each peer, until the test takes it.
    pub(super) sent: BTreeMap<NodeId, (CallId, PeerRequest)>,
    pub(super) responses: BTreeMap<Ticket, Response>,
    /// The outputs for the state machine.
    pub(super) notices: Vec<Output>,
    last_ticket: u64,
}

pub(super) fn voter_set(ids: impl IntoIterator<Item = i32>) -> ControlRecord {
    let voter = |id| VoterNode {
        key: key(id),
        endpoints: endpoints(),
        kraft_versions: (0, 1),
    };
    ControlRecord::Voters(ids.into_iter().map(voter).collect())
}

/// A request for a vote from a candidate whose log ends at `log_end`.
pub(super) fn ballot(candidate: i32, epoch: i32, log_end: OffsetAndEpoch) -> VoteRequest {
    VoteRequest {
        cluster_id: Some("cluster".into()),
        voter: Some(key(1)),
        candidate: key(candidate),
        epoch: Epoch(epoch),
        last_epoch: log_end.epoch,
        last_offset: log_end.offset,
        pre_vote: false,
    }
}

pub(super) fn pre_vote(candidate: i32, epoch: i32, log_end: OffsetAndEpoch) -> VoteRequest {
    VoteRequest {
        pre_vote: true,
        ..ballot(candidate, epoch, log_end)
    }
}

/// A fetch that does not wait, from a replica whose log ends at `log_end`.
pub(super) fn fetch(replica: i32, epoch: i32, log_end: OffsetAndEpoch) -> FetchRequest {
    FetchRequest {
        cluster_id: Some("cluster".into()),
        replica: key(replica),
        current_leader_epoch: epoch,
        fetch_offset: log_end.offset.0,
        last_fetched_epoch: log_end.epoch.0,
        high_watermark: -1,
        max_wait_ms: 0,
        max_bytes: 1 << 20,
        declines_leadership: false,
    }
}

/// The process and its disk.
impl Voter {
    pub(super) fn start(config: RaftConfig, disk: Boot) -> Self {
        let mut voter = Self {
            raft: Raft::new(config.clone(), disk.clone(), Instant(0)),
            now: 0,
            config,
            disk,
            open_writes: VecDeque::new(),
            sent: BTreeMap::new(),
            responses: BTreeMap::new(),
            notices: Vec::new(),
            last_ticket: 0,
        };
        voter.run(Input::WakeUp);
        voter.confirm_log_end();
        voter
    }

    /// Crashes, which loses the open writes, and starts again.
    pub(super) fn restart(&mut self) {
        *self = Self::start(self.config.clone(), self.disk.clone());
    }

    /// Handles an input, and leaves its writes open.
    pub(super) fn input(&mut self, input: Input) {
        let now = Now {
            instant: Instant(self.now),
            wall: Timestamp(1_000_000 + self.now as i64),
        };
        let mut outputs = Vec::new();
        self.raft.handle(now, input, &mut outputs);
        outputs.into_iter().for_each(|output| self.execute(output));
    }

    /// Handles an input, and completes all writes.
    pub(super) fn run(&mut self, input: Input) {
        self.input(input);
        self.sync();
    }

    pub(super) fn sync(&mut self) {
        while !self.open_writes.is_empty() {
            self.complete_write();
        }
    }

    pub(super) fn complete_write(&mut self) {
        let (token, write, then) = self.open_writes.pop_front().expect("an open write");
        self.store(write);
        self.input(Input::Written(token));
        then.into_iter().for_each(|output| self.execute(output));
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Write { token, write, then } => {
                self.open_writes.push_back((token, write, then));
            }
            Output::Send { call, to, request } => {
                let PeerName::Node(peer) = to.name else {
                    panic!("a request to {to:?}");
                };
                self.sent.insert(peer, (call, request));
            }
            Output::Reply { ticket, response } => self.receive(ticket, response),
            Output::ServeFetch {
                ticket, response, ..
            } => self.receive(ticket, Response::Fetch(response)),
            Output::ServeSnapshot {
                ticket, response, ..
            } => self.receive(ticket, Response::FetchSnapshot(response)),
            Output::QuorumChanged | Output::KeepOpen(_) | Output::Hangup(_) => {}
            notice => self.notices.push(notice),
        }
    }

    fn receive(&mut self, ticket: Ticket, response: Response) {
        let earlier = self.responses.insert(ticket, response);
        assert!(earlier.is_none(), "a second response after {earlier:?}");
    }

    fn store(&mut self, write: Write) {
        let disk = &mut self.disk;
        let (first, end, epoch) = match write {
            Write::Append {
                first, end, epoch, ..
            } => (first, end, epoch),
            Write::AppendControl {
                first,
                epoch,
                records,
                ..
            } => {
                let end = first.plus(records.len() as i64);
                disk.control.extend((first.0..).map(Offset).zip(records));
                (first, end, epoch)
            }
            Write::QuorumState(state) => return disk.quorum_state = Some(state),
            Write::Truncate { end } => {
                disk.epochs.retain(|(_, first)| *first < end);
                disk.control.retain(|(offset, _)| *offset < end);
                return disk.log_end = end;
            }
            Write::MoveStart { to } => return disk.log_start = to.offset,
            Write::Restart { at } => {
                (disk.log_start, disk.log_end) = (at.offset, at.offset);
                disk.epochs.clear();
                return disk.snapshots = vec![at];
            }
        };

        assert_eq!(first, disk.log_end, "an append continues the log");
        disk.log_end = end;
        if disk.epochs.last().is_none_or(|(last, _)| *last < epoch) {
            disk.epochs.push((epoch, first));
        }
    }

    /// Lets time pass, with every timer on the way.
    pub(super) fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.now = self.raft.next_wakeup().0.clamp(self.now + 1, end);
            self.run(Input::WakeUp);
        }
    }

    /// Lets time pass until the node asks for pre-votes.
    pub(super) fn time_out(&mut self) {
        let limit = self.now + 60_000;
        while !self.is_prospective() {
            self.now = self.raft.next_wakeup().0.max(self.now);
            assert!(self.now < limit, "no election as {}", self.role());
            self.run(Input::WakeUp);
        }
    }
}

/// The state of the node.
impl Voter {
    pub(super) fn role(&self) -> RoleName {
        self.raft.role_name()
    }

    pub(super) fn is_prospective(&self) -> bool {
        matches!(
            self.role(),
            RoleName::Prospective | RoleName::ProspectiveVoted
        )
    }

    pub(super) fn epoch(&self) -> i32 {
        self.raft.epoch().0
    }

    pub(super) fn log_end(&self) -> OffsetAndEpoch {
        self.raft.log.end_and_epoch()
    }

    pub(super) fn high_watermark(&self) -> Option<i64> {
        self.raft.high_watermark().map(|offset| offset.0)
    }

    pub(super) fn voter_ids(&self) -> Vec<i32> {
        self.raft.voter_ids().iter().map(|id| id.0).collect()
    }

    pub(super) fn stored(&self) -> &QuorumState {
        self.disk.quorum_state.as_ref().expect("an election state")
    }
}

/// Requests of other nodes.
impl Voter {
    /// Passes a request to the node, and leaves its writes open.
    pub(super) fn submit(&mut self, body: Request) -> Ticket {
        self.last_ticket += 1;
        self.input(request(self.last_ticket, body));
        Ticket(self.last_ticket)
    }

    pub(super) fn ask(&mut self, body: Request) -> Response {
        let ticket = self.submit(body);
        self.sync();
        self.responses.remove(&ticket).expect("a response")
    }

    pub(super) fn grants(&mut self, body: VoteRequest) -> bool {
        match self.ask(Request::Vote(body)) {
            Response::Vote(response) => response.granted,
            other => panic!("{other:?}"),
        }
    }

    /// Passes a fetch to the node, and leaves its writes open.
    pub(super) fn serve(&mut self, body: FetchRequest) -> FetchResponse {
        let ticket = self.submit(Request::Fetch(body));
        match self.responses.remove(&ticket) {
            Some(Response::Fetch(response)) => response,
            other => panic!("{other:?}"),
        }
    }

    /// These replicas fetch from the end of this leader's log.
    pub(super) fn replicate_to(&mut self, replicas: impl IntoIterator<Item = i32>) {
        for replica in replicas {
            self.serve(fetch(replica, self.epoch(), self.log_end()));
        }
    }

    pub(super) fn follow(&mut self, leader: i32, epoch: i32) {
        self.ask(begin_quorum_epoch(leader, epoch));
        assert_eq!(self.raft.leader(), Some(NodeId(leader)));
        self.confirm_log_end();
    }

    /// After a start, a voter asks its first leader whether it had acknowledged more than it has.
    /// That leader remembers no acknowledgement.
    fn confirm_log_end(&mut self) {
        let Some(leader) = self.raft.leader() else {
            return;
        };
        if let Some((call, PeerRequest::Raft(Request::DescribeQuorum(_)))) = self.sent.get(&leader)
        {
            let hint = LeaderHint {
                leader: Some(leader),
                epoch: self.raft.epoch(),
                endpoint: None,
            };
            let quorum = DescribeQuorumResponse::failed(RaftError::None, None, hint);
            self.respond(
                *call,
                PeerResponse::Response(Response::DescribeQuorum(quorum)),
            );
        }
    }

    /// The state machine proposes records up to `end`. Their write stays open.
    pub(super) fn propose(&mut self, end: i64) {
        self.input(Input::Propose(Proposal {
            epoch: self.raft.epoch(),
            first: self.raft.log_end(),
            end: Offset(end),
            batches: Bytes::from_static(b"records"),
        }));
    }
}

/// Responses of other nodes. Their writes stay open.
impl Voter {
    pub(super) fn take_request(&mut self, peer: i32) -> (CallId, PeerRequest) {
        let request = self.sent.remove(&NodeId(peer));
        request.unwrap_or_else(|| panic!("no request to {peer} as {}", self.role()))
    }

    pub(super) fn take_vote_request(&mut self, peer: i32) -> (CallId, VoteRequest) {
        match self.take_request(peer) {
            (call, PeerRequest::Raft(Request::Vote(request))) => (call, request),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn take_fetch(&mut self, peer: i32) -> (CallId, FetchRequest) {
        match self.take_request(peer) {
            (call, PeerRequest::Raft(Request::Fetch(request))) => (call, request),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn respond(&mut self, call: CallId, response: PeerResponse) {
        let outcome = Ok(response);
        self.input(Input::Answered { call, outcome });
    }

    /// The response of a voter in `epoch` that knows no leader.
    pub(super) fn vote_response(epoch: Epoch, granted: bool) -> VoteResponse {
        VoteResponse {
            error: RaftError::None,
            hint: LeaderHint {
                epoch,
                ..LeaderHint::default()
            },
            granted,
            local_status: None,
        }
    }

    pub(super) fn respond_with_vote(&mut self, call: CallId, response: VoteResponse) {
        self.respond(call, PeerResponse::Response(Response::Vote(response)));
    }

    /// These voters grant their open requests for a vote or a pre-vote.
    pub(super) fn get_votes(&mut self, voters: impl IntoIterator<Item = i32>) {
        for voter in voters {
            let (call, request) = self.take_vote_request(voter);
            self.respond_with_vote(call, Self::vote_response(request.epoch, true));
        }
    }

    /// The response of `leader` in `epoch` to a fetch.
    pub(super) fn fetch_response(leader: i32, epoch: i32, answer: FetchAnswer) -> PeerResponse {
        let mut response = answer.response();
        if let PeerResponse::Fetch { response, .. } = &mut response {
            response.hint.leader = Some(NodeId(leader));
            response.hint.epoch = Epoch(epoch);
        }
        response
    }

    /// The leader responds to the open fetch.
    pub(super) fn fetched(&mut self, answer: FetchAnswer) {
        let leader = self.raft.leader().expect("a leader").0;
        let (call, _) = self.take_fetch(leader);
        self.respond(call, Self::fetch_response(leader, self.epoch(), answer));
    }
}
