//! The rules for a voter that lost durable state, response by response.

use bytes::Bytes;

use super::*;

/// Node 1 of three. Its log has 10 records of epoch 5.
pub(super) struct Voter {
    pub(super) rig: Rig,
    pub(super) sent: Vec<Output>,
}

pub(super) fn hint(epoch: i32, leader: Option<i32>) -> LeaderHint {
    LeaderHint {
        epoch: Epoch(epoch),
        leader: leader.map(NodeId),
        endpoint: None,
    }
}

fn fetch_response(error: RaftError, hint: LeaderHint) -> FetchResponse {
    FetchResponse {
        error,
        hint,
        high_watermark: -1,
        log_start: Offset::ZERO,
        diverging: None,
        snapshot: None,
        records: Bytes::new(),
        leader: Default::default(),
    }
}

impl Voter {
    pub(super) fn start(loss: Option<Loss>, leader: Option<i32>, options: RecoveryOptions) -> Self {
        let boot = Boot {
            quorum_state: Some(QuorumState {
                epoch: Epoch(5),
                leader: leader.map(NodeId),
                loss,
                ..QuorumState::default()
            }),
            log_end: Offset(10),
            epochs: vec![(Epoch(5), Offset::ZERO)],
            recovery: Some(options),
            ..Boot::default()
        };
        let mut rig = Rig::new(&[1, 2, 3], boot);
        let sent = rig.drive(Input::WakeUp);
        Self { rig, sent }
    }

    pub(super) fn lost(loss: Loss, leader: Option<i32>) -> Self {
        Self::start(Some(loss), leader, RecoveryOptions::default())
    }

    pub(super) fn wait(&mut self, ms: u64) {
        self.rig.now += ms;
        self.sent.extend(self.rig.drive(Input::WakeUp));
    }

    /// Leader 2 responds to the newest request, and returns it. It answers a survey first.
    fn respond(&mut self, response: PeerResponse) -> Request {
        let found = self.sent.iter().rev().find_map(|output| match output {
            Output::Send {
                call,
                to,
                request: PeerRequest::Raft(request),
            } if to.name == PeerName::Node(NodeId(2)) => Some((*call, request.clone())),
            _ => None,
        });
        let (call, request) = found.unwrap();
        let mut answer = |response| {
            let outcome = Ok(response);
            self.sent = self.rig.drive(Input::Answered { call, outcome });
        };
        if !matches!(request, Request::StatusQuery(_)) {
            answer(response);
            return request;
        }
        let own = LocalStatus {
            role: RoleName::Leader,
            hint: hint(5, Some(2)),
            ..view(2, LossSeverity::None, 12)
        };
        answer(PeerResponse::Response(Response::Vote(VoteResponse {
            error: RaftError::None,
            hint: own.hint.clone(),
            granted: false,
            local_status: Some(Box::new(own)),
        })));
        self.respond(response)
    }

    /// Leader 2 reports its log end.
    fn leader_ends_at(&mut self, end: i64) {
        let mut response = fetch_response(RaftError::None, hint(5, Some(2)));
        response.diverging = Some(follower::id(end, 5));
        self.respond(PeerResponse::Response(Response::Fetch(response)));
    }

    /// Leader 2 reports what this node has acknowledged.
    fn leader_knows(&mut self, error: RaftError, log_end: i64) {
        let mut quorum = DescribeQuorumResponse::failed(error, None, hint(5, Some(2)));
        quorum.voters.push(ReplicaState {
            key: key(1),
            log_end,
            last_fetch: 0,
            last_caught_up: 0,
        });
        self.respond(PeerResponse::Response(Response::DescribeQuorum(quorum)));
    }

    /// Leader 2 sends one record. Returns the replica id of the fetch.
    fn fetch_one(&mut self, high_watermark: i64) -> i32 {
        let mut response = fetch_response(RaftError::None, hint(5, Some(2)));
        response.high_watermark = high_watermark;
        let first = self.rig.raft.log_end();
        let batches = vec![FetchedBatch {
            time: Timestamp(0),
            first,
            end: first.next(),
            epoch: Epoch(5),
            control: Vec::new(),
            bytes: Bytes::new(),
        }];
        match self.respond(PeerResponse::Fetch { response, batches }) {
            Request::Fetch(fetch) => fetch.replica.id.0,
            other => panic!("{other:?}"),
        }
    }

