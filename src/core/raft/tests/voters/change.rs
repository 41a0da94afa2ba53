//! AddRaftVoter and RemoveRaftVoter on the leader (KIP-853).

use crate::raft::messages::UNKNOWN_DIRECTORY;
use crate::raft::tests::*;
use crate::types::CallId;
use crate::types::ids::base64url;

pub(super) const TIMED_OUT: ErrorCode = ErrorCode::RequestTimedOut;

/// A node at kraft.version 1.
pub(super) fn dynamic(auto_join: bool, id: i32, voters: &[i32]) -> Rig {
    let nodes = voters.iter().map(|id| VoterNode {
        key: key(*id),
        endpoints: endpoints(),
        kraft_versions: (0, 1),
    });
    let boot = Boot {
        control: vec![
            (Offset(-1), ControlRecord::KraftVersion(1)),
            (Offset(-1), ControlRecord::Voters(nodes.collect())),
        ],
        ..Boot::default()
    };
    let mut config = config(&[]);
    config.node = key(id);
    config.auto_join = auto_join;
    Rig {
        raft: Raft::new(config, boot, Instant(0)),
        now: 0,
    }
}

fn leader() -> Rig {
    let mut rig = dynamic(false, 1, &[1]);
    rig.drive(Input::WakeUp);
    assert_eq!(rig.raft.active_epoch(), Some(Epoch(1)));
    assert_eq!(rig.raft.log_end(), Offset(3));
    rig
}

fn add(id: i32) -> AddVoterRequest {
    AddVoterRequest {
        cluster_id: None,
        timeout_ms: 1,
        voter: key(id),
        endpoints: endpoints(),
        ack_when_committed: true,
    }
}

pub(super) fn remove(id: i32) -> Request {
    Request::RemoveVoter(RemoveVoterRequest {
        cluster_id: Some("cluster".into()),
        voter: key(id),
    })
}

pub(super) fn update(id: i32) -> UpdateVoterRequest {
    UpdateVoterRequest {
        cluster_id: None,
        current_leader_epoch: 1,
        voter: key(id),
        endpoints: vec![("controller".into(), "elsewhere".into(), 1)],
        kraft_versions: (0, 1),
    }
}

pub(super) fn fetch(id: i32, offset: Offset) -> Request {
    Request::Fetch(FetchRequest {
        cluster_id: None,
        replica: key(id),
        current_leader_epoch: 1,
        fetch_offset: offset.0,
        last_fetched_epoch: i32::from(offset.0 > 0),
        high_watermark: i64::MAX,
        max_wait_ms: 0,
        max_bytes: 1 << 20,
        declines_leadership: false,
    })
}

/// The responses to voter changes: ticket, code and message.
pub(super) fn responses(outputs: &[Output]) -> Vec<(u64, ErrorCode, Option<String>)> {
    let mut found = Vec::new();
    for output in outputs {
        let Output::Reply { ticket, response } = output else {
            continue;
        };
        let (code, text) = match response {
            Response::AddVoter(response) | Response::RemoveVoter(response) => {
                (response.error, response.message.clone())
            }
            Response::UpdateVoter(response) => (response.error, None),
            _ => continue,
        };
        found.push((ticket.0, code, text));
    }
    found
}

pub(super) fn calls(outputs: &[Output]) -> Vec<(CallId, PeerName)> {
    let sends = outputs.iter().filter_map(|output| match output {
        Output::Send { call, to, .. } => Some((*call, to.name)),
        _ => None,
    });
    sends.collect()
}

pub(super) fn versions(range: Option<(u16, u16)>) -> Result<PeerResponse, CallFault> {
    Ok(PeerResponse::Versions {
        kraft_versions: range,
    })
}

impl Rig {
    /// Sends a request; returns the response, if it comes at once.
    fn response(&mut self, change: Request) -> Option<(ErrorCode, Option<String>)> {
        let outputs = self.drive(request(7, change));
        let (ticket, code, text) = responses(&outputs).pop()?;
        assert_eq!(ticket, 7);
        Some((code, text))
    }

    pub(super) fn code(&mut self, change: Request) -> Option<ErrorCode> {
        self.response(change).map(|(code, _)| code)
    }

    /// The replica fetches from the log end.
    pub(super) fn catch_up(&mut self, id: i32) {
        let end = self.raft.log_end();
        self.drive(request(99, fetch(id, end)));
    }

