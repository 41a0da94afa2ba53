//! Who gets the vote or the pre-vote of a voter (KIP-595, KIP-996).

use super::*;

/// The log of a candidate that is ahead of the voter, and has no record of epoch 7.
fn longer_log() -> OffsetAndEpoch {
    id(90, 6)
}

#[test]
fn voter_has_one_vote_in_an_epoch_in_each_state_and_after_a_restart() {
    // Whether node 2 gets the vote, and whether node 3 does.
    let expected = |state| match state {
        State::Unattached | State::Prospective => [true, true],
        State::UnattachedVoted | State::ProspectiveVoted => [false, true],
        State::ProspectiveWithLeader
        | State::ProspectiveAfterDefeat
        | State::Candidate
        | State::Follower
        | State::FollowerVoted
        | State::Leader
        | State::Resigned => [false, false],
    };

    for state in State::ALL {
        for restarts in [false, true] {
            let granted = [2, 3].map(|candidate| {
                let mut voter = Voter::in_state(state);
                if restarts {
                    voter.restart();
                }
                voter.grants(ballot(candidate, 7, longer_log()))
            });
            assert_eq!(granted, expected(state), "{state:?}, restarts: {restarts}");
        }
    }
}

#[test]
fn vote_is_kept_through_all_role_changes_of_its_epoch() {
    let changes: [(&str, Change); 6] = [
        ("nothing", |_| {}),
        ("a restart", Voter::restart),
        ("a timeout", Voter::time_out),
        ("pre-votes without responses", |voter| voter.pass(20_000)),
        ("a leader that falls silent", |voter| {
            voter.follow(3, 7);
            voter.time_out();
        }),
        ("a restart as a follower", |voter| {
            voter.follow(3, 7);
            voter.restart();
        }),
    ];

    // A static voter stores its vote without the directory id.
    let voters: [fn() -> Voter; 2] = [|| Voter::follower(3), Voter::static_follower];
    for new_voter in voters {
        for first_state in [State::Unattached, State::Prospective] {
            for (name, change) in changes {
                let mut voter = new_voter();
                voter.reach(first_state);
                assert!(voter.grants(ballot(3, 7, longer_log())));
                change(&mut voter);

                let row = format!("{first_state:?}, then {name}");
                assert!(!voter.grants(ballot(2, 7, longer_log())), "{row}");
                assert_eq!(voter.stored().voted.unwrap().id, NodeId(3), "{row}");
                assert!(voter.grants(ballot(2, 8, longer_log())), "{row}");
            }
        }
    }
}

#[test]
fn vote_is_not_repeated_for_another_directory_of_the_candidate() {
    for restarts in [false, true] {
        let mut voter = Voter::in_state(State::UnattachedVoted);
        if restarts {
            voter.restart();
        }

        let mut request = ballot(3, 7, longer_log());
        request.candidate.directory = Uuid::from_u128(77);
        assert!(!voter.grants(request), "restarts: {restarts}");
    }
}

#[test]
fn vote_is_durable_before_its_response() {
    // In the voter's own epoch only the vote changes, and in a later one also the epoch.
    let in_own_epoch = [State::Unattached, State::Prospective].map(|state| (state, 7));
    let in_later_epoch = State::ALL.map(|state| (state, 9));

    for (state, epoch) in in_own_epoch.into_iter().chain(in_later_epoch) {
        let mut voter = Voter::in_state(state);
        let body = ballot(2, epoch, id(90, epoch - 1));
        let first = voter.submit(Request::Vote(body.clone()));
        let repeated = voter.submit(Request::Vote(body));
        assert!(voter.responses.is_empty(), "{state:?} {epoch}");

        voter.complete_write();
        assert_eq!(voter.stored().epoch, Epoch(epoch), "{state:?}");
        assert_eq!(voter.stored().voted, Some(key(2)), "{state:?} {epoch}");
        for ticket in [first, repeated] {
            let response = &voter.responses[&ticket];
            assert!(matches!(response, Response::Vote(vote) if vote.granted));
        }
    }
}

