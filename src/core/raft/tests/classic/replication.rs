//! How the log of a follower becomes equal to that of its leader (KIP-595).

use super::*;

fn diverging(leader_end: OffsetAndEpoch) -> FetchAnswer {
    FetchAnswer {
        high_watermark: 90,
        diverging: Some(leader_end),
        ..FetchAnswer::default()
    }
}

fn offer(snapshot: OffsetAndEpoch) -> FetchAnswer {
    FetchAnswer {
        high_watermark: 90,
        snapshot: Some(snapshot),
        ..FetchAnswer::default()
    }
}

/// Only a response with records, or without any content, shows that the logs match.
#[test]
fn follower_commits_no_further_than_its_log_matches() {
    for (answer, high_watermark) in [
        (records(38, &[]), 38),
        (records(90, &[]), 40),
        (records(43, &[(40, 45, 7)]), 43),
        (records(90, &[(40, 45, 7)]), 45),
        (diverging(id(37, 5)), 35),
        (offer(id(80, 7)), 35),
    ] {
        let mut voter = Voter::in_state(State::Follower);
        voter.fetched(answer);
        assert_eq!(voter.high_watermark(), Some(high_watermark));
    }
}

/// A new leader reports none until its first commit.
#[test]
fn high_watermark_of_a_follower_does_not_fall_with_a_new_leader() {
    for reported in [-1, 0, 30] {
        let mut voter = Voter::follower(3);
        voter.follow(3, 7);
        voter.notices.clear();

        voter.fetched(records(reported, &[(40, 41, 7)]));
        assert_eq!(voter.log_end(), id(41, 7));
        assert_eq!(voter.high_watermark(), Some(35));
        assert!(voter.notices.is_empty(), "{:?}", voter.notices);
    }
}

#[test]
fn only_a_valid_response_of_the_current_leader_changes_the_log() {
    type Fault = fn(&mut FetchResponse);
    let changes: [(&str, Fault); 6] = [
        ("an older epoch", |response| response.hint.epoch = Epoch(6)),
        ("a newer epoch", |response| response.hint.epoch = Epoch(8)),
        ("no leader", |response| response.hint.leader = None),
        ("another leader", |response| {
            response.hint.leader = Some(NodeId(2));
        }),
        ("an error", |response| {
            response.error = RaftError::NOT_LEADER
        }),
        ("a top-level error", |response| {
            response.error = RaftError::Top(ErrorCode::InconsistentClusterId);
        }),
    ];
    for (name, change) in changes {
        for answer in [records(45, &[(40, 45, 5)]), diverging(id(37, 5))] {
            let mut voter = Voter::in_state(State::Follower);
            let mut response = Voter::fetch_response(3, 7, answer);
            if let PeerResponse::Fetch { response, .. } = &mut response {
                change(response);
            }

            let (call, _) = voter.take_fetch(3);
            voter.respond(call, response);
            let log = (voter.log_end(), voter.high_watermark());
            assert_eq!(log, (id(40, 5), Some(35)), "{name}");
        }
    }
}

/// The records would count as acknowledged, although the voter has promised a later epoch its log.
#[test]
fn late_response_of_the_previous_leader_is_ignored_in_each_state() {
    for state in State::ALL {
        let mut voter = Voter::follower(3);
        let (call, _) = voter.take_fetch(2);
        voter.reach(state);
        let before = (voter.role(), voter.log_end(), voter.high_watermark());

        let response = Voter::fetch_response(2, 5, records(45, &[(40, 45, 5)]));
        voter.respond(call, response);
        let after = (voter.role(), voter.log_end(), voter.high_watermark());
        assert_eq!(after, before, "{state:?}");
    }
}

/// Even a fetch that only looks for the leader acknowledges the records below its offset.
#[test]
fn no_fetch_leaves_before_the_log_is_durable() {
    let changes: [Change; 3] = [
        |_| {},
        |voter| _ = voter.submit(begin_quorum_epoch(3, 7)),
        |voter| _ = voter.submit(Request::Vote(ballot(3, 7, id(0, 0)))),
    ];
    for change_role in changes {
        for answer in [records(35, &[(40, 45, 5)]), diverging(id(37, 5))] {
            let mut voter = Voter::follower(3);
            voter.fetched(answer);
            let log_write = voter.open_writes.pop_front().unwrap();
            voter.sent.clear();

            // The election state is another file, so the rule must not rely on its later write.
            change_role(&mut voter);
            voter.sync();
            assert!(voter.sent.is_empty(), "{:?}", voter.sent);

            voter.open_writes.push_back(log_write);
            voter.sync();
            let peer = voter.sent.keys().next().expect("a fetch").0;
            assert_eq!(voter.take_fetch(peer).1.fetch_offset, voter.disk.log_end.0);
        }
    }
}

