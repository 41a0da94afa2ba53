//! A newer epoch ends every role, and an older one changes nothing (KIP-595).

use super::*;

fn end_quorum_epoch(leader: i32, epoch: i32) -> Request {
    Request::EndQuorumEpoch(EndQuorumEpochRequest {
        cluster_id: None,
        leader_id: NodeId(leader),
        epoch: Epoch(epoch),
        preferred: vec![key(3), key(1)],
    })
}

fn fetch_snapshot(epoch: i32) -> Request {
    Request::FetchSnapshot(FetchSnapshotRequest {
        cluster_id: None,
        replica: key(2),
        current_leader_epoch: epoch,
        id: id(10, 1),
        position: 0,
        max_bytes: 100,
    })
}

fn error_and_epoch(response: &Response) -> (ErrorCode, Epoch) {
    let (error, hint) = match response {
        Response::Vote(vote) => (vote.error, &vote.hint),
        Response::BeginQuorumEpoch(simple) | Response::EndQuorumEpoch(simple) => {
            (simple.error, &simple.hint)
        }
        Response::Fetch(fetch) => (fetch.error, &fetch.hint),
        Response::FetchSnapshot(fetch) => (fetch.error, &fetch.hint),
        other => panic!("{other:?}"),
    };
    (error.code(), hint.epoch)
}

fn has_lost_leadership(voter: &Voter) -> bool {
    let mut notices = voter.notices.iter();
    notices.any(|notice| matches!(notice, Output::LostLeadership { .. }))
}

#[test]
fn request_of_a_newer_epoch_ends_each_role_and_frees_the_vote() {
    for state in State::ALL {
        for (body, leader) in [
            (Request::Vote(ballot(2, 9, id(0, 0))), None),
            (Request::Vote(pre_vote(2, 9, id(0, 0))), None),
            (begin_quorum_epoch(2, 9), Some(NodeId(2))),
            (end_quorum_epoch(2, 9), Some(NodeId(2))),
        ] {
            let row = format!("{state:?} {body:?}");
            let mut voter = Voter::in_state(state);
            let log = (voter.log_end(), voter.high_watermark());
            voter.sent.clear();

            voter.submit(body);
            assert!(voter.responses.is_empty(), "not durable: {row}");
            assert!(voter.sent.is_empty(), "not durable: {row}");
            voter.sync();

            let stored = voter.stored();
            let election_state = (stored.epoch, stored.leader, stored.voted);
            assert_eq!(election_state, (Epoch(9), leader, None), "{row}");
            let role = leader.map_or(RoleName::Unattached, |_| RoleName::Follower);
            assert_eq!(voter.role(), role, "{row}");
            assert_eq!((voter.log_end(), voter.high_watermark()), log, "{row}");

            let has_led = matches!(state, State::Leader | State::Resigned);
            assert_eq!(has_lost_leadership(&voter), has_led, "{row}");
        }
    }
}

#[test]
fn response_of_a_newer_epoch_ends_each_role() {
    for state in State::ALL {
        for leader in [None, Some(NodeId(2))] {
            let mut voter = Voter::in_state(state);
            if state == State::ProspectiveAfterDefeat {
                // Its pre-votes begin after a backoff.
                voter.pass(100);
            }

            // A role change discards the open requests, so only the newest one is certain to count.
            let sent = std::mem::take(&mut voter.sent).into_values();
            let (call, request) = sent.max_by_key(|(call, _)| call.0).unwrap();
            let error = RaftError::Partition(ErrorCode::FencedLeaderEpoch);
            let hint = LeaderHint {
                leader,
                epoch: Epoch(9),
                endpoint: None,
            };
            let response = match request {
                PeerRequest::Raft(Request::Vote(_)) => Response::Vote(VoteResponse {
                    error,
                    hint,
                    ..Voter::vote_response(Epoch(9), false)
                }),
                PeerRequest::Raft(Request::Fetch(_)) => {
                    Response::Fetch(FetchResponse::empty(error, hint, Offset::ZERO))
                }
                PeerRequest::Raft(Request::BeginQuorumEpoch(_)) => {
                    Response::BeginQuorumEpoch(SimpleResponse::new(error, hint))
                }
                PeerRequest::Raft(Request::EndQuorumEpoch(_)) => {
                    Response::EndQuorumEpoch(SimpleResponse::new(error, hint))
                }
                other => panic!("{other:?}"),
            };
            voter.respond(call, PeerResponse::Response(response));
            voter.sync();

            let stored = voter.stored();
            let election_state = (stored.epoch, stored.leader, stored.voted);
            assert_eq!(election_state, (Epoch(9), leader, None), "{state:?}");
        }
    }
}