/// The end of the voter's log has two sources: its last record, or the snapshot of an empty log.
#[test]
fn vote_needs_a_later_last_epoch_or_the_same_with_no_shorter_log() {
    fn replace_log(voter: &mut Voter) {
        let control = vec![ControlRecord::KraftVersion(1), voter_set(1..=3)];
        let id = id(60, 5);
        voter.run(Input::SnapshotLoaded(LoadedSnapshot { id, control }));
    }
    let pasts: [(Change, OffsetAndEpoch); 6] = [
        (|_| {}, id(40, 5)),
        (Voter::restart, id(40, 5)),
        (replace_log, id(60, 5)),
        (
            |voter| {
                replace_log(voter);
                voter.restart();
            },
            id(60, 5),
        ),
        // The records count before their fsync, because they may become durable.
        (
            |voter| voter.fetched(records(35, &[(40, 45, 5)])),
            id(45, 5),
        ),
        (|voter| voter.win(7), id(41, 7)),
    ];

    for (past, own) in pasts {
        let (end, epoch) = (own.offset.0, own.epoch.0);
        for (candidate_log, is_granted) in [
            (own, true),
            (id(end + 1, epoch), true),
            (id(end - 1, epoch), false),
            (id(31, epoch + 1), true),
            (id(end + 100, epoch - 1), false),
        ] {
            for request in [ballot(3, 9, candidate_log), pre_vote(3, 9, candidate_log)] {
                let mut voter = Voter::follower(3);
                past(&mut voter);
                assert_eq!(voter.log_end(), own);
                assert_eq!(voter.grants(request.clone()), is_granted, "{request:?}");
            }
        }
    }
}

#[test]
fn pre_vote_is_granted_without_a_live_leader_and_changes_nothing() {
    for state in State::ALL {
        let has_live_leader = matches!(
            state,
            State::Follower | State::FollowerVoted | State::Leader
        );
        let mut voter = Voter::in_state(state);
        let before = (voter.role(), voter.raft.voted(), voter.stored().clone());

        let granted = voter.grants(pre_vote(2, 7, id(90, 7)));
        assert_eq!(granted, !has_live_leader, "{state:?}");
        let after = (voter.role(), voter.raft.voted(), voter.stored().clone());
        assert_eq!(after, before, "{state:?}");
    }
}

/// Such a node has no fetch timeout of its own, and stays a follower for as long as it hears of no
/// other leader.
#[test]
fn node_that_has_missed_its_addition_trusts_its_leader_for_one_fetch_timeout() {
    let control = vec![
        (Offset(9), ControlRecord::KraftVersion(1)),
        (Offset(9), voter_set(2..=3)),
    ];
    let disk = Boot {
        control,
        ..Voter::old_disk()
    };
    let mut voter = Voter::start(config(&[]), disk);
    voter.fetched(records(30, &[]));

    voter.pass(1_999);
    assert!(!voter.grants(pre_vote(3, 3, id(31, 3))));
    voter.pass(1);
    assert_eq!(voter.raft.leader(), Some(NodeId(2)));
    assert!(voter.grants(pre_vote(3, 3, id(31, 3))));
    assert!(!voter.grants(pre_vote(3, 3, id(29, 3))));
}

#[test]
fn long_response_keeps_a_leader_only_if_the_previous_one_was_valid() {
    let outcomes = [
        (Ok(records(35, &[(40, 41, 5)])), true),
        (Ok(records(35, &[(99, 100, 5)])), false),
        (Err(CallFault::Garbage), false),
        (Err(CallFault::Silent), false),
    ];
    for (outcome, keeps_leader) in outcomes {
        let mut voter = Voter::follower(3);
        let (call, _) = voter.take_fetch(2);
        voter.input(Input::Receiving(call));
        let outcome = outcome.map(|answer| Voter::fetch_response(2, 5, answer));
        voter.input(Input::Answered { call, outcome });
        voter.sync();
        voter.pass(100);

        // The next response arrives for longer than the fetch timeout.
        let (call, _) = voter.take_fetch(2);
        for _ in 0..20 {
            voter.input(Input::Receiving(call));
            voter.pass(100);
        }
        assert_eq!(voter.is_prospective(), !keeps_leader);
    }
}

#[test]
fn response_that_never_ends_delays_the_own_election_but_not_that_of_others() {
    let mut voter = Voter::follower(3);
    let (call, _) = voter.take_fetch(2);
    for _ in 0..20 {
        assert!(!voter.grants(pre_vote(3, 5, id(40, 5))));
        voter.input(Input::Receiving(call));
        voter.pass(100);
    }
    assert_eq!(voter.role(), RoleName::Follower);
    assert!(voter.grants(pre_vote(3, 5, id(40, 5))));
}

/// Otherwise candidates that cannot win would keep the voter with the best log from standing.
#[test]
fn only_a_granted_vote_postpones_the_election_timeout() {
    for (candidate_log, postpones) in [(id(39, 5), false), (id(40, 5), true)] {
        let mut voter = Voter::in_state(State::Unattached);

        // The timeout is between 1 and 2 seconds.
        let mut has_timed_out = false;
        for epoch in 8..14 {
            voter.pass(400);
            has_timed_out |= voter.is_prospective();
            voter.grants(ballot(2, epoch, candidate_log));
        }
        assert_eq!(has_timed_out, !postpones, "{candidate_log}");
    }
}