/// Figure 7 of Raft's paper, with the real leader and the real follower.
#[test]
fn follower_truncates_exactly_the_records_that_the_leader_lacks() {
    // The leader has epoch 3 up to offset 30, epoch 5 up to 40, and then epoch 7.
    for (tail, shared_end) in [
        (&[][..], id(30, 3)),
        (&[(30, 35, 5)], id(35, 5)),
        (&[(30, 40, 5), (40, 48, 5)], id(40, 5)),
        (&[(30, 33, 3)], id(30, 3)),
        (&[(30, 35, 6)], id(30, 3)),
        (&[(30, 33, 3), (33, 50, 4)], id(30, 3)),
        (&[(30, 35, 5), (35, 50, 6)], id(35, 5)),
        (&[(30, 40, 5), (40, 44, 5), (44, 50, 6)], id(40, 5)),
        (&[(30, 32, 4), (32, 50, 6)], id(30, 3)),
    ] {
        let mut leader = Voter::elected(3, Past::Followed);
        let mut follower = Voter::start(config(&[1, 2, 3]), Voter::old_disk());
        follower.follow(2, 6);
        follower.fetched(records(25, tail));
        follower.sync();
        follower.follow(3, 7);

        // Each round removes at least one epoch.
        for _ in 0..=tail.len() {
            let response = leader.serve(fetch(2, 7, follower.log_end()));
            if let Some(leader_end) = response.diverging {
                follower.fetched(diverging(leader_end));
                follower.sync();
            }
        }
        assert_eq!(follower.log_end(), shared_end, "{tail:?}");
        assert_eq!(leader.log_end(), id(41, 7), "a leader never truncates");
    }
}

/// A voter in epoch 7 that knows from only one source that the records below 35 are committed.
fn followers_with_one_proof_of_the_commit() -> [(&'static str, Voter); 3] {
    let restarted_with = |change: fn(&mut Boot)| {
        let mut voter = Voter::follower(3);
        change(&mut voter.disk);
        voter.restart();
        voter
    };
    let mut voters = [
        ("its memory", Voter::follower(3)),
        (
            "its stored high watermark",
            restarted_with(|disk| disk.commit = Some(id(35, 5))),
        ),
        (
            "its snapshot",
            restarted_with(|disk| disk.snapshots.push(id(35, 5))),
        ),
    ];
    for (_, voter) in &mut voters {
        voter.follow(3, 7);
    }
    voters
}

#[test]
fn committed_records_are_never_truncated() {
    for (leader_end, log_end) in [(34, 40), (35, 35)] {
        for (source, mut voter) in followers_with_one_proof_of_the_commit() {
            voter.fetched(diverging(id(leader_end, 5)));
            voter.sync();
            assert_eq!(voter.disk.log_end, Offset(log_end), "{source}");
        }
    }
}

/// A snapshot of a later epoch replaces the whole log, even if it ends at a lower offset.
#[test]
fn committed_records_are_never_replaced_by_a_shorter_snapshot() {
    for (snapshot, is_accepted) in [(id(34, 6), false), (id(36, 6), true)] {
        for (source, mut voter) in followers_with_one_proof_of_the_commit() {
            voter.fetched(offer(snapshot));
            let is_downloading = voter.raft.download_progress().is_some();
            assert_eq!(is_downloading, is_accepted, "{source}");
        }

        for (source, mut voter) in followers_with_one_proof_of_the_commit() {
            voter.run(Input::SnapshotLoaded(LoadedSnapshot {
                id: snapshot,
                control: vec![ControlRecord::KraftVersion(1), voter_set(1..=3)],
            }));
            assert_eq!(voter.log_end() == snapshot, is_accepted, "{source}");
        }
    }
}

#[test]
fn former_leader_truncates_only_its_uncommitted_records() {
    for (leader_end, log_end) in [(id(40, 5), id(45, 7)), (id(41, 7), id(41, 7))] {
        let mut voter = Voter::leader(3);
        voter.propose(45);
        voter.sync();

        voter.follow(3, 8);
        voter.fetched(diverging(leader_end));
        assert_eq!(voter.log_end(), log_end);
    }
}