#[test]
fn request_of_an_older_epoch_is_fenced_in_each_state_and_after_a_restart() {
    for state in State::ALL {
        for restarts in [false, true] {
            let mut voter = Voter::in_state(state);
            if restarts {
                voter.restart();
            }
            let observe = |voter: &Voter| {
                let timer = voter.raft.next_wakeup();
                (voter.role(), voter.stored().clone(), timer)
            };
            let before = observe(&voter);

            for body in [
                Request::Vote(ballot(2, 6, id(90, 5))),
                Request::Vote(pre_vote(2, 6, id(90, 6))),
                begin_quorum_epoch(2, 6),
                end_quorum_epoch(3, 6),
                Request::Fetch(fetch(2, 6, id(40, 5))),
                fetch_snapshot(6),
            ] {
                let row = format!("{state:?}, restarts: {restarts}, {body:?}");
                let response = voter.ask(body);
                let fenced = (ErrorCode::FencedLeaderEpoch, Epoch(7));
                assert_eq!(error_and_epoch(&response), fenced, "{row}");
                assert_eq!(observe(&voter), before, "{row}");
            }
        }
    }
}

/// Any client can fetch, so a fetch starts no epoch.
#[test]
fn only_the_leader_of_its_epoch_serves_a_fetch() {
    for state in State::ALL {
        let in_own_epoch = match state {
            State::Leader => ErrorCode::None,
            _ => ErrorCode::NotLeaderOrFollower,
        };
        for (epoch, error) in [(7, in_own_epoch), (8, ErrorCode::UnknownLeaderEpoch)] {
            let mut voter = Voter::in_state(state);
            let records = Request::Fetch(fetch(2, epoch, id(40, 5)));
            for body in [records, fetch_snapshot(epoch)] {
                let response = voter.ask(body);
                assert_eq!(error_and_epoch(&response), (error, Epoch(7)), "{state:?}");
            }
        }
    }
}

#[test]
fn voter_without_a_leader_follows_the_winner_of_its_epoch_and_keeps_its_vote() {
    for (state, voted) in [
        (State::Unattached, None),
        (State::UnattachedVoted, Some(key(3))),
        (State::Prospective, None),
        (State::ProspectiveVoted, Some(key(3))),
        (State::ProspectiveAfterDefeat, Some(key(1))),
        (State::Candidate, Some(key(1))),
    ] {
        let mut voter = Voter::in_state(state);
        voter.follow(2, 7);
        assert_eq!(voter.role(), RoleName::Follower, "{state:?}");
        assert_eq!(voter.stored().voted, voted, "{state:?}");
    }
}

/// The epoch at a start has two sources: the election state, and the last record.
#[test]
fn restart_continues_in_the_later_epoch_of_election_state_and_log() {
    for (stored_epoch, epoch, voted) in [(3, 5, None), (5, 5, Some(key(3))), (8, 8, Some(key(3)))] {
        let mut voter = Voter::follower(3);
        voter.disk.quorum_state = Some(QuorumState {
            epoch: Epoch(stored_epoch),
            voted: Some(key(3)),
            ..QuorumState::default()
        });
        voter.restart();
        assert_eq!((voter.epoch(), voter.raft.voted()), (epoch, voted));
    }
}
