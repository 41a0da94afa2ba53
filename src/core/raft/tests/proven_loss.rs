//! Fetches that prove the loss of committed records, and the hold of their senders.

use super::*;

/// What the leader has responded to a fetch.
#[derive(Debug, PartialEq)]
enum Reply {
    /// The empty success for replica 7.
    Held,
    /// The error for a held voter.
    Rejected,
    Truncation,
    Served,
}

/// A fetch in epoch 1 from a log that ends in that epoch.
fn fetch_request(replica: ReplicaKey, offset: i64, high_watermark: i64) -> FetchRequest {
    FetchRequest {
        declines_leadership: false,
        cluster_id: None,
        replica,
        current_leader_epoch: 1,
        fetch_offset: offset,
        last_fetched_epoch: 1,
        high_watermark,
        max_wait_ms: 0,
        max_bytes: 1,
    }
}

fn fetch(rig: &mut Rig, replica: ReplicaKey, offset: i64, high_watermark: i64) -> Reply {
    let fetch = fetch_request(replica, offset, high_watermark);
    reply_in(&rig.drive(request(1, Request::Fetch(fetch))))
}

fn reply_in(outputs: &[Output]) -> Reply {
    let response = match outputs {
        [Output::ServeFetch { .. }] => return Reply::Served,
        [
            Output::Reply {
                response: Response::Fetch(response),
                ..
            },
        ] => response,
        _ => panic!("{outputs:?}"),
    };
    match (response.error.code(), response.diverging) {
        (ErrorCode::BrokerNotAvailable, None) if response.snapshot.is_none() => Reply::Rejected,
        (ErrorCode::None, None) if response.is_empty_success_for_held(key(7)) => Reply::Held,
        (ErrorCode::None, Some(_)) => Reply::Truncation,
        (ErrorCode::None, None) => Reply::Served,
        _ => panic!("{response:?}"),
    }
}

/// A leader that holds replica 7, whose log ends at offset 10. The leader's log has since grown to
/// offset 20, so that the replica's log looks like a prefix.
fn leader_with_hold() -> Rig {
    let mut rig = Rig::leader();
    assert_eq!(fetch(&mut rig, key(7), 10, 10), Reply::Held);

    rig.drive(Input::Propose(Proposal {
        epoch: Epoch(1),
        first: Offset(1),
        end: Offset(20),
        batches: bytes::Bytes::new(),
    }));
    rig
}

#[test]
fn only_a_commit_offset_beyond_the_shared_log_proves_a_loss() {
    use Reply::{Held, Truncation};
    for (case, replica, offset, high_watermark, expected) in [
        ("one record is missing", 7, 10, 2, Held),
        ("all its records are committed", 7, 10, 10, Held),
        ("only uncommitted records diverge", 7, 10, 1, Truncation),
        ("it knows no commit offset", 7, 10, -1, Truncation),
        ("an older version", 7, 10, i64::MAX, Truncation),
        ("an older probe", 7, i64::MAX, i64::MAX, Truncation),
        ("no replica", -1, 10, 10, Truncation),
    ] {
        let mut rig = Rig::leader();
        let replica = ReplicaKey {
            id: NodeId(replica),
            ..key(7)
        };
        let reply = fetch(&mut rig, replica, offset, high_watermark);
        assert_eq!(reply, expected, "{case}");
        assert_eq!(rig.raft.proven_losses().len(), usize::from(reply == Held));
    }
}

/// A deposed leader gets such fetches too, but commits nothing more.
#[test]
fn fetch_of_a_later_epoch_is_a_proof_only_after_a_newer_commit() {
    let mut rig = Rig::leader();
    let count_proofs_after_claim = |rig: &mut Rig, replica| {
        let claim = FetchRequest {
            current_leader_epoch: 3,
            last_fetched_epoch: 3,
            ..fetch_request(replica, 100, 100)
        };
        rig.drive(request(1, Request::Fetch(claim)));
        rig.raft.proven_losses().len()
    };
    assert_eq!(count_proofs_after_claim(&mut rig, key(7)), 0);
    assert_eq!(count_proofs_after_claim(&mut rig, key(7)), 0, "no commit");

    rig.drive(Input::Propose(Proposal {
        epoch: Epoch(1),
        first: Offset(1),
        end: Offset(2),
        batches: bytes::Bytes::new(),
    }));
    assert_eq!(count_proofs_after_claim(&mut rig, key(1)), 0, "a voter");
    assert_eq!(count_proofs_after_claim(&mut rig, key(7)), 1);
}

#[test]
fn hold_ends_only_when_the_copy_is_gone() {
    use Reply::{Held, Served};
    for (case, offset, high_watermark, expected) in [
        ("it keeps running", 10, 10, Held),
        ("it has restarted", 10, -1, Held),
        ("it has restarted with an older release", 10, i64::MAX, Held),
        ("a power cut has shortened its log", 8, -1, Held),
        ("its log is longer, and diverges", 30, -1, Held),
        ("its log is empty", 0, -1, Served),
        ("it has fetched a shorter log without its id", 8, 8, Served),
        ("another leader has served it", 15, -1, Served),
    ] {
        let mut rig = leader_with_hold();
        let reply = fetch(&mut rig, key(7), offset, high_watermark);
        assert_eq!(reply, expected, "{case}");
        assert_eq!(fetch(&mut rig, key(7), 10, -1), expected, "{case}");
    }
}

