//! Snapshots, and the events between the steps of their transfer (KIP-630).

use bytes::Bytes;

use super::*;

/// A snapshot of the leader, in which a fourth voter has joined.
fn loaded(id: OffsetAndEpoch) -> Input {
    let control = vec![ControlRecord::KraftVersion(1), voter_set(1..=4)];
    Input::SnapshotLoaded(LoadedSnapshot { id, control })
}

impl Voter {
    fn get_offer(&mut self, snapshot: OffsetAndEpoch) {
        self.fetched(FetchAnswer {
            snapshot: Some(snapshot),
            ..FetchAnswer::default()
        });
    }

    /// The leader responds with the next 4 of 8 bytes. Returns their position.
    fn get_part(&mut self) -> i64 {
        let leader = self.raft.leader().expect("a leader");
        let (call, PeerRequest::Raft(Request::FetchSnapshot(request))) =
            self.take_request(leader.0)
        else {
            panic!("no FetchSnapshot");
        };
        let response = FetchSnapshotResponse {
            error: RaftError::None,
            hint: LeaderHint {
                leader: Some(leader),
                epoch: self.raft.epoch(),
                endpoint: None,
            },
            id: request.id,
            slice: Some(SnapshotSlice {
                size: 8,
                position: request.position,
                bytes: Bytes::from_static(b"half"),
            }),
        };
        let response = Response::FetchSnapshot(response);
        self.respond(call, PeerResponse::Response(response));
        request.position
    }
}

#[test]
fn own_snapshot_counts_only_if_it_is_committed() {
    for (snapshot, newest) in [(id(35, 5), id(35, 5)), (id(36, 5), id(10, 1))] {
        let mut voter = Voter::follower(3);
        voter.run(Input::SnapshotWritten(snapshot));
        voter.run(Input::Clean(snapshot));
        assert_eq!(voter.raft.newest_snapshot(), Some(newest));
        assert_eq!(voter.disk.log_start, newest.offset);
    }
}

/// The other voters can commit records before this one has completed their write.
#[test]
fn log_start_does_not_pass_the_durable_records() {
    let mut voter = Voter::follower(3);
    voter.fetched(records(45, &[(40, 45, 5)]));
    voter.input(Input::SnapshotWritten(id(45, 5)));

    voter.input(Input::Clean(id(45, 5)));
    assert_eq!(voter.raft.log_start(), Offset(10));
    voter.sync();
    voter.run(Input::Clean(id(45, 5)));
    assert_eq!(voter.raft.log_start(), Offset(45));
}

#[test]
fn leader_offers_a_snapshot_that_it_wrote_as_a_follower_only_for_deleted_records() {
    let mut voter = Voter::follower(3);
    voter.run(Input::SnapshotWritten(id(35, 5)));
    voter.run(Input::Clean(id(35, 5)));
    voter.win(7);

    for (log_end, needs_snapshot) in [
        (id(34, 5), true),
        (id(35, 5), false),
        (id(35, 4), true),
        (id(38, 3), true),
    ] {
        let response = voter.serve(fetch(2, 7, log_end));
        let expected = needs_snapshot.then(|| id(35, 5));
        assert_eq!(response.snapshot, expected, "{log_end}");
        assert_eq!(response.diverging, None, "{log_end}");
    }
}

/// The role can change while the state machine loads the snapshot.
#[test]
fn loaded_snapshot_replaces_log_and_voters_in_each_state_but_that_of_the_leader() {
    for state in State::ALL {
        let mut voter = Voter::follower(3);
        voter.get_offer(id(60, 5));
        voter.reach(state);
        voter.run(loaded(id(60, 5)));

        let log = (voter.log_end(), voter.high_watermark(), voter.voter_ids());
        let expected = match state {
            // Its log ends in a later epoch than the snapshot.
            State::Leader | State::Resigned => (id(41, 7), Some(41), vec![1, 2, 3]),
            _ => (id(60, 5), Some(60), vec![1, 2, 3, 4]),
        };
        assert_eq!(log, expected, "{state:?}");
    }
}

/// Before its first record, nothing but its role protects the log that the voters have elected.
#[test]
fn elected_leader_ignores_a_loaded_snapshot() {
    let mut voter = Voter::in_state(State::Candidate);
    voter.get_votes([2]);
    voter.run(loaded(id(60, 5)));
    assert_eq!(voter.log_end(), id(41, 7));
}

/// The voter may have acknowledged the records after the snapshot.
#[test]
fn loaded_snapshot_keeps_the_records_after_it() {
    let mut voter = Voter::follower(3);
    voter.run(loaded(id(38, 5)));
    assert_eq!(voter.log_end(), id(40, 5));
    assert_eq!(voter.high_watermark(), Some(38));
    assert_eq!(voter.raft.newest_snapshot(), Some(id(38, 5)));
}

/// The files of two leaders can have the same id and different bytes.
#[test]
fn download_begins_anew_with_another_leader() {
    for is_part_written in [false, true] {
        let snapshot = id(60, 5);
        let part_written = Input::SnapshotPartWritten {
            id: snapshot,
            end: 4,
        };
        let mut voter = Voter::follower(3);
        voter.get_offer(snapshot);
        assert_eq!(voter.get_part(), 0);
        if is_part_written {
            voter.run(part_written.clone());
        }

        voter.follow(3, 7);
        if !is_part_written {
            voter.run(part_written.clone());
        }
        voter.get_offer(snapshot);
        assert_eq!(voter.get_part(), 0);
        voter.run(part_written);
        assert_eq!(voter.get_part(), 4);
    }
}
