//! Changes of the voter set: one at a time, and in effect from their append (KIP-853).

use super::*;

fn add(id: i32) -> Request {
    Request::AddVoter(AddVoterRequest {
        cluster_id: None,
        timeout_ms: 30_000,
        voter: key(id),
        endpoints: endpoints(),
        ack_when_committed: true,
    })
}

fn remove(id: i32) -> Request {
    Request::RemoveVoter(RemoveVoterRequest {
        cluster_id: None,
        voter: key(id),
    })
}

/// The voter keeps its address, and reports the highest kraft.version that it supports.
fn update(id: i32, epoch: i32, kraft_version_max: i16) -> Request {
    Request::UpdateVoter(UpdateVoterRequest {
        cluster_id: None,
        current_leader_epoch: epoch,
        voter: key(id),
        endpoints: endpoints(),
        kraft_versions: (0, kraft_version_max),
    })
}

fn versions() -> PeerResponse {
    PeerResponse::Versions {
        kraft_versions: Some((0, 1)),
    }
}

impl Voter {
    /// The result of a voter change; `None` while the change continues.
    fn result_of(&self, ticket: Ticket) -> Option<ErrorCode> {
        self.responses.get(&ticket).map(|response| match response {
            Response::AddVoter(change) | Response::RemoveVoter(change) => change.error,
            Response::UpdateVoter(update) => update.error,
            other => panic!("{other:?}"),
        })
    }

    /// The first step of an addition: the leader asks the new voter for its versions.
    fn begin_addition(&mut self, id: i32) -> Ticket {
        self.replicate_to([id]);
        self.submit(add(id))
    }

    /// The second step: the leader appends the voter set.
    fn append_addition(&mut self, id: i32) -> Ticket {
        let ticket = self.begin_addition(id);
        let (call, _) = self.take_request(id);
        self.respond(call, versions());
        self.sync();
        ticket
    }

    /// Lets a request time out, while these voters fetch without getting further.
    fn stall(&mut self, voters: &[i32]) {
        for _ in 0..2 {
            self.pass(1_000);
            for voter in voters {
                self.serve(fetch(*voter, 7, id(41, 7)));
            }
        }
    }

    /// The follower appends this voter set at offset 40.
    fn fetch_voter_set(&mut self, ids: impl IntoIterator<Item = i32>, high_watermark: i64) {
        let mut answer = records(high_watermark, &[(40, 41, 5)]);
        answer.batches[0].control = vec![(Offset(40), voter_set(ids))];
        self.fetched(answer);
        self.sync();
    }
}

/// The previous change has two sources: the leader's pending request, and its log.
#[test]
fn voters_change_only_after_the_previous_change_is_committed() {
    let previous_changes: [(&str, Change, bool); 6] = [
        ("none", |_| {}, true),
        ("only requested", |voter| _ = voter.begin_addition(8), false),
        ("appended", |voter| _ = voter.append_addition(8), false),
        (
            "only in the log, after its timeout",
            |voter| {
                let ticket = voter.append_addition(8);
                voter.stall(&[2, 3, 4, 5]);
                assert_eq!(voter.result_of(ticket), Some(ErrorCode::RequestTimedOut));
            },
            false,
        ),
        (
            "only in the log, as an update",
            |voter| _ = voter.ask(update(2, 7, 2)),
            false,
        ),
        (
            "committed",
            |voter| {
                voter.append_addition(8);
                voter.replicate_to([2, 3, 4]);
            },
            true,
        ),
    ];

    for (name, previous_change, is_accepted) in previous_changes {
        for change in [add(9), remove(5), update(3, 7, 2)] {
            let row = format!("{name}, then {change:?}");
            let mut voter = Voter::leader(5);
            previous_change(&mut voter);

            let ticket = voter.submit(change);
            let error = voter.result_of(ticket).unwrap_or(ErrorCode::None);
            let expected = if is_accepted {
                ErrorCode::None
            } else {
                ErrorCode::RequestTimedOut
            };
            assert_eq!(error, expected, "{row}");
        }
    }
}