#[test]
fn second_process_with_the_id_is_served_and_ends_the_hold_only_after_the_first_has_gone() {
    let mut rig = leader_with_hold();
    let second = ReplicaKey {
        id: NodeId(7),
        ..key(8)
    };
    for (now, held_count) in [(0, 1), (1_999, 1), (2_000, 0)] {
        rig.now = now;
        assert_eq!(fetch(&mut rig, second, 0, -1), Reply::Served);
        assert_eq!(rig.raft.proven_losses().len(), held_count);
    }
}

/// The fetches of another held broker must not keep the hold of a broker with a new disk.
#[test]
fn hold_of_a_replaced_disk_ends_beside_another_held_broker() {
    let mut rig = leader_with_hold();
    let new_disk = ReplicaKey {
        id: NodeId(7),
        ..key(8)
    };
    rig.now = 2_000;
    rig.drive(request(1, Request::Fetch(fetch_request(key(9), 30, 30))));

    assert_eq!(fetch(&mut rig, new_disk, 0, -1), Reply::Served);
    assert_eq!(rig.raft.held_nodes(), [NodeId(9)]);
}

/// Whether the leader's note for the voters says that it stays, and the dormant nodes in it.
fn note_at(rig: &mut Rig, now: u64, is_registered: bool) -> (bool, Vec<NodeId>) {
    rig.now = now;
    rig.raft
        .update_held_members(|_| is_registered, Instant(now));

    let anonymous = ReplicaKey {
        id: NodeId::NONE,
        ..key(8)
    };
    let outputs = rig.drive(request(1, Request::Fetch(fetch_request(anonymous, 1, -1))));
    let [Output::ServeFetch { response, .. }] = &outputs[..] else {
        panic!("{outputs:?}");
    };
    assert_eq!(response.leader.proven_losses.len(), 1);
    (
        response.leader.wants_to_stay,
        response.leader.dormant_nodes.clone(),
    )
}

#[test]
fn proof_of_an_observer_is_dormant_after_30_s_without_a_fetch() {
    let in_effect = (true, Vec::new());
    let dormant = (false, vec![NodeId(7)]);
    let mut rig = leader_with_hold();
    assert_eq!(note_at(&mut rig, 0, false), in_effect);
    assert_eq!(note_at(&mut rig, 29_999, false), in_effect);
    assert_eq!(note_at(&mut rig, 30_000, false), dormant);

    assert_eq!(fetch(&mut rig, key(7), 10, -1), Reply::Held);
    assert_eq!(note_at(&mut rig, 59_999, false), in_effect);
    assert_eq!(note_at(&mut rig, 60_000, false), dormant);
}

#[test]
fn proof_of_a_broker_is_dormant_only_once_it_is_unregistered_and_has_stopped() {
    let in_effect = (true, Vec::new());
    let dormant = (false, vec![NodeId(7)]);
    let mut rig = leader_with_hold();
    assert_eq!(note_at(&mut rig, 0, true), in_effect);
    assert_eq!(note_at(&mut rig, 100_000, true), in_effect);
    assert_eq!(note_at(&mut rig, 100_001, false), dormant);

    assert_eq!(note_at(&mut rig, 100_002, true), in_effect);
    assert_eq!(fetch(&mut rig, key(7), 10, -1), Reply::Held);
    assert_eq!(note_at(&mut rig, 100_003, false), in_effect, "it runs");
}

#[test]
fn new_proof_displaces_only_a_dormant_one() {
    let mut rig = leader_with_hold();
    let mut claim = |now, id| {
        rig.now = now;
        rig.raft
            .update_held_members(|id| id == NodeId(7), Instant(now));
        rig.drive(request(1, Request::Fetch(fetch_request(key(id), 30, 30))));
        rig.raft
            .update_held_members(|id| id == NodeId(7), Instant(now));
        [7, 100, id].map(|id| rig.raft.held_nodes().contains(&NodeId(id)))
    };
    for id in (100..).take(ProvenLoss::COUNT_MAX - 1) {
        claim(0, id);
    }
    assert_eq!(claim(29_999, 8), [true, true, false]);
    assert_eq!(claim(30_000, 8), [true, false, true]);
}

#[test]
fn voter_gets_a_truncation_only_while_it_knows_enough_to_refuse_it() {
    let mut rig = Rig::leader();
    let standalone = ReplicaKey {
        id: NodeId(1),
        ..key(8)
    };
    assert_eq!(fetch(&mut rig, standalone, 10, 10), Reply::Truncation);
    assert_eq!(fetch(&mut rig, standalone, 10, -1), Reply::Rejected);
}