    /// Requests a new voter; returns the call for its versions.
    fn begin_add(&mut self, ticket: u64, change: AddVoterRequest) -> CallId {
        let name = PeerName::Node(change.voter.id);
        let outputs = self.drive(request(ticket, Request::AddVoter(change)));
        assert!(responses(&outputs).is_empty(), "{outputs:?}");
        let calls = calls(&outputs);
        let found = calls.iter().find(|(_, to)| *to == name);
        found.expect("a request to the new voter").0
    }

    /// Requests a new voter until its record is in the log.
    fn append_add(&mut self, ticket: u64, id: i32) -> Vec<Output> {
        self.catch_up(id);
        let call = self.begin_add(ticket, add(id));
        let outcome = versions(Some((0, 1)));
        self.drive(Input::Answered { call, outcome })
    }

    pub(super) fn ids(&self) -> Vec<i32> {
        self.raft.voters().iter().map(|it| it.key.id.0).collect()
    }
}

fn text_of(id: i32) -> String {
    let directory = base64url(key(id).directory);
    format!("ReplicaKey(id={id}, directoryId={directory})")
}

/// KIP-853. Each request also has the errors of the following ones, which shows the order of the
/// checks.
#[test]
fn invalid_addition_fails_with_the_first_error() {
    let mut rig = leader();
    let wrong_cluster = AddVoterRequest {
        cluster_id: Some("other".into()),
        voter: ReplicaKey {
            id: NodeId(-1),
            directory: UNKNOWN_DIRECTORY,
        },
        endpoints: Vec::new(),
        ..add(1)
    };
    let no_voter = AddVoterRequest {
        cluster_id: None,
        ..wrong_cluster.clone()
    };
    let no_directory = AddVoterRequest {
        voter: ReplicaKey {
            id: NodeId(1),
            directory: UNKNOWN_DIRECTORY,
        },
        ..no_voter.clone()
    };
    let nowhere = AddVoterRequest {
        endpoints: vec![("OTHER".into(), "h".into(), 9)],
        ..add(1)
    };
    let table = [
        (
            wrong_cluster,
            ErrorCode::InconsistentClusterId,
            "The given id \"other\" doesn't match the cluster id \"cluster\"".to_owned(),
        ),
        (
            no_voter,
            ErrorCode::InvalidRequest,
            "Add voter request didn't include a valid voter".to_owned(),
        ),
        (
            no_directory,
            ErrorCode::InvalidRequest,
            "Add voter request didn't include a valid voter".to_owned(),
        ),
        (
            nowhere,
            ErrorCode::InvalidRequest,
            "Add voter request didn't include the endpoint (Endpoints(endpoints={ListenerName(\
             OTHER)=h/<unresolved>:9})) for the default listener ListenerName(CONTROLLER)"
                .to_owned(),
        ),
        (
            add(1),
            ErrorCode::DuplicateVoter,
            format!(
                "The voter id for {} is already part of the set of voters [{}].",
                text_of(1),
                text_of(1)
            ),
        ),
    ];
    for (change, code, text) in table {
        let response = rig.response(Request::AddVoter(change.clone()));
        assert_eq!(response, Some((code, Some(text))), "{change:?}");
    }
}

#[test]
fn only_the_leader_changes_voters() {
    let mut rig = leader();
    rig.drive(request(1, vote(7, 5)));
    for change in [Request::AddVoter(add(4)), remove(1)] {
        let response = rig.response(change);
        assert_eq!(response, Some((ErrorCode::NotLeaderOrFollower, None)));
    }
    let stale = Request::UpdateVoter(update(1));
    assert_eq!(rig.code(stale), Some(ErrorCode::FencedLeaderEpoch));
}

#[test]
fn static_voters_cannot_change() {
    let mut rig = Rig::leader();
    let response = rig.response(Request::AddVoter(add(4)));
    let text = "Cluster doesn't support adding voter because the kraft.version feature is 0";
    assert_eq!(
        response,
        Some((ErrorCode::UnsupportedVersion, Some(text.into())))
    );
    let text = "Cluster doesn't support removing voter because the kraft.version feature is 0";
    assert_eq!(
        rig.response(remove(1)),
        Some((ErrorCode::UnsupportedVersion, Some(text.into())))
    );
}

/// KIP-853.
#[test]
fn change_fails_until_the_epoch_has_a_committed_record() {
    let mut rig = dynamic(false, 1, &[1]);
    let mut outputs = rig.handle(Input::WakeUp);
    // Everything becomes durable except the first batch of the epoch.
    while let Some(Output::Write { token, write, .. }) = outputs
        .iter()
        .find(|output| matches!(output, Output::Write { .. }))
        && matches!(write, Write::QuorumState(_))
    {
        let token = *token;
        outputs = rig.handle(Input::Written(token));
    }
    assert_eq!(rig.raft.role_name(), RoleName::Leader);
    let text = "Request timed out waiting for leader to establish HWM and fence previous voter \
                changes";
    let expected = Some((TIMED_OUT, Some(text.to_owned())));
    assert_eq!(rig.response(Request::AddVoter(add(4))), expected);
    assert_eq!(rig.response(remove(1)), expected);
}

