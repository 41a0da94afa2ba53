//! When a leader raises the high watermark (KIP-595).

use super::*;

fn has_become_leader(voter: &Voter) -> bool {
    let mut notices = voter.notices.iter();
    notices.any(|notice| matches!(notice, Output::BecameLeader { .. }))
}

/// Figure 8 of Raft's paper: another leader could still replace the records of epoch 5.
#[test]
fn records_of_an_earlier_epoch_are_committed_only_with_one_of_the_leaders_epoch() {
    for past in Past::ALL {
        let mut voter = Voter::elected(3, past);
        let inherited = voter.high_watermark();

        for replica in [2, 3] {
            let response = voter.serve(fetch(replica, 7, id(40, 5)));
            assert_eq!(voter.high_watermark(), inherited, "{past:?}");
            // The replica may know a higher one from the previous leader.
            assert_eq!(response.high_watermark, -1, "{past:?}");
        }
        assert!(!has_become_leader(&voter), "{past:?}");
        voter.propose(45);
        assert_eq!(voter.log_end(), id(41, 7), "{past:?}");

        let response = voter.serve(fetch(2, 7, id(41, 7)));
        assert_eq!(response.high_watermark, 41, "{past:?}");
        assert_eq!(voter.raft.active_epoch(), Some(Epoch(7)), "{past:?}");
        assert!(has_become_leader(&voter), "{past:?}");
    }
}

/// The records of epoch 7 are the leader's own, but no longer of its epoch.
#[test]
fn second_leadership_inherits_no_acknowledgement_and_no_right_to_commit() {
    let mut voter = Voter::leader(5);
    voter.propose(45);
    voter.sync();
    voter.replicate_to([2]);
    assert_eq!(voter.high_watermark(), Some(41));

    voter.win(9);
    assert_eq!(voter.raft.active_epoch(), None);
    for replica in [2, 3, 4, 5] {
        voter.serve(fetch(replica, 9, id(45, 7)));
    }
    assert_eq!(voter.high_watermark(), Some(41));
    voter.replicate_to([2, 3]);
    assert_eq!(voter.high_watermark(), Some(46));
}

#[test]
fn acknowledgement_of_truncated_records_does_not_count_for_their_replacements() {
    let mut voter = Voter::leader(5);
    voter.propose(50);
    voter.sync();
    voter.replicate_to([2]);

    voter.follow(3, 8);
    voter.fetched(FetchAnswer {
        diverging: Some(id(41, 7)),
        ..FetchAnswer::default()
    });
    voter.sync();
    voter.win(10);
    assert_eq!(voter.log_end(), id(42, 10));

    // Node 2 has other records up to offset 50.
    voter.replicate_to([3]);
    assert_eq!(voter.high_watermark(), Some(41));
    voter.replicate_to([4]);
    assert_eq!(voter.high_watermark(), Some(42));
}

#[test]
fn commit_needs_a_majority_in_which_the_leader_counts_after_its_fsync() {
    for (count, majority) in [(2, 2), (3, 2), (4, 3), (5, 3)] {
        for is_durable in [false, true] {
            for others in 0..count {
                let mut voter = Voter::leader(count);
                voter.propose(45);
                voter.replicate_to(2..2 + others);
                if is_durable {
                    voter.sync();
                }

                let copies = others + i32::from(is_durable);
                let expected = if copies >= majority { 45 } else { 41 };
                let row = format!("{others} others of {count} voters, durable: {is_durable}");
                assert_eq!(voter.high_watermark(), Some(expected), "{row}");
            }
        }
    }
}

/// A request to the leader of epoch 7, whose log ends at 45 and is committed up to 41.
struct Sender {
    name: &'static str,
    request: Request,
    /// The high watermark afterwards, if the leader needs one more voter.
    high_watermark: i64,
    /// Whether the request shows that a voter follows the leader.
    is_contact: bool,
}

