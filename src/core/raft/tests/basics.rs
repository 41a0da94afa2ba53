//! Starts, votes and appends of a single node.

use super::*;

#[test]
fn no_output_of_a_new_epoch_before_its_state_is_durable() {
    let mut rig = Rig::new(&[1], Boot::default());
    let first = rig.handle(Input::WakeUp);
    let [Output::Write { token, write, then }] = &first[..] else {
        panic!("{first:?}");
    };
    assert!(matches!(write, Write::QuorumState(state) if state.voted.is_some()));
    assert!(then.is_empty());
    // A vote request with a newer epoch is deferred. Its response waits for the write that it
    // causes.
    assert!(rig.handle(request(1, vote(7, 9))).is_empty());
    assert_eq!(rig.raft.next_wakeup(), Instant::NEVER);
    let second = rig.handle(Input::Written(*token));
    let [Output::Write { token, write, .. }] = &second[..] else {
        panic!("{second:?}");
    };
    assert!(matches!(write, Write::QuorumState(state) if state.leader == Some(NodeId(1))));
    let third = rig.handle(Input::Written(*token));
    let [
        Output::Write { write: append, .. },
        Output::Write { write, then, .. },
    ] = &third[..]
    else {
        panic!("{third:?}");
    };
    assert!(matches!(append, Write::AppendControl { .. }));
    assert!(
        matches!(write, Write::QuorumState(state) if state.voted.is_some_and(|v| v.id == NodeId(7)))
    );
    assert!(
        matches!(&then[..], [Output::Reply { response: Response::Vote(vote), .. }] if vote.granted)
    );
}

/// With a timeout of 0, every completed write used to start the next election before the deferred
/// inputs.
#[test]
fn deferred_inputs_come_before_expired_timers() {
    let fast = || RaftConfig {
        election_timeout_ms: 0,
        ..config(&[1])
    };
    let raft = || Raft::new(fast(), Boot::default(), Instant(0));
    let mut rig = Rig {
        raft: raft(),
        now: 0,
    };
    rig.drive(Input::WakeUp);
    assert_eq!(rig.raft.active_epoch(), Some(Epoch(1)));

    let mut rig = Rig {
        raft: raft(),
        now: 0,
    };
    let outputs = rig.handle(Input::WakeUp);
    let [Output::Write { token, .. }] = outputs[..] else {
        panic!("the election state is written: {outputs:?}");
    };
    assert!(rig.handle(request(1, vote(2, 9))).is_empty());
    assert!(
        rig.handle(Input::Shutdown {
            deadline: Instant::NEVER
        })
        .is_empty(),
        "deferred"
    );
    // It may become the leader before the shutdown, with one more write.
    let mut outputs = rig.handle(Input::Written(token));
    if let [Output::Write { token, .. }] = outputs[..] {
        outputs = rig.handle(Input::Written(token));
    }
    let ends = outputs.iter().any(|it| matches!(it, Output::MayStop));
    assert!(ends, "{outputs:?}");
}

#[test]
fn forged_leader_is_rejected() {
    let mut rig = Rig::leader();
    for (leader, epoch, code) in [
        (9, 1, ErrorCode::InvalidRequest),
        (1, 7, ErrorCode::InvalidRequest),
        (-1, 2, ErrorCode::InvalidRequest),
        (9, i32::MAX, ErrorCode::InvalidRequest),
        (9, i32::MAX - 1, ErrorCode::InvalidRequest),
        (9, Epoch::FAR.0 + 1, ErrorCode::InvalidRequest),
        (9, 0, ErrorCode::FencedLeaderEpoch),
        (9, i32::MIN, ErrorCode::FencedLeaderEpoch),
    ] {
        let outputs = rig.drive(request(1, begin_quorum_epoch(leader, epoch)));
        let [
            Output::Reply {
                response: Response::BeginQuorumEpoch(response),
                ..
            },
        ] = &outputs[..]
        else {
            panic!("{outputs:?}");
        };
        assert_eq!(
            response.error,
            RaftError::Partition(code),
            "{leader} {epoch}"
        );
        assert_eq!(rig.raft.active_epoch(), Some(Epoch(1)));
    }
    // A plausible false leader is followed until the fetch timeout.
    rig.drive(request(2, begin_quorum_epoch(9, 3)));
    assert_eq!(rig.raft.role_name(), RoleName::Follower);
    rig.now = rig.raft.next_wakeup().0;
    assert_eq!(rig.now, 2_000);
    rig.drive(Input::WakeUp);
    assert_eq!(rig.raft.active_epoch(), Some(Epoch(4)));
}