#[test]
fn new_voter_counts_at_append_and_reply_comes_at_commit() {
    let mut rig = leader();
    let outputs = rig.append_add(1, 2);
    assert!(responses(&outputs).is_empty());
    assert_eq!(rig.ids(), [1, 2]);
    assert_eq!(rig.raft.high_watermark(), Some(Offset(3)), "one of two");
    let outputs = rig.drive(request(2, fetch(2, Offset(4))));
    assert_eq!(responses(&outputs), [(1, ErrorCode::None, None)]);
    assert_eq!(rig.raft.high_watermark(), Some(Offset(4)));
    // The log end that it acknowledged as an observer counts.
    rig.append_add(3, 3);
    let outputs = rig.drive(request(4, fetch(3, Offset(5))));
    assert_eq!(responses(&outputs), [(3, ErrorCode::None, None)]);
}

/// KIP-853.
#[test]
fn addition_fails_if_voter_is_unreachable_old_or_lagging() {
    let aborted = |error: &str| {
        format!("Aborted add voter operation for since API_VERSIONS returned an error {error}")
    };
    let range = |range: &str| {
        format!(
            "Aborted add voter operation for {} since the kraft.version range {range} doesn't \
             support the finalized version 1",
            text_of(2)
        )
    };
    let behind = format!(
        "Aborted add voter operation for {} since it is lagging behind",
        text_of(2)
    );
    let invalid = ErrorCode::InvalidRequest;
    let table = [
        (
            Err(CallFault::Closed),
            TIMED_OUT,
            aborted("BROKER_NOT_AVAILABLE"),
        ),
        (
            Err(CallFault::Unsupported),
            TIMED_OUT,
            aborted("UNSUPPORTED_VERSION"),
        ),
        (
            Err(CallFault::Garbage),
            TIMED_OUT,
            aborted("NETWORK_EXCEPTION"),
        ),
        (versions(Some((0, 0))), invalid, range("(min: 0, max: 0")),
        (versions(None), invalid, range("(min: 0, max: 0)")),
        (versions(Some((0, 1))), TIMED_OUT, behind),
    ];
    for (outcome, code, text) in table {
        let mut rig = leader();
        let call = rig.begin_add(1, add(2));
        let outputs = rig.drive(Input::Answered { call, outcome });
        assert_eq!(responses(&outputs), [(1, code, Some(text))]);
        assert_eq!(rig.raft.log_end(), Offset(3), "no record");
        rig.now += 20;
        rig.begin_add(2, add(2));
    }
}

#[test]
fn other_directory_or_old_fetch_is_not_caught_up() {
    let mut rig = leader();
    rig.catch_up(2);
    let mut other = add(2);
    other.voter.directory = Uuid::from_u128(77);
    let call = rig.begin_add(1, other);
    let outcome = versions(Some((0, 1)));
    let outputs = rig.drive(Input::Answered { call, outcome });
    assert_eq!(responses(&outputs)[0].1, TIMED_OUT);
    rig.now += 3_600_000;
    let call = rig.begin_add(2, add(2));
    let outcome = versions(Some((0, 1)));
    let outputs = rig.drive(Input::Answered { call, outcome });
    assert_eq!(responses(&outputs)[0].1, TIMED_OUT);
    assert_eq!(rig.ids(), [1]);
}

#[test]
fn addition_times_out_if_the_voter_does_not_respond() {
    let mut rig = leader();
    let call = rig.begin_add(1, add(2));
    assert_eq!(rig.raft.next_wakeup(), Instant(2_000));
    rig.now = 2_000;
    let outputs = rig.drive(Input::WakeUp);
    let expected = (1, TIMED_OUT, Some("The request timed out.".to_owned()));
    assert_eq!(responses(&outputs), [expected]);
    // After the timeout the voter is backing off, and its late response is ignored.
    let response = rig.response(Request::AddVoter(add(2)));
    let text = format!("New voter {} is not ready to receive requests", text_of(2));
    assert_eq!(response, Some((TIMED_OUT, Some(text))));
    let outcome = versions(Some((0, 1)));
    rig.drive(Input::Answered { call, outcome });
    assert_eq!(rig.ids(), [1]);
    assert_eq!(rig.raft.next_wakeup(), Instant(2_020));
}