/// A row for each state that the sender of a fetch can have.
fn senders() -> Vec<Sender> {
    let whole = || fetch(2, 7, id(45, 7));
    let from = |replica| FetchRequest { replica, ..whole() };
    let with_new_directory = ReplicaKey {
        directory: Uuid::from_u128(77),
        ..key(2)
    };
    let reader = ReplicaKey {
        id: NodeId::NONE,
        directory: Uuid::nil(),
    };
    let of_another_cluster = FetchRequest {
        cluster_id: Some("other".into()),
        ..whole()
    };
    let download = |replica| {
        Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: None,
            replica,
            current_leader_epoch: 7,
            id: id(10, 1),
            position: 0,
            max_bytes: 100,
        })
    };

    let fetches = [
        ("caught up", whole(), 45, true),
        ("lagging", fetch(2, 7, id(43, 7)), 43, true),
        ("below the commit", fetch(2, 7, id(25, 3)), 41, true),
        ("longer in epoch 5", fetch(2, 7, id(45, 5)), 41, false),
        ("records of epoch 6", fetch(2, 7, id(45, 6)), 41, false),
        ("shorter in epoch 6", fetch(2, 7, id(38, 6)), 41, false),
        ("beyond the log end", fetch(2, 7, id(46, 7)), 41, false),
        ("needs a snapshot", fetch(2, 7, id(5, 1)), 41, false),
        ("in an older epoch", fetch(2, 6, id(40, 5)), 41, false),
        ("in a newer epoch", fetch(2, 8, id(45, 7)), 41, false),
        ("another cluster", of_another_cluster, 41, false),
        ("an observer", from(key(9)), 41, false),
        ("a new directory", from(with_new_directory), 41, false),
        ("the leader's id", from(key(1)), 41, false),
        ("no replica", from(reader), 41, false),
    ];
    let fetches =
        fetches.map(|(name, body, end, counts)| (name, Request::Fetch(body), end, counts));
    let downloads = [
        ("a voter downloads", download(key(2)), 41, true),
        ("an observer downloads", download(key(9)), 41, false),
        (
            "a new directory downloads",
            download(with_new_directory),
            41,
            false,
        ),
    ];

    let rows = fetches.into_iter().chain(downloads);
    rows.map(|(name, request, high_watermark, is_contact)| Sender {
        name,
        request,
        high_watermark,
        is_contact,
    })
    .collect()
}

fn leader_with_uncommitted_records() -> Voter {
    let mut voter = Voter::leader(3);
    voter.propose(45);
    voter.sync();
    voter
}

#[test]
fn only_a_voter_with_a_prefix_of_the_log_counts_for_a_commit() {
    for sender in senders() {
        let mut voter = leader_with_uncommitted_records();
        voter.ask(sender.request);
        let expected = Some(sender.high_watermark);
        assert_eq!(voter.high_watermark(), expected, "{}", sender.name);
    }
}

#[test]
fn only_a_voter_that_replicates_keeps_the_leader_in_office() {
    for sender in senders() {
        let mut voter = leader_with_uncommitted_records();
        voter.pass(2_000);
        voter.ask(sender.request);
        voter.pass(2_000);
        assert_eq!(voter.raft.is_leader(), sender.is_contact, "{}", sender.name);
    }
}

#[test]
fn high_watermark_of_a_leader_does_not_fall_when_voters_lose_records() {
    let mut voter = leader_with_uncommitted_records();
    voter.replicate_to([2, 3]);
    voter.notices.clear();

    for replica in [2, 3] {
        let response = voter.serve(fetch(replica, 7, id(43, 7)));
        assert_eq!(response.high_watermark, 45);
    }
    assert!(voter.notices.is_empty(), "{:?}", voter.notices);
}

#[test]
fn voter_that_has_lost_records_no_longer_counts_for_them() {
    let mut voter = Voter::leader(5);
    voter.propose(45);
    voter.sync();
    voter.replicate_to([2]);

    voter.serve(fetch(2, 7, id(41, 7)));
    voter.replicate_to([3]);
    assert_eq!(voter.high_watermark(), Some(41));
}

#[test]
fn former_leader_commits_nothing_when_its_write_completes() {
    let endings: [Change; 2] = [
        |voter| voter.input(Input::Resign),
        |voter| _ = voter.submit(begin_quorum_epoch(3, 8)),
    ];
    for end_leadership in endings {
        let mut voter = Voter::leader(3);
        voter.propose(45);
        voter.replicate_to([2]);

        end_leadership(&mut voter);
        voter.sync();
        assert_eq!(voter.high_watermark(), Some(41));
    }
}

#[test]
fn only_the_active_leader_appends_a_proposal() {
    for state in State::ALL {
        let mut voter = Voter::in_state(state);
        voter.propose(45);
        let is_appended = voter.raft.log_end() == Offset(45);
        assert_eq!(is_appended, state == State::Leader, "{state:?}");
    }
}
