//! UpdateRaftVoter and automatic joins of a follower (KIP-853, KIP-1186).

use bytes::Bytes;

use super::change::{calls, dynamic};
use crate::raft::tests::*;
use crate::types::CallId;

fn empty_fetch() -> FetchResponse {
    FetchResponse {
        error: RaftError::None,
        hint: hint(),
        high_watermark: -1,
        log_start: Offset::ZERO,
        diverging: None,
        snapshot: None,
        records: Bytes::new(),
        leader: Default::default(),
    }
}

/// A follower of node 2, until it may send its first update.
fn follower(mut rig: Rig) -> (Rig, Vec<Output>) {
    let mut outputs = rig.drive(request(1, begin_quorum_epoch(2, 1)));
    assert!(rig.raft.leader() == Some(NodeId(2)));
    assert!(voter_request(&outputs).is_none(), "too early");
    // The leader responds to every fetch until then.
    for _ in 0..4 {
        rig.now += 500;
        outputs = rig.answer_fetch(&outputs);
    }
    (rig, outputs)
}

/// The voter request among the outputs.
fn voter_request(outputs: &[Output]) -> Option<(CallId, Request)> {
    outputs.iter().find_map(|output| match output {
        Output::Send {
            call,
            request:
                PeerRequest::Raft(
                    request @ (Request::AddVoter(_)
                    | Request::RemoveVoter(_)
                    | Request::UpdateVoter(_)),
                ),
            ..
        } => Some((*call, request.clone())),
        _ => None,
    })
}

fn hint() -> LeaderHint {
    LeaderHint {
        leader: Some(NodeId(2)),
        epoch: Epoch(1),
        endpoint: None,
    }
}

impl Rig {
    /// The leader responds to the last fetch among `outputs`, without records.
    fn answer_fetch(&mut self, outputs: &[Output]) -> Vec<Output> {
        let call = outputs.iter().rev().find_map(|output| match output {
            Output::Send {
                call,
                request: PeerRequest::Raft(Request::Fetch(_)),
                ..
            } => Some(*call),
            _ => None,
        });
        let response = empty_fetch();
        let call = call.unwrap_or_else(|| panic!("no fetch in {outputs:?}"));
        let batches = Vec::new();
        let outcome = Ok(PeerResponse::Fetch { response, batches });
        self.drive(Input::Answered { call, outcome })
    }

    fn respond(&mut self, call: CallId, response: Response) -> Vec<Output> {
        let outcome = Ok(PeerResponse::Response(response));
        self.drive(Input::Answered { call, outcome })
    }
}

fn updated(error: ErrorCode) -> Response {
    Response::UpdateVoter(UpdateVoterResponse {
        error,
        hint: hint(),
    })
}

/// At kraft.version 0 the log does not contain the endpoints.
#[test]
fn static_voter_updates_each_new_leader_once() {
    for error in [ErrorCode::None, ErrorCode::UnsupportedVersion] {
        let (mut rig, outputs) = follower(Rig::new(&[1, 2], Boot::default()));
        let Some((call, Request::UpdateVoter(update))) = voter_request(&outputs) else {
            panic!("{outputs:?}");
        };
        assert_eq!(update.voter, key(1));
        assert_eq!(update.current_leader_epoch, 1);
        assert_eq!(update.endpoints, endpoints());
        assert_eq!(update.kraft_versions, (0, 1));
        let mut outputs = rig.respond(call, updated(error));
        for _ in 0..20 {
            assert!(voter_request(&outputs).is_none());
            rig.now += 500;
            outputs = rig.answer_fetch(&outputs);
        }
    }
}

#[test]
fn failed_update_is_repeated_after_a_period() {
    let (mut rig, outputs) = follower(Rig::new(&[1, 2], Boot::default()));
    let (call, _) = voter_request(&outputs).unwrap();
    rig.respond(call, updated(ErrorCode::RequestTimedOut));
    rig.now += 20;
    let mut outputs = rig.drive(Input::WakeUp);
    for _ in 0..3 {
        assert!(voter_request(&outputs).is_none());
        rig.now += 500;
        outputs = rig.answer_fetch(&outputs);
    }
    rig.now += 500;
    outputs = rig.answer_fetch(&outputs);
    assert!(voter_request(&outputs).is_some());
}

#[test]
fn voter_with_correct_entry_sends_no_update() {
    let (_, outputs) = follower(dynamic(true, 1, &[1, 2]));
    assert!(voter_request(&outputs).is_none(), "{outputs:?}");
}

/// KIP-1186. `protocol-tests/raft/scenarios/joining.txt` shows the complete join.
#[test]
fn observer_joins_only_with_auto_join() {
    let (_, outputs) = follower(dynamic(false, 1, &[2, 3]));
    assert!(voter_request(&outputs).is_none());
    let (_, outputs) = follower(dynamic(true, 1, &[2, 3]));
    let Some((_, Request::AddVoter(add))) = voter_request(&outputs) else {
        panic!("{outputs:?}");
    };
    assert_eq!((add.voter, add.timeout_ms), (key(1), 2_000));
    assert!(!add.ack_when_committed);
}

#[test]
fn observer_without_listeners_finds_the_endpoint_of_the_leader() {
    let voter = VoterNode {
        key: key(2),
        endpoints: vec![("A".into(), "two".into(), 1), ("B".into(), "two".into(), 2)],
        kraft_versions: (0, 1),
    };
    for (server, port_at_start) in [("two", Some(2)), ("alias", None)] {
        let mut config = config(&[]);
        config.endpoints.clear();
        config.bootstrap = vec![(server.into(), 2)];
        config.static_voters = vec![voter.clone()];
        let raft = Raft::new(config, Boot::default(), Instant(0));
        let mut rig = Rig { raft, now: 0 };
        let outputs = rig.drive(Input::WakeUp);
        let outputs = rig.answer_fetch(&outputs);
        assert_eq!(rig.raft.leader_peer().map(|it| it.port), port_at_start);
        let mut response = empty_fetch();
        response.hint.endpoint = Some(("two".into(), 2));
        rig.respond(calls(&outputs)[0].0, Response::Fetch(response));
        assert_eq!(rig.raft.leader_peer().map(|it| it.port), Some(2));
    }
}
