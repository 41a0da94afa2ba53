//! How a voter becomes the leader, and when it stops leading (KIP-595, KIP-996).

use super::*;

#[test]
fn pre_vote_and_vote_each_need_a_majority() {
    for (count, others_needed) in [(2, 1), (3, 1), (4, 2), (5, 2), (6, 3)] {
        let mut voter = Voter::follower(count);
        voter.time_out();

        for (role, epoch, next_role) in [
            (RoleName::ProspectiveVoted, 5, RoleName::Candidate),
            (RoleName::Candidate, 6, RoleName::Leader),
        ] {
            for peer in (2..).take(others_needed) {
                let state = (voter.role(), voter.epoch());
                assert_eq!(state, (role.clone(), epoch), "{count} voters");
                voter.get_votes([peer]);
                voter.sync();
            }
            assert_eq!(voter.role(), next_role, "{count} voters");
        }
    }
}

/// What a request for a vote or a pre-vote can end with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Granted,
    Rejected,
    /// The response says both "granted" and that the request failed.
    GrantedWithError(RaftError),
    GrantedInOlderEpoch,
    Failed(CallFault),
}

#[test]
fn only_a_valid_grant_counts_in_each_round() {
    let outcomes = [
        Outcome::Granted,
        Outcome::Rejected,
        Outcome::GrantedWithError(RaftError::Partition(ErrorCode::InvalidVoterKey)),
        Outcome::GrantedWithError(RaftError::Top(ErrorCode::InconsistentClusterId)),
        Outcome::GrantedInOlderEpoch,
        Outcome::Failed(CallFault::Closed),
        Outcome::Failed(CallFault::Silent),
        Outcome::Failed(CallFault::Garbage),
    ];
    for (state, next_role) in [
        (State::Prospective, RoleName::Candidate),
        (State::Candidate, RoleName::Leader),
    ] {
        for outcome in outcomes {
            let mut voter = Voter::in_state(state);
            let (call, _) = voter.take_vote_request(2);

            let granted = Voter::vote_response(Epoch(7), true);
            let response = match outcome {
                Outcome::Granted => Ok(granted),
                Outcome::Rejected => Ok(Voter::vote_response(Epoch(7), false)),
                Outcome::GrantedWithError(error) => Ok(VoteResponse { error, ..granted }),
                Outcome::GrantedInOlderEpoch => Ok(Voter::vote_response(Epoch(6), true)),
                Outcome::Failed(fault) => Err(fault),
            };
            let response = response.map(|vote| PeerResponse::Response(Response::Vote(vote)));
            voter.run(Input::Answered {
                call,
                outcome: response,
            });

            let has_won = voter.role() == next_role;
            let row = format!("{state:?} {outcome:?}");
            assert_eq!(has_won, outcome == Outcome::Granted, "{row}");
        }
    }
}

#[test]
fn repeated_or_late_grant_is_no_further_vote() {
    let mut voter = Voter::follower(5);
    voter.time_out();
    let (late_pre_vote, _) = voter.take_vote_request(5);
    voter.get_votes([2, 3]);
    voter.sync();

    // One more vote would elect the candidate.
    let (call, _) = voter.take_vote_request(2);
    let granted = Voter::vote_response(Epoch(6), true);
    for call in [call, call, late_pre_vote] {
        voter.respond_with_vote(call, granted.clone());
        voter.sync();
        assert_eq!(voter.role(), RoleName::Candidate);
    }

    // Neither the vote of node 2 nor the late one of node 4 counts in the next candidacy.
    let (late_vote, _) = voter.take_vote_request(4);
    voter.stand(7);
    voter.respond_with_vote(late_vote, granted);
    voter.get_votes([3]);
    voter.sync();
    assert_eq!(voter.role(), RoleName::Candidate);
}

#[test]
fn each_stage_of_an_election_is_durable_before_the_next() {
    let mut voter = Voter::follower(3);
    voter.time_out();
    let (_, request) = voter.take_vote_request(3);
    assert!(request.pre_vote);
    assert_eq!(request.epoch, Epoch(5));
    assert_eq!(request.log_position(), (Epoch(5), Offset(40)));

    voter.get_votes([2]);
    assert!(voter.sent.is_empty(), "its own vote is not durable");
    voter.complete_write();
    assert_eq!(voter.stored().epoch, Epoch(6));
    assert_eq!(voter.stored().voted, Some(key(1)));
    let (_, request) = voter.take_vote_request(3);
    assert!(!request.pre_vote);
    assert_eq!(request.epoch, Epoch(6));
    assert_eq!(request.log_position(), (Epoch(5), Offset(40)));

    voter.get_votes([2]);
    assert!(voter.sent.is_empty(), "its leadership is not durable");
    assert_eq!(voter.log_end(), id(40, 5));
    voter.complete_write();
    assert_eq!(voter.stored().leader, Some(NodeId(1)));
    assert_eq!(voter.log_end(), id(41, 6));
    for peer in [2, 3] {
        let (_, request) = voter.take_request(peer);
        assert!(matches!(
            request,
            PeerRequest::Raft(Request::BeginQuorumEpoch(begin)) if begin.epoch == Epoch(6)
        ));
    }
}