/// A former follower knows that its voter set is committed. But the previous leader may have
/// appended a change that it lacks.
#[test]
fn voters_change_only_after_a_commit_in_the_leaders_epoch() {
    for past in Past::ALL {
        for change in [add(9), remove(3), update(3, 7, 2)] {
            let mut voter = Voter::elected(3, past);
            for replica in [2, 3] {
                voter.serve(fetch(replica, 7, id(40, 5)));
            }
            let early = voter.submit(change.clone());
            let refused = Some(ErrorCode::RequestTimedOut);
            assert_eq!(voter.result_of(early), refused, "{past:?} {change:?}");

            voter.replicate_to([2]);
            let later = voter.submit(change);
            assert_ne!(voter.result_of(later), refused, "{past:?}");
        }
    }
}

#[test]
fn change_is_committed_by_a_majority_of_the_new_voter_set() {
    let addition: fn(&mut Voter) -> Ticket = |voter| voter.append_addition(4);
    let removal: fn(&mut Voter) -> Ticket = |voter| voter.submit(remove(3));
    let own_removal: fn(&mut Voter) -> Ticket = |voter| voter.submit(remove(1));

    for (change, replicas, is_committed) in [
        (addition, &[2][..], false),
        (addition, &[4], false),
        (addition, &[2, 4], true),
        (removal, &[3], false),
        (removal, &[2], true),
        (own_removal, &[2], false),
        (own_removal, &[2, 3], true),
    ] {
        let mut voter = Voter::leader(3);
        let ticket = change(&mut voter);
        voter.sync();
        voter.replicate_to(replicas.iter().copied());

        let row = format!("{replicas:?} of {:?}", voter.voter_ids());
        let result = is_committed.then_some(ErrorCode::None);
        assert_eq!(voter.result_of(ticket), result, "{row}");
        assert_eq!(voter.high_watermark() == Some(42), is_committed, "{row}");

        let must_resign = is_committed && !voter.voter_ids().contains(&1);
        assert_eq!(voter.raft.is_leader(), !must_resign, "{row}");
    }
}

#[test]
fn commit_of_the_records_before_a_change_does_not_complete_it() {
    let mut voter = Voter::leader(3);
    voter.propose(45);
    let ticket = voter.submit(remove(1));
    voter.sync();

    for replica in [2, 3] {
        voter.serve(fetch(replica, 7, id(45, 7)));
    }
    assert_eq!(voter.high_watermark(), Some(45));
    assert_eq!(voter.result_of(ticket), None);
    assert!(voter.raft.is_leader());
}

#[test]
fn addition_that_ends_before_its_append_ignores_the_late_versions() {
    let endings: [(Change, ErrorCode); 2] = [
        (|voter| voter.stall(&[2, 3]), ErrorCode::RequestTimedOut),
        (
            |voter| {
                voter.win(9);
                voter.replicate_to([2, 3, 4]);
            },
            ErrorCode::NotLeaderOrFollower,
        ),
    ];
    for (end_addition, error) in endings {
        let mut voter = Voter::leader(3);
        let ticket = voter.begin_addition(4);
        let (call, _) = voter.take_request(4);

        end_addition(&mut voter);
        assert_eq!(voter.result_of(ticket), Some(error));
        voter.respond(call, versions());
        assert_eq!(voter.voter_ids(), [1, 2, 3]);
    }
}

/// A row for each state that the only other remaining voter can have.
#[test]
fn removal_needs_a_remaining_majority_that_fetches_from_this_leader() {
    let with_new_directory = FetchRequest {
        replica: ReplicaKey {
            directory: Uuid::from_u128(77),
            ..key(2)
        },
        ..fetch(2, 9, id(42, 9))
    };
    for (name, last_fetch, age_ms, is_accepted) in [
        ("caught up", Some(fetch(2, 9, id(42, 9))), 0, true),
        ("lagging", Some(fetch(2, 9, id(35, 5))), 2_000, true),
        ("silent", Some(fetch(2, 9, id(42, 9))), 3_000, false),
        ("fetched only in epoch 7", None, 0, false),
        ("diverged", Some(fetch(2, 9, id(42, 8))), 0, false),
        ("a new directory", Some(with_new_directory), 0, false),
    ] {
        let mut voter = Voter::leader(3);
        voter.win(9);
        voter.replicate_to([3]);
        if let Some(last_fetch) = last_fetch {
            voter.serve(last_fetch);
        }
        for _ in 0..age_ms / 1_000 {
            voter.pass(1_000);
            voter.replicate_to([3]);
        }

        voter.submit(remove(3));
        assert_eq!(voter.voter_ids() == [1, 2], is_accepted, "{name}");
    }
}

