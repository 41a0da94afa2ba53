//! UpdateRaftVoter and the upgrade of kraft.version on the leader (KIP-853).

use super::change::{TIMED_OUT, fetch, leader_of_three, update};
use crate::raft::messages::UNKNOWN_DIRECTORY;
use crate::raft::tests::*;

/// KIP-853.
#[test]
fn invalid_update_is_rejected() {
    let mut rig = leader_of_three();
    let with = |bend: &dyn Fn(&mut UpdateVoterRequest)| {
        let mut update_request = update(2);
        bend(&mut update_request);
        Request::UpdateVoter(update_request)
    };
    let invalid = ErrorCode::InvalidRequest;
    let table: [(Request, ErrorCode); 11] = [
        (
            with(&|it| it.cluster_id = Some("other".into())),
            ErrorCode::InconsistentClusterId,
        ),
        (
            with(&|it| it.current_leader_epoch = 0),
            ErrorCode::FencedLeaderEpoch,
        ),
        (
            with(&|it| it.current_leader_epoch = 2),
            ErrorCode::UnknownLeaderEpoch,
        ),
        (with(&|it| it.voter.id = NodeId(-1)), invalid),
        (with(&|it| it.voter.directory = UNKNOWN_DIRECTORY), invalid),
        (with(&|it| it.voter = key(1)), invalid),
        (with(&|it| it.endpoints.clear()), invalid),
        (with(&|it| it.kraft_versions = (-1, 1)), invalid),
        (with(&|it| it.kraft_versions = (1, 0)), invalid),
        (with(&|it| it.kraft_versions = (0, 0)), invalid),
        (
            with(&|it| it.voter.directory = Uuid::from_u128(5)),
            ErrorCode::VoterNotFound,
        ),
    ];
    for (update_request, code) in table {
        let shown = format!("{update_request:?}");
        assert_eq!(rig.code(update_request), Some(code), "{shown}");
    }
    let end = rig.raft.log_end();
    let (call, _) = rig.begin_move();
    assert_eq!(
        rig.end_move(call, None),
        [ErrorCode::None],
        "before the commit"
    );
    assert_eq!(rig.raft.log_end(), end.next());
    let two = &rig.raft.voters()[1];
    assert_eq!(
        two.endpoints,
        [("CONTROLLER".to_owned(), "elsewhere".to_owned(), 1)]
    );
    assert_eq!(rig.code(with(&|_| {})), Some(TIMED_OUT), "not committed");
    rig.catch_up(3);
    assert_eq!(rig.code(with(&|_| {})), Some(ErrorCode::None));
}

impl Rig {
    /// One of two static voters that leads with a committed record.
    pub(super) fn static_leader_of_two() -> Self {
        let mut rig = Self::elected_of_two(Boot::default());
        rig.drive(request(1, fetch(2, Offset(1))));
        assert_eq!(rig.raft.active_epoch(), Some(Epoch(1)));
        rig
    }

    /// The same before the other voter has fetched.
    fn elected_of_two(boot: Boot) -> Self {
        let mut rig = Self::new(&[1, 2], boot);
        rig.drive(Input::WakeUp);
        let mut rounds = 0;
        while rig.raft.role_name() != RoleName::Leader {
            rounds += 1;
            assert!(rounds < 10, "{}", rig.raft.role_name());
            rig.now = rig.raft.next_wakeup().0.max(rig.now);
            let mut outputs = rig.drive(Input::WakeUp);
            while let Some(call) = outputs.iter().find_map(|output| match output {
                Output::Send {
                    call,
                    request: PeerRequest::Raft(Request::Vote(vote)),
                    ..
                } => Some((*call, vote.epoch)),
                _ => None,
            }) {
                let (call, epoch) = call;
                let hint = LeaderHint {
                    epoch,
                    ..LeaderHint::default()
                };
                let vote = VoteResponse {
                    error: RaftError::None,
                    hint,
                    granted: true,
                    local_status: None,
                };
                let outcome = Ok(PeerResponse::Response(Response::Vote(vote)));
                outputs = rig.drive(Input::Answered { call, outcome });
            }
        }
        rig.confirm_voter_2();
        rig
    }

    /// Voter 2 fetches nothing, and its address confirms its directory id.
    fn confirm_voter_2(&mut self) {
        let now = Instant(self.now);
        self.raft.with_leader(&mut self.step(), |it, _| {
            it.track_directory_claim(key(2), now)
        });
        self.raft.calls.clear();
        let [Output::Send { call, .. }] = self.drive(Input::WakeUp)[..] else {
            panic!("the leader sends BeginQuorumEpoch");
        };
        let response = Response::BeginQuorumEpoch(SimpleResponse::new(
            RaftError::None,
            self.raft.state().leader_hint(""),
        ));
        let outcome = Ok(PeerResponse::Response(response));
        self.drive(Input::Answered { call, outcome });
    }
}

/// KIP-595: other nodes may know a higher one, and Kafka's nodes stop if it decreases.
#[test]
fn new_leader_reports_no_high_watermark_before_its_own() {
    let mut rig = Rig::elected_of_two(Boot {
        log_end: Offset(10),
        epochs: vec![(Epoch(1), Offset(0))],
        ..Boot::default()
    });
    rig.raft.log.commit(Offset(8), &mut rig.step());
    let epoch = rig.raft.epoch();
    let reported = |rig: &mut Rig, offset: i64, last_fetched_epoch: i32| {
        let fetch = Request::Fetch(FetchRequest {
            cluster_id: None,
            replica: key(2),
            current_leader_epoch: epoch.0,
            fetch_offset: offset,
            last_fetched_epoch,
            high_watermark: -1,
            max_wait_ms: 0,
            max_bytes: 1,
            declines_leadership: false,
        });
        let requests = [fetch, Request::DescribeQuorum(DescribeQuorumRequest)];
        let outputs = requests.map(|it| rig.drive(request(1, it))).concat();
        let reported = outputs.iter().filter_map(|output| match output {
            Output::ServeFetch { response, .. } => Some(response.high_watermark),
            Output::Reply {
                response: Response::Fetch(reported),
                ..
            } => Some(reported.high_watermark),
            Output::Reply {
                response: Response::DescribeQuorum(reported),
                ..
            } => Some(reported.high_watermark),
            _ => None,
        });
        reported.collect::<Vec<_>>()
    };
    assert_eq!(reported(&mut rig, 10, 1), [-1, -1]);
    let end = rig.raft.log_end().0;
    assert_eq!(reported(&mut rig, end, epoch.0), [end, end]);
}

/// `protocol-tests/raft/scenarios/kraft_version.txt` shows a successful upgrade.
#[test]
fn kraft_version_does_not_rise_with_an_old_voter() {
    let mut rig = Rig::static_leader_of_two();
    rig.drive(Input::UpgradeKraftVersion(1));
    assert_eq!(rig.raft.kraft_version(), 0, "no update of node 2");
    let mut old = update(2);
    old.kraft_versions = (0, 0);
    let code = rig.code(Request::UpdateVoter(old));
    assert_eq!(code, Some(ErrorCode::None));
    assert!(rig.raft.check_kraft_version(1).is_err());
    assert_eq!(rig.raft.log_end(), Offset(1), "only in memory");
}
