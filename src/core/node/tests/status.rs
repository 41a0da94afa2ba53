//! The status of a node.

use super::current::{bytes, leaders_log};
use super::*;
use crate::raft::{LeaderHint, RaftError, Response, SnapshotSlice};

#[test]
fn leader_reports_progress_and_heartbeat_ages() {
    let mut bench = Bench::active();
    let ticket = bench.register(2, 0xb2);
    bench.settle();
    let epoch = bench.epoch_of_registration(ticket);
    bench.heartbeat(2, epoch, epoch, false);
    bench.ms += 700;
    bench.settle();
    let status = bench.node.status(bench.now());
    assert_eq!(status.leader, Some(NodeId(1)));
    assert_eq!(status.heartbeat_ages_ms, [(NodeId(2), 700)].into());
    assert_eq!(status.voters[0].log_end, Some(bench.published.end));
    assert_eq!(
        status.counters.appended_records.sum.cast_signed(),
        status.log_end.0
    );
    assert_eq!(status.counters.commit_ms.max(), 700);
}

#[test]
fn silent_leader_is_missing_since_its_last_response() {
    let (log, end) = leaders_log();
    let mut bench = Bench::observing(Vec::new(), 9);
    let leader = |bench: &mut Bench| {
        let status = bench.node.status(bench.now());
        (status.leader, status.leader_since)
    };
    bench.follow(4);
    bench.answer_fetch(end, bytes(&log));
    let first = bench.now().wall;
    bench.ms += 400;
    bench.answer_fetch(end, Bytes::new());
    assert_eq!(leader(&mut bench), (Some(NodeId(9)), first));
    let last = bench.now().wall;
    bench.ms += 3_000;
    assert_eq!(leader(&mut bench), (None, last));
}

#[test]
fn follower_sees_no_progress_in_records_of_earlier_epochs() {
    let (log, end) = leaders_log();
    let mut bench = Bench::observing(log, 9);
    bench.follow(4);
    bench.answer_fetch(end, Bytes::new());
    let status = bench.node.status(bench.now());
    assert!(status.is_current && status.leader.is_some());
    assert_eq!(status.last_progress, None);
}

/// A follower sends no fetches during a download.
#[test]
fn part_of_a_snapshot_is_a_response_of_the_leader() {
    let id = OffsetAndEpoch {
        offset: Offset(500),
        epoch: Epoch(4),
    };
    let not_found = RaftError::Partition(ErrorCode::SnapshotNotFound);
    for (error, leader) in [(RaftError::None, Some(NodeId(9))), (not_found, None)] {
        let mut bench = Bench::observing(Vec::new(), 9);
        bench.follow(4);
        bench.answer_fetch_with(id.offset, Bytes::new(), Some(id));
        let Some((call, PeerRequest::Raft(RaftRequest::FetchSnapshot(_)))) = bench.sends.pop()
        else {
            panic!("no download");
        };
        let response = FetchSnapshotResponse {
            error,
            hint: LeaderHint {
                leader: Some(NodeId(9)),
                epoch: id.epoch,
                endpoint: None,
            },
            id,
            slice: Some(SnapshotSlice {
                size: 8,
                position: 0,
                bytes: Bytes::from_static(b"half"),
            }),
        };
        bench.ms += 1_500;
        let outcome = Ok(PeerAnswer::Raft(Response::FetchSnapshot(response)));
        bench.step(Event::Answered { call, outcome });
        bench.ms += 1_500;
        assert_eq!(bench.node.status(bench.now()).leader, leader);
    }
}

#[test]
fn leader_reports_its_role_and_the_addresses_of_the_voters() {
    let mut bench = Bench::active();
    let status = bench.node.status(bench.now());
    assert_eq!((status.role, status.is_active), (RoleName::Leader, true));
    assert_eq!(status.voters[0].address.as_deref(), Some("localhost:9093"));
}

#[test]
fn observer_reports_its_log_and_the_announcement_of_its_leader() {
    let (log, end) = leaders_log();
    let mut bench = Bench::observing(log, 9);
    assert!(!bench.node.status(bench.now()).has_election_request);
    bench.follow(4);
    bench.answer_fetch(end.plus(7), Bytes::new());
    let status = bench.node.status(bench.now());
    assert!(status.has_election_request && !status.is_voter() && !status.is_current);
    assert_eq!((status.at, status.epoch), (bench.now().wall, Epoch(4)));
    assert_eq!((status.log_end, status.log_end_epoch), (end, Epoch(1)));
    assert_eq!(status.high_watermark, Some(end.plus(7)));
}

#[test]
fn voter_has_the_same_id_and_no_other_directory() {
    for (id, directory, is_voter) in [(1, 7, true), (1, 0, true), (1, 8, false), (2, 7, false)] {
        let mut bench = Bench::new();
        let mut status = bench.node.status(bench.now());
        status.voters[0].id = NodeId(id);
        status.voters[0].directory_id = Uuid::from_u128(directory);
        assert_eq!(status.is_voter(), is_voter, "{id} {directory}");
    }
}

#[test]
fn ages_survive_a_step_of_the_wall_clock() {
    let (log, end) = leaders_log();
    let mut bench = Bench::observing(Vec::new(), 9);
    bench.follow(4);
    bench.answer_fetch(end, bytes(&log));
    bench.settle();
    assert_eq!(bench.node.status(bench.now()).metadata_age_ms, 0);
    bench.ms += 20_000;
    for step_ms in [-900_000, 0, 3_600_000] {
        let mut now = bench.now();
        now.wall.0 += step_ms;
        let status = bench.node.status(now);
        assert_eq!(status.at.0 - status.leader_since.0, 20_000);
        assert_eq!(status.metadata_age_ms, 20_000);
    }
}