#[test]
fn removal_needs_the_exact_voter_and_keeps_the_last_one() {
    let mut rig = leader();
    let text = |change: String| {
        let text = format!(
            "Cannot remove voter {change} from the set of voters [{}]",
            text_of(1)
        );
        Some((ErrorCode::VoterNotFound, Some(text)))
    };
    assert_eq!(rig.response(remove(9)), text(text_of(9)));
    assert_eq!(rig.response(remove(1)), text(text_of(1)), "the last voter");
    let other = Request::RemoveVoter(RemoveVoterRequest {
        cluster_id: None,
        voter: ReplicaKey {
            id: NodeId(1),
            directory: UNKNOWN_DIRECTORY,
        },
    });
    let invalid = "Remove voter request didn't include a valid voter".to_owned();
    assert_eq!(
        rig.response(other),
        Some((ErrorCode::InvalidRequest, Some(invalid)))
    );
}

/// A leader of the voters 1, 2 and 3.
pub(super) fn leader_of_three() -> Rig {
    let mut rig = leader();
    for id in [2, 3] {
        rig.append_add(1, id);
        rig.catch_up(2);
        rig.catch_up(id);
    }
    assert_eq!(rig.ids(), [1, 2, 3]);
    assert_eq!(rig.raft.high_watermark(), Some(rig.raft.log_end()));
    rig
}

/// `protocol-tests/raft/scenarios/voters.txt` shows the rest of the removal.
#[test]
fn removed_leader_is_an_observer_and_fails_the_last_fetch() {
    let mut rig = leader_of_three();
    rig.drive(request(1, remove(1)));
    rig.catch_up(2);
    let outputs = rig.drive(request(8, Request::DescribeQuorum(DescribeQuorumRequest)));
    let Output::Reply {
        response: Response::DescribeQuorum(quorum),
        ..
    } = &outputs[0]
    else {
        panic!("{outputs:?}");
    };
    assert_eq!(quorum.voters.len(), 2);
    assert!(quorum.observers.iter().any(|it| it.key == key(1)));

    // This fetch commits the removal. It claims to know of that commit, so it would wait for more
    // records.
    let mut long_poll = fetch(3, rig.raft.log_end());
    if let Request::Fetch(fetch) = &mut long_poll {
        fetch.max_wait_ms = 500;
        fetch.high_watermark = fetch.fetch_offset;
    }
    let outputs = rig.drive(request(2, long_poll));
    let error = outputs.iter().find_map(|output| match output {
        Output::Reply {
            response: Response::Fetch(response),
            ..
        } => Some(response.error),
        _ => None,
    });
    let expected = RaftError::Partition(ErrorCode::NotLeaderOrFollower);
    assert_eq!(error, Some(expected));
    assert_eq!(rig.raft.role_name(), RoleName::Resigned);
}

#[test]
fn deposed_leader_fails_the_pending_change() {
    let mut rig = leader();
    rig.append_add(1, 2);
    let outputs = rig.drive(request(2, vote(7, 5)));
    let response = responses(&outputs);
    assert_eq!(response.len(), 1);
    assert_eq!(response[0].1, ErrorCode::NotLeaderOrFollower);
    assert!(response[0].2.as_ref().unwrap().starts_with("For requests"));
}

#[test]
fn node_that_is_no_controller_is_not_added() {
    let mut rig = leader();
    rig.catch_up(2);
    let call = rig.begin_add(5, add(2));
    let outcome = Ok(PeerResponse::NoController);
    let (_, code, text) = responses(&rig.drive(Input::Answered { call, outcome })).remove(0);
    assert_eq!(code, ErrorCode::InvalidRequest);
    assert!(text.unwrap().ends_with("is not a controller listener"));
    assert_eq!(rig.ids(), [1]);
}

#[test]
fn removal_needs_a_majority_of_the_remaining_voters() {
    for (removed, is_accepted) in [(1, false), (2, false), (3, true)] {
        let mut rig = leader();
        for id in [2, 3] {
            rig.append_add(5, id);
            (2..=id).for_each(|id| rig.catch_up(id));
        }
        // Voter 3 is silent.
        for _ in 0..4 {
            rig.now += 1_000;
            rig.catch_up(2);
        }
        let expected = (!is_accepted).then_some(TIMED_OUT);
        assert_eq!(rig.code(remove(removed)), expected, "voter {removed}");
        assert_eq!(rig.ids().contains(&removed), !is_accepted);
    }
}