#[test]
fn repeated_proof_is_not_written_again() {
    let mut rig = Rig::leader();
    fetch(&mut rig, key(7), 10, 10);

    let outputs = rig.handle(request(1, Request::Fetch(fetch_request(key(7), 10, 10))));
    assert!(matches!(outputs[..], [Output::Reply { .. }]), "{outputs:?}");
}

#[test]
fn held_broker_gets_its_empty_response_after_the_max_wait() {
    let mut rig = Rig::leader();
    let fetch = FetchRequest {
        max_wait_ms: 500,
        ..fetch_request(key(7), 10, 10)
    };
    assert!(rig.drive(request(1, Request::Fetch(fetch))).is_empty());

    rig.now = 500;
    assert_eq!(reply_in(&rig.drive(Input::WakeUp)), Reply::Held);
}

/// The leader's error has the proof, which the follower checks against its own log.
#[test]
fn held_voter_halts_only_if_its_log_confirms_the_proof() {
    // The voter's log has epoch 1 up to offset 20, and epoch 3 up to offset 30.
    for (epoch, log_end, shared_end, is_halted) in [
        (3, 30, 10, true),
        (1, 20, 10, true),
        (3, 31, 10, false),
        (1, 21, 10, false),
        (2, 20, 10, false),
        (3, 30, 30, false),
    ] {
        let mut node = follower::Node::start(30, &[(1, 0), (3, 20)]);
        node.rig.raft.extensions.on_begin_quorum_epoch(Epoch(5));
        node.fetched(follower::records(30, &[]));

        let proof = ProvenLoss {
            replica: key(1),
            log_end: OffsetAndEpoch {
                offset: Offset(log_end),
                epoch: Epoch(epoch),
            },
            committed: Offset(log_end),
            shared_end: Offset(shared_end),
        };
        let mut answer = follower::records(30, &[]).response();
        if let PeerResponse::Fetch { response, .. } = &mut answer {
            response.error = RaftError::HELD;
            response.leader.proven_losses = [proof].into();
        }
        let (call, ..) = node.fetch();
        node.answer(call, answer);
        assert_eq!(
            node.rig.raft.is_halted_by_conflict(),
            is_halted,
            "{proof:?}"
        );
    }
}

/// A node that the leader does not know as a voter gets no error.
#[test]
fn empty_success_for_a_held_node_counts_as_its_error() {
    let mut node = follower::Node::start(30, &[(1, 0)]);
    node.rig.raft.extensions.on_begin_quorum_epoch(Epoch(5));
    node.fetched(follower::records(30, &[]));

    let proof = ProvenLoss {
        replica: key(1),
        log_end: OffsetAndEpoch {
            offset: Offset(30),
            epoch: Epoch(1),
        },
        committed: Offset(30),
        shared_end: Offset(10),
    };
    let mut answer = follower::records(-1, &[]).response();
    if let PeerResponse::Fetch { response, .. } = &mut answer {
        response.leader.proven_losses = [proof].into();
    }
    let (call, ..) = node.fetch();
    node.answer(call, answer);
    assert!(node.rig.raft.is_halted_by_conflict());
}

/// A node with a voter's id that was formatted with `--standalone` announces itself to no other.
#[test]
fn follower_freezes_only_if_the_leader_has_it_as_a_voter() {
    for announced_in in [None, Some(Epoch(5))] {
        let mut node = follower::Node::start(30, &[(1, 0)]);
        if let Some(epoch) = announced_in {
            node.rig.raft.extensions.on_begin_quorum_epoch(epoch);
        }
        node.fetched(follower::records(30, &[]));
        let diverging = Some(OffsetAndEpoch {
            offset: Offset(10),
            epoch: Epoch(1),
        });
        node.fetched(follower::FetchAnswer {
            diverging,
            ..Default::default()
        });
        assert_eq!(
            node.rig.raft.is_halted_by_conflict(),
            announced_in.is_some()
        );
        assert_eq!(node.rig.raft.log_end(), Offset(30));
    }
}

#[test]
fn records_that_fit_are_refused_if_the_epoch_began_at_another_time() {
    for (birth, is_frozen, end) in [(Some(7), false, 40), (None, false, 40), (Some(8), true, 30)] {
        let mut node = follower::Node::start(30, &[(1, 0)]);
        let first = ControlRecord::LeaderChange {
            leader: NodeId(2),
            voters: Vec::new(),
            granting: Vec::new(),
        };
        let log = &mut node.rig.raft.log;
        log.on_control_record(Epoch(1), Timestamp(7), &first);
        let mut answer = follower::records(40, &[(30, 40, 1)]).response();
        if let PeerResponse::Fetch { response, .. } = &mut answer {
            response.leader.epoch_start_time = birth.map(Timestamp);
        }
        let (call, ..) = node.fetch();
        node.answer(call, answer);
        let raft = &node.rig.raft;
        assert_eq!(
            (raft.is_halted_by_conflict(), raft.log_end()),
            (is_frozen, Offset(end))
        );
    }
}
