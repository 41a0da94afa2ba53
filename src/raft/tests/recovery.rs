//! The rules for a voter that lost durable state, response by response.

use super::*;

/// Node 1 of three. Its log has 10 records of epoch 5.
struct Voter {
    rig: Rig,
    sent: Vec<Output>,
}

const FENCED: RaftError = RaftError::Partition(ErrorCode::FencedLeaderEpoch);

fn hint(epoch: i32, leader: Option<i32>) -> LeaderHint {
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
    }
}

impl Voter {
    fn start(loss: Option<Loss>, leader: Option<i32>, options: RecoveryOptions) -> Self {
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

    fn lost(loss: Loss, leader: Option<i32>) -> Self {
        Self::start(Some(loss), leader, RecoveryOptions::default())
    }

    fn wait(&mut self, ms: u64) {
        self.rig.now += ms;
        self.sent.extend(self.rig.drive(Input::WakeUp));
    }

    /// Responds to the newest request to `peer`, and returns that request.
    fn respond(&mut self, peer: i32, response: PeerResponse) -> Request {
        let found = self.sent.iter().rev().find_map(|output| match output {
            Output::Send {
                call,
                to,
                request: PeerRequest::Raft(request),
            } if to.name == PeerName::Node(NodeId(peer)) => Some((*call, request.clone())),
            _ => None,
        });
        let ((call, request), outcome) = (found.unwrap(), Ok(response));
        self.sent
            .extend(self.rig.drive(Input::Answered { call, outcome }));
        request
    }

    fn reply(&mut self, peer: i32, response: FetchResponse) {
        self.respond(peer, PeerResponse::Response(Response::Fetch(response)));
    }

    /// Leader 2 reports its log end.
    fn leader_ends_at(&mut self, end: i64) {
        let mut response = fetch_response(RaftError::None, hint(5, Some(2)));
        response.diverging = Some(follower::id(end, 5));
        self.reply(2, response);
    }

    /// Leader 2 sends one record. Returns the replica id of the fetch.
    fn fetch_one(&mut self, high_watermark: i64) -> i32 {
        let mut response = fetch_response(RaftError::None, hint(5, Some(2)));
        response.high_watermark = high_watermark;
        let first = self.rig.raft.log_end();
        let batches = vec![FetchedBatch {
            first,
            end: first.next(),
            epoch: Epoch(5),
            control: Vec::new(),
            bytes: bytes::Bytes::new(),
        }];
        match self.respond(2, PeerResponse::Fetch { response, batches }) {
            Request::Fetch(fetch) => fetch.replica.id.0,
            other => panic!("{other:?}"),
        }
    }

    /// Whether it grants a pre-vote to a candidate with this log.
    fn grants(&mut self, candidate: i32, last_epoch: i32, end: i64) -> bool {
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

    fn state(&self) -> (Option<Loss>, i32) {
        (self.rig.raft.loss(), self.rig.raft.epoch().0)
    }
}

#[test]
fn lost_vote_needs_the_epoch_of_every_voter() {
    let mut voter = Voter::lost(Loss::Vote, None);
    let wiped = RaftError::Partition(ErrorCode::BrokerNotAvailable);
    voter.reply(2, fetch_response(FENCED, hint(5, None)));
    voter.reply(3, fetch_response(wiped, hint(0, None)));
    assert_eq!(voter.state(), (Some(Loss::Vote), 5));
    voter.wait(200);
    voter.reply(3, fetch_response(FENCED, hint(8, None)));
    assert_eq!(voter.state(), (None, 9));
}

#[test]
fn wiped_voter_counts_after_a_commit_of_a_new_record() {
    let mut voter = Voter::lost(Loss::VoteAndRecords, Some(2));
    voter.leader_ends_at(11);
    assert_eq!(
        [11, 11, 12, 12].map(|commit| voter.fetch_one(commit)),
        [-1, -1, -1, 1]
    );
    assert_eq!(voter.state(), (None, 5));
}

#[test]
fn lost_log_end_needs_the_leaders_end_not_only_its_commit() {
    let loss = Loss::Records(Epoch(5), Loss::END_UNKNOWN);
    let mut voter = Voter::lost(loss, Some(2));
    voter.leader_ends_at(12);
    assert_eq!(voter.fetch_one(11), 1);
    assert_eq!(voter.state(), (Some(loss), 5));
    voter.fetch_one(11);
    assert_eq!(voter.state(), (None, 5));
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
fn copy_votes_after_all_voters_reported_unless_it_is_old() {
    let waits = (Some(Loss::Copied), 5);
    let moved = (Some(Loss::Records(Epoch(5), Offset(12))), 6);
    for (longest, expected) in [(12, moved), (10_000, waits), (0, waits)] {
        let mut voter = Voter::lost(Loss::Copied, None);
        voter.grants(2, 5, longest);
        voter.grants(3, 5, 10);
        assert_eq!(voter.state(), expected);
    }
}

#[test]
fn leader_reveals_an_outdated_disk_before_the_first_fetch() {
    let denied = RaftError::Top(ErrorCode::ClusterAuthorizationFailed);
    for (error, log_end, loss) in [
        (RaftError::None, 10, None),
        (RaftError::None, 11, Some(Loss::VoteAndRecords)),
        (denied, 11, None),
    ] {
        let mut voter = Voter::start(None, Some(2), RecoveryOptions::default());
        let mut quorum = DescribeQuorumResponse::failed(error, None, hint(5, Some(2)));
        quorum.voters.push(ReplicaState {
            key: key(1),
            log_end,
            last_fetch: 0,
            last_caught_up: 0,
        });
        voter.respond(2, PeerResponse::Response(Response::DescribeQuorum(quorum)));
        assert_eq!(voter.state(), (loss, 5));
        assert!(loss.is_some() || voter.fetch_one(10) == 1);
    }
}

#[test]
fn accepted_loss_applies_after_five_seconds_without_a_leader() {
    let records = Loss::Records(Epoch(5), Offset(20));
    for (loss, accept_lost_log, expected) in [
        (Loss::Vote, false, (None, 10_005)),
        (records, false, (Some(records), 5)),
        (records, true, (None, 5)),
        (Loss::VoteAndRecords, true, (None, 10_005)),
    ] {
        let options = RecoveryOptions {
            accept_lost_vote: true,
            accept_lost_log,
            is_restored: false,
        };
        let mut voter = Voter::start(Some(loss), None, options);
        voter.wait(4_999);
        assert_eq!(voter.state(), (Some(loss), 5));
        voter.wait(1);
        assert_eq!(voter.state(), expected);
    }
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

#[test]
fn accepted_copy_still_protects_the_longest_log() {
    let options = RecoveryOptions {
        accept_lost_vote: true,
        ..RecoveryOptions::default()
    };
    let mut voter = Voter::start(Some(Loss::Copied), None, options);
    voter.grants(2, 5, 10_000);
    voter.wait(5_000);
    assert!(!voter.grants(3, 5, 10) && voter.grants(2, 5, 10_000));
}
