//! A follower that fetches a snapshot.

use bytes::Bytes;

use super::follower::{FetchAnswer, Node, hint, id};
use super::*;
use crate::raft::SnapshotSlice;
use crate::types::CallId;

const SNAPSHOT: OffsetAndEpoch = OffsetAndEpoch {
    offset: Offset(100),
    epoch: Epoch(4),
};

/// A follower that got the offer of the snapshot.
fn fetching() -> Node {
    let mut node = Node::start(0, &[]);
    node.fetched(offer(SNAPSHOT));
    node
}

fn offer(id: OffsetAndEpoch) -> FetchAnswer {
    FetchAnswer {
        high_watermark: 120,
        snapshot: Some(id),
        ..FetchAnswer::default()
    }
}

/// Removes the only request, which is for a part of the snapshot; returns its position.
fn next_part(node: &mut Node) -> (CallId, i64) {
    next_part_of(node, 1 << 20)
}

/// With this limit for the part.
fn next_part_of(node: &mut Node, bytes_max: i32) -> (CallId, i64) {
    complete_voter_update(node);
    assert_eq!(node.sent.len(), 1, "{:?}", node.sent);
    match node.sent.pop_front() {
        Some((call, to, PeerRequest::Raft(Request::FetchSnapshot(request)))) => {
            assert_eq!(to.name, PeerName::Node(NodeId(2)));
            assert_eq!(request.id, SNAPSHOT);
            assert_eq!(
                (request.current_leader_epoch, request.max_bytes),
                (5, bytes_max)
            );
            assert_eq!(request.cluster_id.as_deref(), Some("cluster"));
            (call, request.position)
        }
        other => panic!("{other:?}"),
    }
}

fn part(id: OffsetAndEpoch, size: i64, position: i64, len: usize) -> PeerResponse {
    PeerResponse::Response(Response::FetchSnapshot(FetchSnapshotResponse {
        error: RaftError::None,
        hint: hint(),
        id,

        slice: Some(SnapshotSlice {
            size,
            position,
            bytes: Bytes::from(vec![7; len]),
        }),
    }))
}

fn failed(error: RaftError) -> PeerResponse {
    PeerResponse::Response(Response::FetchSnapshot(FetchSnapshotResponse {
        error,
        hint: hint(),
        id: SNAPSHOT,
        slice: None,
    }))
}

/// Completes the UpdateRaftVoter request of a static voter.
fn complete_voter_update(node: &mut Node) {
    if let Some((call, _, PeerRequest::Raft(Request::UpdateVoter(_)))) = node.sent.front() {
        let response = UpdateVoterResponse {
            error: ErrorCode::None,
            hint: hint(),
        };
        let part = PeerResponse::Response(Response::UpdateVoter(response));
        let call = *call;
        node.sent.clear();
        node.answer(call, part);
    }
}

/// The part that is being written: start and end.
fn written(node: &mut Node) -> (u64, u64) {
    match std::mem::take(&mut node.rest)[..] {
        [
            Output::WriteSnapshotPart {
                id: SNAPSHOT,
                position,
                ref bytes,
                size: 250,
            },
        ] => (position, position + bytes.len() as u64),
        ref other => panic!("{other:?}"),
    }
}

/// Responds to the open request; the part becomes durable.
fn take(node: &mut Node, len: usize) {
    let (call, position) = next_part(node);
    node.answer(call, part(SNAPSHOT, 250, position, len));
    let (begin, end) = written(node);
    assert_eq!(
        (begin, end),
        (position as u64, (position as usize + len) as u64)
    );
    node.input(Input::SnapshotPartWritten { id: SNAPSHOT, end });
}

#[test]
fn progress_follows_the_download() {
    let text = |node: &Node| node.rig.raft.download_progress().unwrap().to_string();
    let mut node = fetching();
    assert_eq!(text(&node), "fetching the leader's snapshot");
    take(&mut node, 100);
    assert_eq!(text(&node), "fetching the leader's snapshot, 40% of 1 MiB");
    take(&mut node, 150);
    assert_eq!(text(&node), "loading the leader's snapshot");
    node.input(Input::SnapshotDiskFull(SNAPSHOT));
    assert!(text(&node).starts_with("waiting for disk space"));
    node.input(Input::SnapshotFailed(SNAPSHOT));
    assert_eq!(node.rig.raft.download_progress(), None);
}

