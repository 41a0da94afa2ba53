//! A recovering voter without a leader, round by round.

use std::collections::BTreeMap;

use super::recovery::{Voter, hint};
use super::survey::{LOG, NONE, VOTE};
use super::*;

/// The epoch after a jump from epoch 5: the clock of these tests is before 2025.
const JUMPED: i32 = 10_005;

/// What runs at the address of another voter.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "a test has few of them")]
enum Other {
    Kraftd(LocalStatus),
    /// Without a leader; its log ends here.
    Java(i64),
    /// Without the pre-vote.
    OldJava,
    Down,
    /// Another node, which rejects the request.
    Stranger(RaftError),
}

/// The view of one of three voters, whose log ends in epoch 5.
pub(crate) fn view(id: i32, mark: LossSeverity, log_end: i64) -> LocalStatus {
    let voter = |id| VoterView {
        key: ReplicaKey {
            id: NodeId(id),
            directory: Uuid::nil(),
        },
        endpoint: Some(("localhost".into(), 9_090)),
        silent_ms: None,
    };
    LocalStatus {
        notes: Vec::new(),
        disk_overdue_ms: None,
        conflict: None,
        epoch_start_time: None,
        topics: None,
        members: None,
        report: Default::default(),
        readings: Default::default(),
        cluster_id: "cluster".into(),
        key: key(id),
        role: RoleName::Unattached,
        is_recovering: mark != LossSeverity::None,
        loss_severity: mark,
        is_unproven: false,
        log_incarnation: 77,
        wall: Timestamp(0),
        hint: hint(5, None),
        high_watermark: -1,
        log_start: None,
        log_end,
        last_epoch: Epoch(5),
        voters: [1, 2, 3].map(voter).into(),
    }
}

fn kraftd(id: i32, mark: LossSeverity, log_end: i64) -> Other {
    Other::Kraftd(view(id, mark, log_end))
}

impl Other {
    fn answer(&self, request: &VoteRequest) -> Result<PeerResponse, CallFault> {
        let (hint, granted, own) = match self {
            Self::Kraftd(view) => (view.hint.clone(), false, Some(Box::new(view.clone()))),
            Self::Java(end) => {
                let granted = request.last_offset.0 >= *end;
                (hint(request.epoch.0, None), granted, None)
            }
            Self::OldJava => return Err(CallFault::Unsupported),
            Self::Down => return Err(CallFault::Closed),
            Self::Stranger(_) => (hint(request.epoch.0, None), false, None),
        };
        let error = match self {
            Self::Stranger(error) => *error,
            _ => RaftError::None,
        };
        Ok(PeerResponse::Response(Response::Vote(VoteResponse {
            error,
            hint,
            granted,
            local_status: own,
        })))
    }
}

/// Node 1 with the voters 2 and 3.
struct Trio {
    voter: Voter,
    others: BTreeMap<i32, Other>,
    /// Set if the others grant votes: whether their votes are unproven.
    votes: Option<bool>,
    /// The receivers of the surveys so far.
    surveyed: Vec<i32>,
}

impl Trio {
    /// Completes the first round.
    fn start(loss: Option<Loss>, options: RecoveryOptions, [two, three]: [Other; 2]) -> Self {
        let mut trio = Self {
            voter: Voter::start(loss, None, options),
            others: [(2, two), (3, three)].into(),
            votes: None,
            surveyed: Vec::new(),
        };
        trio.answer();
        trio
    }

    fn answer(&mut self) {
        while let Some(output) = self.voter.sent.pop() {
            let Output::Send { call, to, request } = output else {
                continue;
            };
            let PeerName::Node(NodeId(id)) = to.name else {
                panic!("{to:?}");
            };
            let outcome = match (request, self.votes) {
                (PeerRequest::Raft(Request::StatusQuery(it)), _) => {
                    self.surveyed.push(id);
                    self.others[&id].answer(&it)
                }
                (PeerRequest::Raft(Request::Vote(it)), Some(is_unproven)) => {
                    let own = LocalStatus {
                        is_unproven,
                        ..view(id, LossSeverity::Copy, 10)
                    };
                    Ok(PeerResponse::Response(Response::Vote(VoteResponse {
                        error: RaftError::None,
                        hint: hint(it.epoch.0, None),
                        granted: true,
                        local_status: (is_unproven && !it.pre_vote).then(|| Box::new(own)),
                    })))
                }
                _ => Err(CallFault::Closed),
            };
            let outputs = self.voter.rig.drive(Input::Answered { call, outcome });
            self.voter.sent.extend(outputs);
        }
    }

    /// Each round takes 200 ms, unless it waits for the backoff after a failed request.
    fn rounds(&mut self, count: u64) {
        for _ in 0..count {
            self.voter.wait(200);
            self.answer();
        }
    }