#[test]
fn voter_that_was_cut_off_keeps_its_epoch_and_returns_to_its_leader() {
    let mut voter = Voter::follower(3);
    let stored = voter.stored().clone();
    voter.pass(30_000);
    assert_eq!(*voter.stored(), stored);

    // The requests to the leader and to its other follower get through again.
    voter.follow(2, 5);
    while voter.is_prospective() {
        voter.pass(10);
    }
    voter.time_out();
    for peer in [2, 3] {
        let (call, _) = voter.take_vote_request(peer);
        voter.respond_with_vote(call, Voter::vote_response(Epoch(5), false));
    }
    assert_eq!(voter.role(), RoleName::Follower);
    assert_eq!(*voter.stored(), stored);
}

/// A crash may have lost records that other voters have fetched.
#[test]
fn restarted_leader_never_leads_its_epoch_again() {
    for has_durable_record in [false, true] {
        let mut voter = Voter::in_state(State::Candidate);
        voter.get_votes([2]);
        voter.complete_write();
        if has_durable_record {
            voter.sync();
        }
        voter.restart();

        assert_eq!((voter.role(), voter.epoch()), (RoleName::Resigned, 7));
        let response = voter.serve(fetch(2, 7, id(41, 7)));
        assert_eq!(response.error, RaftError::NOT_LEADER);
        voter.time_out();
        assert_eq!(voter.epoch(), 8);
    }
}

#[test]
fn restarted_candidate_counts_its_votes_anew() {
    let mut voter = Voter::follower(5);
    voter.stand(7);
    voter.get_votes([2]);
    voter.restart();

    voter.get_votes([3]);
    assert_eq!((voter.role(), voter.epoch()), (RoleName::Candidate, 7));
    voter.get_votes([2]);
    assert_eq!(voter.role(), RoleName::Leader);
}

/// Its log may have records of the epoch, although the election state names no leader.
#[test]
fn restarted_candidate_does_not_continue_an_epoch_that_another_voter_has_won() {
    let mut voter = Voter::in_state(State::Candidate);
    let as_candidate = voter.stored().clone();
    voter.follow(2, 7);
    voter.fetched(records(35, &[(40, 41, 7)]));
    voter.sync();

    voter.disk.quorum_state = Some(as_candidate);
    voter.restart();
    assert_eq!(voter.role(), RoleName::UnattachedVoted);
}

#[test]
fn leader_stays_only_while_a_majority_fetches() {
    for (count, others_needed) in [(2, 1), (3, 1), (4, 2), (5, 2)] {
        for others in [others_needed - 1, others_needed] {
            let mut voter = Voter::leader(count);
            for _ in 0..4 {
                voter.pass(1_000);
                voter.replicate_to((2..).take(others));
            }
            let stays = others == others_needed;
            assert_eq!(voter.raft.is_leader(), stays, "{others} of {count}");
        }
    }
}

#[test]
fn each_leadership_has_its_own_time_for_the_first_fetches() {
    let mut voter = Voter::leader(3);
    voter.pass(2_999);
    assert_eq!(voter.role(), RoleName::Leader);
    voter.pass(1);
    assert_eq!(voter.role(), RoleName::Resigned);

    voter.win(9);
    voter.pass(2_999);
    assert_eq!(voter.role(), RoleName::Leader);
    voter.pass(1);
    assert_eq!(voter.role(), RoleName::Resigned);
}

#[test]
fn stopping_leader_names_the_most_caught_up_successor_first() {
    let mut voter = Voter::elected(4, Past::Followed);
    voter.serve(fetch(3, 7, id(35, 5)));
    voter.replicate_to([4]);
    voter.run(Input::Shutdown {
        deadline: Instant::NEVER,
    });

    let (_, PeerRequest::Raft(Request::EndQuorumEpoch(end))) = voter.take_request(2) else {
        panic!("no EndQuorumEpoch");
    };
    assert_eq!(end.preferred, [key(4), key(3), key(2)]);
}
