//! The loss that a start reports, and what it keeps when other voters can replace the rest.

use kraftd_core::raft::{Loss, QuorumState};

use super::*;
use crate::formats::vote_file::{self, GUARD_FILE, VOTE_FILE, VoteFile};

const END_LOST: Option<Loss> = Some(Loss::Records(Epoch(1000), Loss::END_UNKNOWN));
const UP_TO_30: Option<Loss> = Some(Loss::Records(Epoch(3), Offset(30)));

/// [`crashed`], in a quorum and with a second copy of the vote.
fn voter() -> (TempDir, OpenOptions) {
    let (dir, mut options) = crashed();
    options.repair.has_peers = true;
    committed(&options, 30, 3);
    let state = QuorumState {
        epoch: Epoch(1000),
        leader: Some(NodeId(2)),
        ..QuorumState::default()
    };
    VoteFile::create(&options.dir, &state).unwrap();
    (dir, options)
}

/// Start and end of the log, and the loss. A second start must find the same.
fn started(options: &OpenOptions) -> (i64, i64, Option<Loss>) {
    let [first, second] = [(); 2].map(|()| {
        let found = open(options).unwrap().1;
        (
            found.log_start.0,
            found.log_end.0,
            found.quorum_state.unwrap().loss,
        )
    });
    assert_eq!(first, second);
    first
}

#[test]
fn second_copy_replaces_quorum_state_unless_java_has_run() {
    for (deleted, loss, leader) in [
        (&[QUORUM_STATE_FILE][..], None, Some(NodeId(2))),
        (&[GUARD_FILE], None, Some(NodeId(2))),
        (&[VOTE_FILE], None, None),
        (&[QUORUM_STATE_FILE, GUARD_FILE], Some(Loss::Vote), None),
        (&[QUORUM_STATE_FILE, VOTE_FILE], Some(Loss::Vote), None),
    ] {
        let (_dir, options) = voter();
        for name in deleted {
            fs::remove_file(options.dir.join(name)).unwrap();
        }
        let state = open(&options).unwrap().1.quorum_state.unwrap();
        assert_eq!((state.loss, state.leader), (loss, leader), "{deleted:?}");
    }
}

#[test]
fn copy_of_the_directory_is_recognized_and_a_rename_is_not() {
    let (dir, own) = voter();
    let other = options(&dir.path().join("other"));
    copy(&own.dir, &other.dir);
    assert_eq!(started(&other), (0, 30, Some(Loss::Copied)));
    fs::remove_dir_all(&other.dir).unwrap();
    fs::rename(&own.dir, &other.dir).unwrap();
    assert_eq!(started(&other), (0, 30, None));
}

#[test]
fn log_is_kept_up_to_the_damage_and_the_original_set_aside() {
    for (byte, expected) in [
        (15 * BATCH + 80, (0, 15, UP_TO_30)),
        (80, (0, 0, UP_TO_30)),
        (29 * BATCH + 80, (0, 29, END_LOST)),
        // Offset and epoch have no checksum.
        (29 * BATCH + 7, (0, 29, END_LOST)),
        (29 * BATCH + 15, (0, 29, END_LOST)),
        (20 * BATCH + 15, (0, 20, UP_TO_30)),
    ] {
        let (_dir, options) = voter();
        damage(&log_file(&options), |bytes| bytes[byte] ^= 4);
        let damaged = fs::read(log_file(&options)).unwrap();
        assert_eq!(started(&options), expected, "byte {byte}");
        let aside = log_path(&options.dir.join("damaged-1"), Offset::ZERO);
        assert_eq!(fs::read(aside).unwrap(), damaged);
    }
}

#[test]
fn damage_before_a_snapshot_loses_nothing() {
    let (_dir, options) = voter();
    let snapshot = snapshot_at(&options, id(25, 3));
    damage(&log_file(&options), |bytes| bytes[5 * BATCH + 80] ^= 1);
    assert_eq!(started(&options), (25, 30, UP_TO_30));
    // Now the snapshot is the only copy of the first records.
    damage(&snapshot, |bytes| bytes[70] ^= 1);
    assert_eq!(started(&options), (0, 0, UP_TO_30));
}