    /// The end of the longest log in the valid survey.
    fn bar(&self) -> Option<i64> {
        self.voter
            .rig
            .raft
            .recovery_evidence()
            .map(|it| it.longest.1.0)
    }

    /// Whether the vote for a candidate with this log is unproven; `None` without a vote.
    fn vote_for(&mut self, end: i64) -> Option<bool> {
        let Request::Vote(mut vote) = vote(2, self.voter.state().1 + 1) else {
            unreachable!()
        };
        (vote.last_epoch, vote.last_offset) = (Epoch(5), Offset(end));
        let outputs = self.voter.rig.drive(request(1, Request::Vote(vote)));
        outputs.into_iter().find_map(|output| match output {
            Output::Reply {
                response: Response::Vote(vote),
                ..
            } if vote.granted => Some(vote.local_status.is_some_and(|it| it.is_unproven)),
            _ => None,
        })
    }
}

fn copies(two: i64, three: i64) -> [Other; 2] {
    [
        kraftd(2, LossSeverity::Copy, two),
        kraftd(3, LossSeverity::Copy, three),
    ]
}

#[test]
fn second_equal_round_sets_the_bar_and_the_voter_jumps_once() {
    let mut trio = Trio::start(Some(Loss::Copied), NONE, copies(5_000, 8));
    assert_eq!((trio.bar(), trio.voter.state().1), (None, 5));
    assert!(!trio.voter.grants(2, 5, 5_000));
    for _ in 0..5 {
        trio.rounds(1);
        assert_eq!(trio.voter.state(), (Some(Loss::Copied), JUMPED));
    }
    let granted = [10, 4_999, 5_000].map(|end| trio.voter.grants(2, 5, end));
    assert_eq!(granted, [false, false, true]);
}

#[test]
fn jump_starts_from_the_highest_epoch_of_the_answers() {
    let mut later = view(3, LossSeverity::None, 10);
    later.hint = hint(8, None);
    let others = [kraftd(2, LossSeverity::Vote, 10), Other::Kraftd(later)];
    let mut trio = Trio::start(Some(Loss::Vote), NONE, others);
    trio.rounds(2);
    assert_eq!(trio.voter.state(), (Some(Loss::Vote), JUMPED + 3));
}

#[test]
fn answer_that_changes_in_each_round_prevents_a_result() {
    let changes: [fn(&mut LocalStatus); 4] = [
        |it| it.log_incarnation += 1,
        |it| it.log_end += 1,
        |it| it.last_epoch.0 ^= 1,
        |it| {
            it.loss_severity = [LossSeverity::Copy, LossSeverity::Lost]
                [usize::from(it.loss_severity == LossSeverity::Copy)]
        },
    ];
    for change in changes {
        let mut trio = Trio::start(Some(Loss::Copied), NONE, copies(12, 8));
        let mut three = view(3, LossSeverity::Copy, 8);
        for _ in 0..3 {
            change(&mut three);
            trio.others.insert(3, Other::Kraftd(three.clone()));
            trio.rounds(1);
            assert_eq!(trio.bar(), None, "{three:?}");
        }
        // The time for which a voter has missed another one is no change.
        three.voters[0].silent_ms = Some(200);
        trio.others.insert(3, Other::Kraftd(three));
        trio.rounds(1);
        assert_eq!(trio.bar(), Some(12));
    }
}

#[test]
fn later_survey_lowers_the_bar() {
    let mut trio = Trio::start(Some(Loss::Copied), NONE, copies(20, 12));
    trio.rounds(1);
    assert_eq!(trio.bar(), Some(20));
    trio.others.insert(2, kraftd(2, LossSeverity::Copy, 8));
    trio.rounds(2);
    assert_eq!((trio.bar(), trio.voter.state().1), (Some(12), JUMPED));
}

#[test]
fn sound_majority_or_a_leader_prevents_a_jump_despite_the_options() {
    let mut leader = view(3, LossSeverity::None, 12);
    leader.role = RoleName::Leader;
    for others in [
        [
            kraftd(2, LossSeverity::None, 12),
            kraftd(3, LossSeverity::None, 12),
        ],
        [kraftd(2, LossSeverity::Copy, 12), Other::Kraftd(leader)],
    ] {
        let mut trio = Trio::start(Some(Loss::Copied), LOG, others);
        trio.rounds(50);
        assert_eq!((trio.bar(), trio.voter.state().1), (None, 5));
    }
}

