//! Fetches that prove the loss of committed records, and those that do not.

use super::*;

/// The leader has one record, of epoch 1. Returns the replica and commit offset of its proof.
fn fetch(rig: &mut Rig, replica: i32, offset: i64, high_watermark: i64) -> Option<(i32, i64)> {
    let fetch = FetchRequest {
        declines_leadership: false,
        cluster_id: None,
        replica: ReplicaKey {
            id: NodeId(replica),
            ..key(2)
        },
        current_leader_epoch: 1,
        fetch_offset: offset,
        last_fetched_epoch: 1,
        high_watermark,
        max_wait_ms: 0,
        max_bytes: 1,
    };
    rig.drive(request(1, Request::Fetch(fetch)));
    let loss = rig.raft.proven_loss()?;
    assert_eq!(loss.shared_end, Offset(1));
    Some((loss.replica.0, loss.committed.0))
}

#[test]
fn only_a_commit_offset_beyond_the_shared_log_proves_a_loss() {
    for (case, replica, offset, high_watermark, expected) in [
        ("one record is missing", 7, 10, 2, Some((7, 2))),
        ("all its records are committed", 7, 10, 10, Some((7, 10))),
        ("only uncommitted records diverge", 7, 10, 1, None),
        ("it knows no commit offset", 7, 10, -1, None),
        ("an older version", 7, 10, i64::MAX, None),
        ("a probe in an older version", 7, i64::MAX, i64::MAX, None),
        ("no replica", -1, 10, 10, None),
    ] {
        let found = fetch(&mut Rig::leader(), replica, offset, high_watermark);
        assert_eq!(found, expected, "{case}");
    }
}

#[test]
fn proof_stays_and_names_the_replica_that_knows_the_most() {
    let mut rig = Rig::leader();
    let fetches = [(7, 5), (8, 9), (9, 6), (8, 1)];
    let found = fetches.map(|(replica, end)| fetch(&mut rig, replica, end, end));
    assert_eq!(found, [(7, 5), (8, 9), (8, 9), (8, 9)].map(Some));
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