/// A node used to accept a vote request with the last epoch, and its next start rejected that
/// epoch.
#[test]
fn elections_continue_after_the_greatest_accepted_epoch() {
    let mut rig = Rig::leader();
    rig.drive(request(1, vote(7, Epoch::FAR.0 + 1)));
    assert_eq!(rig.raft.active_epoch(), Some(Epoch(1)));
    rig.drive(request(2, vote(7, Epoch::FAR.0)));
    rig.now = rig.raft.next_wakeup().0;
    rig.drive(Input::WakeUp);
    let led = Epoch::FAR.next();
    assert_eq!(rig.raft.active_epoch(), Some(led));
    // From here on, other nodes may be a few epochs ahead.
    rig.drive(request(3, vote(7, Epoch::END.0 - 1)));
    assert_eq!(rig.raft.active_epoch(), Some(led));
    rig.drive(request(4, vote(7, led.0 + 3)));
    assert_eq!(rig.raft.role_name(), RoleName::UnattachedVoted);

    let quorum_state = Some(QuorumState {
        epoch: led,
        leader: Some(NodeId(1)),
        ..QuorumState::default()
    });
    let boot = Boot {
        quorum_state,
        ..Boot::default()
    };
    let mut rig = Rig::new(&[1], boot);
    rig.drive(Input::WakeUp);
    assert_eq!(rig.raft.active_epoch(), Some(led.next()));
}

/// A single voter without quorum-state used to lead again in the last epoch, which was in its log.
#[test]
fn last_epoch_is_never_led_again() {
    let last = Epoch(Epoch::END.0 - 1);
    for epoch in [last, Epoch::END, Epoch(i32::MAX)] {
        for leader in [None, Some(NodeId(1))] {
            let lost = Boot {
                log_end: Offset(9),
                epochs: vec![(epoch, Offset(0))],
                ..Boot::default()
            };
            let kept = Boot {
                quorum_state: Some(QuorumState {
                    epoch,
                    leader,
                    voted: Some(key(1)),
                    ..QuorumState::default()
                }),
                ..Boot::default()
            };
            for boot in [lost, kept] {
                let mut rig = Rig::new(&[1], boot);
                for _ in 0..9 {
                    rig.drive(Input::WakeUp);
                    rig.now += 10_000;
                    assert_eq!(rig.raft.active_epoch(), None);
                }
                assert_eq!(rig.raft.next_wakeup(), Instant::NEVER);
            }
        }
    }
    let before = QuorumState {
        epoch: Epoch(last.0 - 1),
        leader: Some(NodeId(1)),
        ..QuorumState::default()
    };
    let boot = Boot {
        quorum_state: Some(before),
        ..Boot::default()
    };
    let mut rig = Rig::new(&[1], boot);
    rig.drive(Input::WakeUp);
    assert_eq!(rig.raft.active_epoch(), Some(last));
    // No epoch follows, so no node leads after the resignation.
    rig.drive(Input::Resign);
    for _ in 0..9 {
        rig.now += 10_000;
        rig.drive(Input::WakeUp);
    }
    assert_eq!(rig.raft.active_epoch(), None);
}

#[test]
fn only_the_first_search_for_a_majority_is_logged_at_info() {
    let mut rig = Rig::new(&[1, 2, 3], Boot::default());
    rig.drive(Input::WakeUp);
    let mut logged = Vec::new();
    for _ in 0..6 {
        let before = rig.raft.role_name();
        rig.now = rig.raft.next_wakeup().0;
        rig.drive(Input::WakeUp);
        assert_ne!(rig.raft.role_name(), before);
        logged.push(!rig.raft.failed_elections.is_repeated);
    }
    assert_eq!(logged, [true, true, false, false, false, false]);
}

#[test]
fn unexpected_completions_and_proposals_are_ignored() {
    let mut rig = Rig::leader();
    assert!(rig.handle(Input::Written(Token(999))).is_empty());
    for (epoch, first, end) in [(0, 1, 2), (2, 1, 2), (1, 0, 1), (1, 2, 3), (1, 1, 1)] {
        let proposal = Proposal {
            epoch: Epoch(epoch),
            first: Offset(first),
            end: Offset(end),
            batches: bytes::Bytes::new(),
        };
        assert!(rig.handle(Input::Propose(proposal)).is_empty());
    }
    assert_eq!(rig.raft.log_end(), Offset(1));
}