#[test]
fn missing_log_keeps_the_vote_if_that_is_known() {
    let (_dir, options) = voter();
    fs::remove_file(log_file(&options)).unwrap();
    assert_eq!(started(&options), (0, 0, END_LOST));
    fs::remove_dir_all(&options.dir).unwrap();
    options.plan(true).unwrap();
    assert_eq!(started(&options), (0, 0, Some(Loss::VoteAndRecords)));
}

#[test]
fn only_voter_needs_the_option_to_drop_records() {
    let (_dir, mut options) = crashed();
    damage(&log_file(&options), |bytes| bytes[15 * BATCH + 80] ^= 1);
    refused(&options, FaultKind::Damaged, &["--accept-lost-log"]);
    options.repair.accept_lost_log = true;
    assert_eq!(started(&options), (0, 15, UP_TO_30));
    fs::remove_file(log_file(&options)).unwrap();
    refused(
        &options,
        FaultKind::Missing,
        &["no metadata to continue with"],
    );
}

#[test]
fn refusal_and_repair_name_all_damage_that_the_option_waives() {
    let (_dir, options) = crashed();
    let snapshot = snapshot_at(&options, id(10, 1));
    for batch in [5, 15] {
        damage(&log_file(&options), |bytes| bytes[batch * BATCH + 80] ^= 1);
    }
    damage(&snapshot, |bytes| bytes[70] ^= 1);
    let [first, second] = [5, 15].map(|batch| format!("byte {}", batch * BATCH));
    let words = [&first, &second, ".checkpoint", "all later ones are lost"];

    refused(&options, FaultKind::Damaged, &words);

    let plan = examine(&options.dir, ExamineOptions::default()).unwrap();
    let warnings = plan.warnings_before_repair(options.repair).join("\n");
    for word in words {
        assert!(warnings.contains(word), "{word:?} is not in: {warnings}");
    }
}

#[test]
fn recorded_directory_with_version_1_of_own_files_opens() {
    let dir = fixture("kraftd/vote-v1");
    let options = options(dir.path());
    let copy = vote_file::read(&options.dir).unwrap().unwrap();
    assert_eq!(
        (copy.state.epoch, copy.state.leader),
        (Epoch(1), Some(NodeId(1)))
    );
    let found = open(&options).unwrap().1;
    assert_eq!(
        found.commit.map(|commit| commit.offset),
        Some(found.log_end)
    );
}

#[test]
fn recorded_mark_of_one_voter_opens_and_accepts_no_choice() {
    let dir = fixture("kraftd/vote-v3");
    let mut options = options(dir.path());
    let before = open(&options).unwrap().1;
    let split = before.quorum_state.unwrap().conflict.unwrap();
    assert_eq!(
        split.halt_scope,
        kraftd_core::types::conflict::HaltScope::Voter
    );
    options.repair.keep_history = Some(split.choices()[1]);
    let after = open(&options).unwrap().1;
    assert_eq!(after.log_end, before.log_end);
    assert_eq!(after.quorum_state.unwrap().conflict, Some(split));
}

#[test]
fn recorded_mark_of_two_histories_opens_and_accepts_each_choice() {
    for side in 0..2 {
        let dir = fixture("kraftd/vote-v2");
        let mut options = options(dir.path());
        let before = open(&options).unwrap().1;
        let split = before.quorum_state.unwrap().conflict.unwrap();
        assert_eq!((split.sides[0], split.kept), (NodeId(1), None));
        options.node_id = Some(NodeId(1));
        options.repair.keep_history = Some(split.choices()[side]);
        let after = open(&options).unwrap().1;
        assert_eq!(after.log_end, [before.log_end, Offset::ZERO][side]);
        let kept = after.quorum_state.unwrap().conflict.unwrap().kept;
        assert_eq!(kept, Some(split.sides[side]));
    }
}

#[test]
fn recorded_holder_keeps_its_log_only_for_the_history_that_it_shares() {
    for side in 0..2 {
        let dir = fixture("kraftd/vote-v4");
        let mut options = options(dir.path());
        let before = open(&options).unwrap().1;
        let state = before.quorum_state.unwrap();
        let choices = state.conflict.unwrap().choices();
        assert_eq!(state.history_of, Some(choices[1].node));
        options.repair.keep_history = Some(choices[side]);
        let after = open(&options).unwrap().1;
        assert_eq!(after.log_end, [Offset::ZERO, before.log_end][side]);
        assert_eq!(after.quorum_state.unwrap().history_of, None);
    }
}
