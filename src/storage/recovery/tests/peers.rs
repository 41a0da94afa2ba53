//! A damaged log whose start names this node as the only voter.

use kraftd_core::disk::control::to_wire;
use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::types::{ReplicaKey, Uuid};

use super::*;
use crate::formats::quorum_state;

fn voter_set(ids: &[i32]) -> ControlRecord {
    let voter = |id: &i32| VoterNode {
        key: ReplicaKey {
            id: NodeId(*id),
            directory: Uuid::from_u128(700),
        },
        endpoints: vec![("CONTROLLER".into(), format!("node{id}"), 9_093)],
        kraft_versions: (0, 1),
    };
    ControlRecord::Voters(ids.iter().map(voter).collect())
}

/// Node 1 as Java leaves it: the only voter for 100 batches, then `later`, then 10 more batches.
fn first_voter(later: &[ControlRecord]) -> (TempDir, OpenOptions) {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(dir.path());
    options.node_id = Some(NodeId(1));
    let (mut log, _) = open(&options).unwrap();
    let mut epoch = 1;
    let control = [Some(voter_set(&[1]))].into_iter().chain(vec![None; 100]);
    let control = control.chain(later.iter().cloned().map(Some));
    for (offset, record) in (0..).zip(control.chain(vec![None; 10])) {
        let next = record.map(|record| {
            epoch += i32::from(matches!(record, ControlRecord::LeaderChange { .. }));
            let mut builder = BatchBuilder::control(Offset(offset), Epoch(epoch), Timestamp(1));
            builder.push_control(&to_wire(&record)).unwrap();
            builder.build()
        });
        let next = next.unwrap_or_else(|| batch(offset, epoch, 50));
        log.append(next.into_bytes()).unwrap();
    }
    vote(&options);
    (dir, options)
}

fn zero_page(options: &OpenOptions) {
    damage(&log_file(options), |bytes| bytes[4096..8192].fill(0));
}

fn follow(options: &OpenOptions, leader: i32) {
    let state = QuorumState {
        epoch: Epoch(1000),
        leader: Some(NodeId(leader)),
        kraft_version: 1,
        ..QuorumState::default()
    };
    quorum_state::write(&options.dir.join(QUORUM_STATE_FILE), &state).unwrap();
}

/// The ids of the former voters after a repair. A second start must find the same.
fn repaired(options: &OpenOptions) -> Vec<i32> {
    let [first, second] = [(); 2].map(|()| {
        let found = open(options).unwrap().1;
        let loss = found.quorum_state.unwrap().loss;
        assert!(matches!(loss, Some(Loss::Records(..))), "{loss:?}");
        Vec::from_iter(found.former_voters.iter().map(|it| it.key.id.0))
    });
    assert!(options.dir.join("damaged-1").exists());
    assert_eq!(first, second);
    first
}

#[test]
fn records_after_the_damage_name_the_voters() {
    let change = ControlRecord::LeaderChange {
        leader: NodeId(1),
        voters: vec![NodeId(1), NodeId(4)],
        granting: Vec::new(),
    };
    let grown = [voter_set(&[1, 2]), voter_set(&[1, 2, 3])];
    for (later, ids) in [(&grown[..], &[1, 2, 3][..]), (&[change], &[1, 4])] {
        for (is_of_kraftd, has_option) in [(false, false), (false, true), (true, false)] {
            let (_dir, mut options) = first_voter(later);
            options.repair.accept_lost_log = has_option;
            if is_of_kraftd {
                committed(&options, 100, 1);
            }
            zero_page(&options);
            assert_eq!(repaired(&options), ids);
        }
    }
}

#[test]
fn quorum_that_has_shrunk_to_this_node_has_no_other_voter() {
    let (_dir, options) = first_voter(&[voter_set(&[1, 2]), voter_set(&[1])]);
    zero_page(&options);
    refused(&options, FaultKind::Damaged, &["--accept-lost-log"]);
}

#[test]
fn second_repair_keeps_the_voters_of_the_first() {
    let (_dir, options) = first_voter(&[voter_set(&[1, 2])]);
    zero_page(&options);
    assert_eq!(repaired(&options), [1, 2]);
    damage(&log_file(&options), |bytes| bytes[1_000] ^= 1);
    assert_eq!(repaired(&options), [1, 2]);
    assert!(options.dir.join("damaged-2").exists());
}

#[test]
fn lost_end_of_a_java_log_is_torn_unless_the_node_knows_of_others() {
    for (leader, has_certain_peers, expected) in [
        (1, false, None),
        (2, false, Some(&[1, 2][..])),
        (1, true, Some(&[])),
    ] {
        let (_dir, mut options) = first_voter(&[voter_set(&[1, 2])]);
        follow(&options, leader);
        options.repair.has_peers = true;
        options.repair.definitely_has_peers = has_certain_peers;
        damage(&log_file(&options), |bytes| bytes[4096..].fill(0));
        match expected {
            Some(ids) => assert_eq!(repaired(&options), ids),
            None => assert!(open(&options).unwrap().1.torn_bytes > 0),
        }
    }
}

#[test]
fn power_cut_during_the_first_change_of_the_voters_is_no_loss() {
    let (_dir, mut options) = first_voter(&[voter_set(&[1, 2])]);
    (
        options.repair.has_peers,
        options.repair.definitely_has_peers,
    ) = (true, true);
    committed(&options, 20, 1);
    zero_page(&options);
    let found = open(&options).unwrap().1;
    assert!(found.torn_bytes > 0);
    assert_eq!(found.quorum_state.unwrap().loss, None);
}

#[test]
fn damaged_file_of_the_voters_can_be_deleted() {
    let (_dir, options) = first_voter(&[voter_set(&[1, 2])]);
    zero_page(&options);
    repaired(&options);
    let path = options.dir.join(VOTERS_FILE);
    let intact = fs::read(&path).unwrap();
    let longer = [&intact[..], &[0]].concat();
    let flipped = [&intact[..70], &[!intact[70]], &intact[71..]].concat();
    for bytes in [&[][..], &intact[..intact.len() - 1], &longer, &flipped] {
        fs::write(&path, bytes).unwrap();
        refused(&options, FaultKind::Damaged, &["delete this file"]);
    }
    fs::remove_file(path).unwrap();
    assert_eq!(repaired(&options), [0; 0]);
}

#[test]
fn recorded_file_of_the_voters_is_read() {
    let dir = fixture("kraftd/voters-v1");
    let voters = voters_file::read(&dir.path().join(VOTERS_FILE)).unwrap();
    assert_eq!(
        Vec::from_iter(voters.iter().map(|it| it.key.id.0)),
        [1, 2, 3]
    );
}