#[test]
fn election_needs_a_majority_of_the_newest_voter_set_until_that_is_truncated() {
    for (is_truncated, voters, others_needed) in [(false, 4, 2), (true, 3, 1)] {
        let mut voter = Voter::follower(3);
        voter.fetch_voter_set(1..=4, 35);
        if is_truncated {
            voter.follow(3, 6);
            voter.fetched(FetchAnswer {
                diverging: Some(id(40, 5)),
                ..FetchAnswer::default()
            });
            voter.sync();
        }
        assert_eq!(voter.voter_ids(), Vec::from_iter(1..=voters));

        voter.stand(7);
        for peer in (2..).take(others_needed) {
            assert_eq!(voter.role(), RoleName::Candidate, "{voters} voters");
            voter.get_votes([peer]);
        }
        assert_eq!(voter.role(), RoleName::Leader, "{voters} voters");
    }
}

/// Until then, the node may have the only copy of its removal, and no other voter could win.
#[test]
fn removed_voter_stands_until_it_knows_from_any_source_that_its_removal_is_committed() {
    let restarted_with = |change: fn(&mut Boot)| {
        let mut voter = Voter::follower(3);
        voter.fetch_voter_set([2, 3], 35);
        voter.disk.control.push((Offset(40), voter_set([2, 3])));
        change(&mut voter.disk);
        voter.restart();
        voter
    };
    let informed_of = |high_watermark| {
        let mut voter = Voter::follower(3);
        voter.fetch_voter_set([2, 3], high_watermark);
        voter
    };

    for (source, mut voter, stands) in [
        ("none", informed_of(40), true),
        ("none after a restart", restarted_with(|_| {}), true),
        ("its memory", informed_of(41), false),
        (
            "its stored high watermark",
            restarted_with(|disk| disk.commit = Some(id(41, 5))),
            false,
        ),
        (
            "its snapshot",
            restarted_with(|disk| disk.snapshots.push(id(41, 5))),
            false,
        ),
    ] {
        voter.pass(2_500);
        assert_eq!(voter.is_prospective(), stands, "{source}");
    }
}

#[test]
fn removed_voter_does_not_count_its_own_vote() {
    let mut voter = Voter::follower(3);
    voter.fetch_voter_set([2, 3], 35);
    voter.time_out();

    for next_role in [RoleName::Candidate, RoleName::Leader] {
        voter.get_votes([2]);
        assert_ne!(voter.role(), next_role);
        voter.get_votes([3]);
        voter.sync();
        assert_eq!(voter.role(), next_role);
    }
}

/// A row for each state that the last of the static voters can have.
#[test]
fn kraft_version_rises_only_if_each_voter_has_told_this_leader_that_it_supports_it() {
    fn win_and_commit(voter: &mut Voter, epoch: i32) {
        voter.win(epoch);

        // A static voter counts once the node at its address has confirmed its directory id.
        voter.replicate_to([2]);
        while let Some((call, _)) = voter.sent.remove(&NodeId(2)) {
            let hint = Voter::vote_response(Epoch(epoch), true).hint;
            let accepted = Response::BeginQuorumEpoch(SimpleResponse::new(RaftError::None, hint));
            voter.respond(call, PeerResponse::Response(accepted));
        }
        voter.replicate_to([2]);
        assert_eq!(voter.raft.active_epoch(), Some(Epoch(epoch)));
    }

    // The highest kraft.version that node 3 reports to the leader in epoch 7, and in epoch 9.
    for (earlier, current, kraft_version) in [
        (None, Some(1), 1),
        (Some(0), Some(1), 1),
        (None, None, 0),
        (None, Some(0), 0),
        (Some(1), None, 0),
    ] {
        let mut voter = Voter::static_follower();
        for (epoch, reported) in [(7, earlier), (9, current)] {
            win_and_commit(&mut voter, epoch);
            voter.ask(update(2, epoch, 1));
            if let Some(version_max) = reported {
                voter.ask(update(3, epoch, version_max));
            }
        }

        voter.run(Input::UpgradeKraftVersion(1));
        let row = format!("{earlier:?}, then {current:?}");
        assert_eq!(voter.raft.kraft_version(), kraft_version, "{row}");
    }
}