/// `protocol-tests/raft/scenarios/follow_snapshot.txt` shows a whole download.
#[test]
fn leader_and_follower_stay_in_contact_while_a_snapshot_is_loaded() {
    let mut node = fetching();
    node.rig.now = 500;
    let (call, _) = next_part(&mut node);
    node.answer(call, part(SNAPSHOT, 250, 0, 100));
    assert_eq!(written(&mut node), (0, 100));
    for (end, is_whole_part) in [(99, false), (100, true)] {
        node.input(Input::SnapshotPartWritten { id: SNAPSHOT, end });
        assert_eq!(!node.sent.is_empty(), is_whole_part);
    }
    let (call, _) = next_part(&mut node);
    node.answer(call, part(SNAPSHOT, 250, 100, 150));
    assert_eq!(written(&mut node), (100, 250));
    for wait in [500, 1_000] {
        node.rig.now = 500 + wait;
        assert!(node.rig.raft.next_wakeup() <= Instant(500 + wait));
        node.input(Input::WakeUp);
        let (call, position) = next_part(&mut node);
        assert_eq!(position, 249);
        node.answer(call, part(SNAPSHOT, 250, 249, 1));
        assert!(node.rest.is_empty(), "already on disk");
        assert_eq!(node.deadline(), Instant(2_500 + wait));
    }
    for gone in [
        part(SNAPSHOT, 251, 249, 1),
        failed(RaftError::Partition(ErrorCode::SnapshotNotFound)),
    ] {
        node.rig.now += 500;
        node.input(Input::WakeUp);
        let (call, _) = next_part(&mut node);
        node.answer(call, gone);
        node.sent.clear();
        node.rig.now += 20;
        node.input(Input::WakeUp);
        assert!(node.sent.is_empty(), "still loading");
        node.rig.now += 480;
        node.input(Input::WakeUp);
        let (call, _) = next_part(&mut node);
        node.answer(call, part(SNAPSHOT, 250, 249, 1));
    }
}

#[test]
fn failed_request_repeats_only_one_part() {
    let busy = RaftError::Top(ErrorCode::BrokerNotAvailable);
    let outcomes = [
        Err(CallFault::Silent),
        Err(CallFault::Closed),
        Err(CallFault::Garbage),
        Ok(failed(busy)),
    ];
    for outcome in outcomes {
        let mut node = fetching();
        take(&mut node, 100);
        let (call, _) = next_part(&mut node);
        node.input(Input::Answered { call, outcome });
        node.sent.clear();
        // A closed connection causes a pre-vote, which fails.
        let piece_sent = |node: &mut Node| {
            let next_part = |request: &PeerRequest| {
                matches!(request, PeerRequest::Raft(Request::FetchSnapshot(_)))
            };
            node.sent.retain(|(.., request)| next_part(request));
            !node.sent.is_empty()
        };
        for _ in 0..10 {
            if piece_sent(&mut node) {
                break;
            }
            node.rig.now = node.rig.raft.next_wakeup().0;
            node.input(Input::WakeUp);
        }
        let (call, position) = next_part(&mut node);
        assert_eq!(position, 100);
        node.answer(call, part(SNAPSHOT, 250, 100, 10));
        assert_eq!(written(&mut node), (100, 110));
    }
}

#[test]
fn download_ends_when_the_leader_lacks_the_snapshot() {
    let none = part(id(-1, -1), 250, 100, 10);
    for answer in [
        failed(RaftError::Partition(ErrorCode::SnapshotNotFound)),
        failed(RaftError::Partition(ErrorCode::PositionOutOfRange)),
        failed(RaftError::Top(ErrorCode::UnknownServerError)),
        none,
    ] {
        let mut node = fetching();
        take(&mut node, 100);
        let (call, _) = next_part(&mut node);
        node.answer(call, answer);
        node.sent.clear();
        node.rig.now = 20;
        node.input(Input::WakeUp);
        assert_eq!(node.fetch().2.fetch_offset, 0);
    }
}

#[test]
fn inconsistent_part_restarts_the_download() {
    for answer in [
        part(id(101, 4), 250, 100, 10),
        part(SNAPSHOT, 250, 0, 10),
        part(SNAPSHOT, 250, 110, 10),
        part(SNAPSHOT, 250, -100, 10),
        part(SNAPSHOT, 249, 100, 10),
        part(SNAPSHOT, 250, 100, 0),
        part(SNAPSHOT, 250, 100, 151),
        part(SNAPSHOT, 0, 100, 10),
        part(SNAPSHOT, -1, 100, 10),
        part(SNAPSHOT, i64::MAX, 100, 10),
    ] {
        let mut node = fetching();
        take(&mut node, 100);
        let (call, _) = next_part(&mut node);
        node.answer(call, answer.clone());
        assert!(node.rest.is_empty(), "{answer:?}");
        assert_eq!(node.rejected(), 1, "{answer:?}");
        node.sent.clear();
        node.rig.now = 20;
        node.input(Input::WakeUp);
        assert_eq!(next_part(&mut node).1, 0, "{answer:?}");
    }
    let mut node = fetching();
    let (call, _) = next_part(&mut node);
    node.answer(call, part(SNAPSHOT, 1 << 40, 0, 10));
    assert_eq!(node.rejected(), 1, "too large");
}