#[test]
fn silent_voter_is_given_up_only_with_an_option_and_after_five_seconds() {
    let records = Loss::Records(Epoch(5), Offset(20));
    for (loss, options, expected) in [
        (Loss::Vote, NONE, (Some(Loss::Vote), 5)),
        (Loss::Vote, VOTE, (Some(Loss::Vote), JUMPED)),
        (Loss::Copied, LOG, (Some(Loss::Copied), JUMPED)),
        (records, VOTE, (Some(records), 5)),
        (records, LOG, (Some(Loss::VoteAndRecords), JUMPED)),
    ] {
        let others = [kraftd(2, LossSeverity::None, 12), Other::Down];
        let mut trio = Trio::start(Some(loss), options, others);
        trio.rounds(24);
        assert_eq!(trio.voter.state(), (Some(loss), 5));
        trio.rounds(10);
        assert_eq!(trio.voter.state(), expected, "{options:?}");
        // No option gives up the log of the voter that answers.
        let granted = [11, 12].map(|end| trio.voter.grants(2, 5, end));
        assert_eq!(granted, [false, expected.1 == JUMPED], "{loss:?}");
    }
}

#[test]
fn voter_is_silent_if_another_node_has_its_address() {
    for (code, options, bar) in [
        (ErrorCode::InconsistentClusterId, VOTE, Some(12)),
        (ErrorCode::InvalidVoterKey, VOTE, Some(12)),
        (ErrorCode::InvalidVoterKey, NONE, None),
        // This may be the voter, so no option gives it up.
        (ErrorCode::ClusterAuthorizationFailed, VOTE, None),
    ] {
        let stranger = Other::Stranger(RaftError::Partition(code));
        let others = [kraftd(2, LossSeverity::None, 12), stranger];
        let mut trio = Trio::start(Some(Loss::Vote), options, others);
        trio.rounds(34);
        assert_eq!(trio.bar(), bar, "{code}");
    }
}

#[test]
fn one_answer_of_a_silent_voter_restarts_its_five_seconds() {
    let others = [kraftd(2, LossSeverity::None, 12), Other::Down];
    let mut trio = Trio::start(Some(Loss::Copied), VOTE, others);
    trio.rounds(15);
    trio.others.insert(3, kraftd(3, LossSeverity::Copy, 30));
    trio.surveyed.clear();
    while !trio.surveyed.contains(&3) {
        assert!(trio.voter.rig.now < 5_000, "no request to node 3");
        trio.rounds(1);
    }
    trio.others.insert(3, Other::Down);
    trio.rounds(25);
    assert_eq!(trio.bar(), None);
    trio.rounds(10);
    assert_eq!(trio.bar(), Some(12));
}

#[test]
fn log_in_the_vote_request_of_a_java_voter_becomes_the_bar() {
    for (java, options, before, after) in [
        (Other::Java(30), LOG, None, Some(30)),
        (Other::OldJava, NONE, None, None),
        (Other::OldJava, VOTE, Some(12), Some(30)),
    ] {
        let others = [kraftd(2, LossSeverity::Copy, 12), java];
        let mut trio = Trio::start(Some(Loss::Copied), options, others);
        trio.rounds(30);
        assert_eq!(trio.bar(), before);
        trio.voter.grants(3, 5, 30);
        trio.rounds(10);
        assert_eq!(trio.bar(), after);
    }
}

#[test]
fn restored_option_makes_an_intact_directory_a_copy() {
    let options = RecoveryOptions {
        is_restored: true,
        ..NONE
    };
    let mut trio = Trio::start(None, options, copies(12, 8));
    trio.rounds(1);
    assert_eq!(trio.voter.state(), (Some(Loss::Copied), JUMPED));
}

#[test]
fn vote_is_unproven_unless_the_intact_logs_are_a_majority() {
    for (loss, is_unproven) in [(Loss::Vote, false), (Loss::Copied, true)] {
        let others = [
            kraftd(2, LossSeverity::None, 12),
            kraftd(3, LossSeverity::Copy, 8),
        ];
        let mut trio = Trio::start(Some(loss), NONE, others);
        trio.rounds(1);
        let votes = [11, 12].map(|end| trio.vote_for(end));
        assert_eq!(votes, [None, Some(is_unproven)]);
    }
}

#[test]
fn own_or_received_unproven_vote_makes_an_unproven_leader() {
    for (loss, is_vote_unproven, expected) in [
        (None, false, false),
        (None, true, true),
        (Some(Loss::Vote), false, false),
        (Some(Loss::Copied), false, true),
    ] {
        let others = [
            kraftd(2, LossSeverity::None, 10),
            kraftd(3, LossSeverity::Copy, 8),
        ];
        let mut trio = Trio::start(loss, NONE, others);
        trio.votes = Some(is_vote_unproven);
        while !trio.voter.rig.raft.is_leader() {
            assert!(trio.voter.rig.now < 10_000, "{loss:?} never leads");
            trio.rounds(1);
        }
        let raft = &trio.voter.rig.raft;
        assert_eq!((raft.leads_unproven(), raft.loss()), (expected, loss));
    }
}

#[test]
fn voter_below_its_bar_does_not_stand() {
    let mut trio = Trio::start(Some(Loss::Copied), NONE, copies(11, 8));
    trio.votes = Some(false);
    trio.rounds(50);
    assert_eq!(trio.voter.state(), (Some(Loss::Copied), JUMPED));
}