    /// Whether it grants a pre-vote to a candidate with this log.
    pub(super) fn grants(&mut self, candidate: i32, last_epoch: i32, end: i64) -> bool {
        let Request::Vote(mut vote) = vote(candidate, last_epoch.max(self.state().1)) else {
            unreachable!()
        };
        (vote.last_epoch, vote.last_offset) = (Epoch(last_epoch), Offset(end));
        vote.pre_vote = true;
        let outputs = self.rig.drive(request(1, Request::Vote(vote)));
        outputs.iter().any(|output| {
            matches!(output, Output::Reply { response: Response::Vote(vote), .. } if vote.granted)
        })
    }

    pub(super) fn state(&self) -> (Option<Loss>, i32) {
        (self.rig.raft.loss(), self.rig.raft.epoch().0)
    }
}

#[test]
fn any_loss_ends_only_with_the_commit_of_a_new_record() {
    for (loss, replica) in [
        (Loss::Vote, -1),
        (Loss::Copied, -1),
        (Loss::VoteAndRecords, -1),
        (Loss::Records(Epoch(5), Offset(11)), 1),
        (Loss::Records(Epoch(5), Loss::END_UNKNOWN), 1),
    ] {
        let mut voter = Voter::lost(loss, Some(2));
        if loss == Loss::Vote {
            voter.leader_knows(RaftError::None, 10);
        }
        voter.leader_ends_at(12);
        // The third record is new, but not committed yet.
        for commit in [11, 12, 12] {
            assert_eq!(voter.fetch_one(commit), replica, "{loss:?}");
            assert_eq!(voter.state(), (Some(loss), 5));
        }
        assert_eq!(voter.fetch_one(13), replica, "{loss:?}");
        assert_eq!(voter.state(), (None, 5), "{loss:?}");
        assert_eq!(voter.fetch_one(13), 1, "{loss:?}");
    }
}

#[test]
fn vote_goes_only_to_a_log_with_the_lost_records() {
    for (loss, expected) in [
        (Loss::Records(Epoch(5), Offset(20)), [false, true, true]),
        (
            Loss::Records(Epoch(5), Loss::END_UNKNOWN),
            [false, false, true],
        ),
        (Loss::Vote, [false; 3]),
        (Loss::VoteAndRecords, [false; 3]),
        (Loss::Copied, [false; 3]),
    ] {
        let mut voter = Voter::lost(loss, None);
        let granted = [(5, 19), (5, 20), (6, 11)].map(|(epoch, end)| voter.grants(2, epoch, end));
        assert_eq!(granted, expected, "{loss:?}");
    }
}

#[test]
fn leader_reveals_an_outdated_disk_before_the_first_fetch() {
    let denied = RaftError::Top(ErrorCode::ClusterAuthorizationFailed);
    for (error, log_end, loss) in [
        (RaftError::None, 10, None),
        (RaftError::None, 11, Some(Loss::Copied)),
        (denied, 11, None),
    ] {
        let mut voter = Voter::start(None, Some(2), RecoveryOptions::default());
        voter.leader_knows(error, log_end);
        assert_eq!(voter.state(), (loss, 5));
        assert!(loss.is_some() || voter.fetch_one(10) == 1);
    }
}

#[test]
fn leader_that_fails_to_answer_is_asked_again_for_the_acknowledged_end() {
    let mut voter = Voter::start(None, Some(2), RecoveryOptions::default());
    voter.leader_knows(RaftError::Top(ErrorCode::UnknownServerError), -1);

    voter.wait(200);
    voter.leader_knows(RaftError::None, 11);
    assert_eq!(voter.state(), (Some(Loss::Copied), 5));
}

#[test]
fn recovering_follower_helps_to_replace_a_dead_leader() {
    let mut voter = Voter::lost(Loss::Records(Epoch(5), Offset(20)), Some(2));
    voter.leader_ends_at(30);
    voter.fetch_one(30);
    assert!(!voter.grants(3, 5, 30));
    voter.wait(2_000);
    assert!(voter.grants(3, 5, 30));
}