#[test]
fn one_byte_is_fetched_while_the_disk_is_full() {
    let mut node = fetching();
    take(&mut node, 100);
    let (call, _) = next_part(&mut node);
    node.answer(call, part(SNAPSHOT, 250, 100, 100));
    assert_eq!(written(&mut node), (100, 200));
    for now in [500, 1_000, 1_500] {
        node.input(Input::SnapshotDiskFull(SNAPSHOT));
        assert!(node.sent.is_empty());
        assert_eq!(node.rig.raft.next_wakeup(), Instant(now));
        node.rig.now = now;
        node.input(Input::WakeUp);
        let (call, position) = next_part_of(&mut node, 1);
        assert_eq!(position, 0);
        node.answer(call, part(SNAPSHOT, 250, 0, 1));
        assert_eq!(written(&mut node), (0, 1));
    }
    node.input(Input::SnapshotPartWritten {
        id: SNAPSHOT,
        end: 1,
    });
    assert_eq!(next_part(&mut node).1, 1);
}

#[test]
fn offer_is_accepted_once_and_only_if_consistent_with_the_log() {
    let mut node = fetching();
    take(&mut node, 100);
    let (call, _) = next_part(&mut node);
    let outcome = Err(CallFault::Silent);
    node.input(Input::Answered { call, outcome });
    // Meanwhile another node gets a fetch; it may be the leader under another name.
    let (call, ..) = node.fetch();
    node.answer(call, offer(SNAPSHOT).response());
    node.sent.clear();
    node.rig.now = 20;
    node.input(Input::WakeUp);
    assert_eq!(next_part(&mut node).1, 100, "continues");

    for (known, end, offered, lost) in [
        (50, 60, id(50, 5), false),
        (50, 60, id(49, 5), true),
        (50, 60, id(55, 1), false),
        (50, 60, id(500, 6), false),
        (-1, 60, id(0, 0), false),
        (-1, 60, id(-5, 5), false),
    ] {
        let mut node = Node::start(end, &[(2, 0)]);
        node.fetched(FetchAnswer {
            high_watermark: known,
            ..FetchAnswer::default()
        });
        node.rest.clear();
        node.fetched(offer(offered));
        assert_eq!(node.rejected(), 1, "{offered:?}");
        assert_eq!(node.leader_lost_records(), lost, "{offered:?}");
        assert_eq!(node.rig.raft.fetching.download, None);
    }
}

/// Transfers a part of `bytes` in `ms`, with a report of progress every 100 ms.
fn transfer(node: &mut Node, bytes: i32, ms: u64) {
    let (call, position) = next_part_of(node, bytes);
    for _ in 0..ms / 100 {
        node.rig.now += 100;
        node.input(Input::WakeUp);
        node.input(Input::Receiving(call));
    }
    node.answer(call, part(SNAPSHOT, 1 << 30, position, bytes as usize));
    let end = position as u64 + bytes as u64;
    node.input(Input::SnapshotPartWritten { id: SNAPSHOT, end });
}

#[test]
fn part_size_and_timeouts_follow_the_speed_of_the_link() {
    let mut node = fetching();
    for (kib, ms) in [
        (1_024, 8_000),
        (128, 1_000),
        (128, 30_000),
        (16, 0),
        (32, 0),
        (64, 0),
    ] {
        transfer(&mut node, kib << 10, ms);
        assert_eq!(node.rig.raft.role_name(), RoleName::Follower);
    }
}

#[test]
fn part_is_smaller_after_a_timeout() {
    let mut node = fetching();
    let (call, _) = next_part(&mut node);
    node.rig.now = 1_500;
    let outcome = Err(CallFault::Silent);
    node.input(Input::Answered { call, outcome });
    node.sent.clear();
    node.rig.now += 20;
    node.input(Input::WakeUp);
    next_part_of(&mut node, 1 << 18);
}

#[test]
fn slow_fetch_response_starts_an_election_only_when_it_stalls() {
    let mut node = Node::start(0, &[]);
    node.fetched(FetchAnswer::default());
    let (call, ..) = node.fetch();
    for _ in 0..20 {
        node.rig.now += 400;
        node.input(Input::WakeUp);
        node.input(Input::Receiving(call));
    }
    // Only a complete response would let it reject the pre-votes of others.
    assert!(node.sent.is_empty() && node.grants_pre_vote());
    node.rig.now += 2_000;
    node.input(Input::WakeUp);
    assert_eq!(node.rig.raft.role_name(), RoleName::Prospective);
}
