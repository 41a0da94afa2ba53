//! Recovery of segments and snapshots.

use super::*;
use crate::formats::vote_file::{GUARD_FILE, VoteFile};

#[test]
fn missing_directory_is_created_with_empty_log() {
    let dir = tempfile::tempdir().unwrap();
    let (log, recovered) = open(&options(dir.path())).unwrap();
    assert_eq!(log.end(), Offset(0));
    assert_eq!(recovered.log_end, Offset(0));
    assert_eq!(
        recovered.quorum_state.unwrap().loss,
        Some(kraftd_core::raft::Loss::Empty)
    );
    assert_eq!(recovered.commit, None);
    let names = listing::sorted_names(&options(dir.path()).dir).unwrap();
    assert_eq!(
        names,
        [
            "00000000000000000000.index",
            "00000000000000000000.log",
            "00000000000000000000.timeindex",
            "leader-epoch-checkpoint",
            "partition.metadata"
        ]
    );
}

#[test]
fn written_log_is_recovered() {
    let (_dir, options) = crashed();
    committed(&options, 25, 3);
    let (_, recovered) = open(&options).unwrap();
    assert_eq!(
        (recovered.log_start, recovered.log_end),
        (Offset(0), Offset(30))
    );
    assert_eq!(
        recovered.epochs,
        [
            (Epoch(1), Offset(0)),
            (Epoch(2), Offset(10)),
            (Epoch(3), Offset(20))
        ]
    );
    assert_eq!(recovered.commit, Some(id(25, 3)));
    assert_eq!(recovered.torn_bytes, 0);
}

#[test]
fn torn_last_batch_is_removed() {
    let (_dir, options) = crashed();
    committed(&options, 29, 3);
    let good = fs::read(log_file(&options)).unwrap();
    for cut in 1..BATCH {
        fs::write(log_file(&options), &good).unwrap();
        damage(&log_file(&options), |bytes| {
            bytes.truncate(30 * BATCH - cut)
        });
        let (log, recovered) = open(&options).unwrap();
        assert_eq!(recovered.log_end, Offset(29));
        assert_eq!(recovered.torn_bytes, (BATCH - cut) as u64);
        assert_eq!(
            fs::metadata(log_file(&options)).unwrap().len(),
            29 * BATCH as u64
        );
        drop(log);
        assert!(options.plan(false).is_ok());
    }
}

#[test]
fn zeros_and_garbage_after_last_batch_are_removed() {
    for tail in [vec![0; 10_000], vec![0xff; 100], vec![b'x'; 61], vec![0; 1]] {
        let (_dir, options) = crashed();
        damage(&log_file(&options), |bytes| bytes.extend_from_slice(&tail));
        let (_, recovered) = open(&options).unwrap();
        assert_eq!(recovered.log_end, Offset(30));
        assert_eq!(recovered.torn_bytes, tail.len() as u64);
    }
}

#[test]
fn log_without_committed_record_is_refused() {
    let (_dir, options) = crashed();
    damage(&log_file(&options), |bytes| bytes.truncate(20 * BATCH));
    committed(&options, 25, 3);
    refused(
        &options,
        FaultKind::Damaged,
        &["ends at offset 20", "offset 25 was committed"],
    );

    let (_dir, options) = crashed();
    committed(&options, 25, 2);
    refused(
        &options,
        FaultKind::Damaged,
        &["offset 24 has epoch 3", "committed one had epoch 2"],
    );
}

#[test]
fn unwritten_pages_are_a_torn_tail_only_after_the_commit_offset() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let (mut log, _) = open(&options).unwrap();
    for offset in 0..10 {
        log.append(batch(offset, 1, 3000).into_bytes()).unwrap();
    }
    vote(&options);
    let path = log_file(&options);
    let good = fs::read(&path).unwrap();
    // The second page has the end of batch 1 and the start of batch 2.
    damage(&path, |bytes| bytes[4096..8192].fill(0));
    refused(&options, FaultKind::Damaged, &["complete batches follow"]);
    committed(&options, 1, 1);
    let (_, recovered) = open(&options).unwrap();
    assert_eq!(recovered.log_end, Offset(1));
    // The same is damage if it was committed, or if only a part of the page is zero.
    fs::write(&path, &good).unwrap();
    damage(&path, |bytes| bytes[4096..8192].fill(0));
    committed(&options, 5, 1);
    refused(&options, FaultKind::Damaged, &["committed"]);
    fs::remove_file(options.dir.join(COMMIT_FILE)).unwrap();
    fs::write(&path, &good).unwrap();
    damage(&path, |bytes| bytes[4096..4200].fill(0));
    refused(&options, FaultKind::Damaged, &["complete batches follow"]);
}

#[test]
fn unwritten_sector_is_a_torn_tail_wherever_it_ends_in_a_batch() {
    for in_sector in [8, 9, 12, 16, 17, 100] {
        let dir = tempfile::tempdir().unwrap();
        let options = options(dir.path());
        let (mut log, _) = open(&options).unwrap();
        let position = 512 - in_sector;
        let first = batch(0, 1, position - (batch(0, 1, 300).size() - 300));
        assert_eq!(first.size(), position);
        for batch in [first, batch(1, 1, 900), batch(2, 1, 50)] {
            log.append(batch.into_bytes()).unwrap();
        }
        vote(&options);
        committed(&options, 1, 1);
        let path = log_file(&options);
        let good = fs::read(&path).unwrap();
        for lost in [position..512, 512..1024] {
            fs::write(&path, &good).unwrap();
            damage(&path, |bytes| bytes[lost].fill(0));
            assert_eq!(open(&options).unwrap().1.log_end, Offset(1), "{in_sector}");
        }
    }
}

#[test]
fn sector_of_zeros_is_damage_if_java_wrote_the_log() {
    let (_dir, options) = crashed();
    damage(&log_file(&options), |bytes| bytes[1024..1536].fill(0));
    refused(&options, FaultKind::Damaged, &["complete batches follow"]);
    // Java leaves the commit offset of an earlier kraftd as it is.
    committed(&options, 5, 1);
    VoteFile::create(&options.dir, &kraftd_core::raft::QuorumState::default()).unwrap();
    assert!(options.plan(false).unwrap().log.torn_tail.is_some());
    fs::remove_file(options.dir.join(GUARD_FILE)).unwrap();
    refused(&options, FaultKind::Damaged, &["complete batches follow"]);
}

#[test]
fn zeros_in_the_log_that_a_start_has_found_are_damage() {
    let (_dir, options) = crashed();
    committed(&options, 0, 0);
    drop(open(&options).unwrap());
    damage(&log_file(&options), |bytes| bytes[1024..1536].fill(0));
    refused(
        &options,
        FaultKind::Damaged,
        &["offset 30", "at an earlier start"],
    );
}

#[test]
fn deleted_log_is_refused() {
    let (_dir, options) = crashed();
    fs::remove_file(log_file(&options)).unwrap();
    refused(&options, FaultKind::Missing, &["no log segment"]);
    // Also if only the commit mark is left.
    fs::remove_file(options.dir.join(QUORUM_STATE_FILE)).unwrap();
    committed(&options, 5, 1);
    refused(&options, FaultKind::Missing, &["no log segment"]);
}

#[test]
fn emptied_log_is_refused() {
    let (_dir, options) = crashed();
    // The disk thread writes the epochs, or, here, the second start.
    drop(open(&options).unwrap());
    fs::remove_file(log_path(&options.dir, Offset(30)).with_extension("snapshot")).unwrap();
    fs::write(log_file(&options), b"").unwrap();
    refused(
        &options,
        FaultKind::Damaged,
        &["epoch 3 began at offset 20"],
    );
}

#[test]
fn log_with_last_epoch_is_refused_without_vote() {
    let (_dir, options) = crashed();
    fs::remove_file(options.dir.join(QUORUM_STATE_FILE)).unwrap();
    damage(&log_file(&options), |bytes| {
        bytes[20 * BATCH + 12..][..4].copy_from_slice(&Epoch::END.0.to_be_bytes());
    });
    refused(&options, FaultKind::Damaged, &["no election is possible"]);
}

#[test]
fn epoch_without_leader_change_is_refused() {
    let (_dir, options) = crashed();
    let set = |at: usize, epoch: u8| move |bytes: &mut Vec<u8>| bytes[at * BATCH + 15] = epoch;
    // The epochs still ascend: this changes the last batch of epoch 1 and the first one of epoch 2.
    for (at, epoch, words) in [
        (9, 2, ["offset 9", "has epoch 2", "not a leader change"]),
        (
            10,
            1,
            ["offset 10", "leader change in the middle", "epoch 1"],
        ),
    ] {
        damage(&log_file(&options), set(at, epoch));
        refused(&options, FaultKind::Damaged, &words);
        damage(&log_file(&options), set(at, 3 - epoch));
    }
    assert!(open(&options).is_ok());
}

#[test]
fn commit_offset_stays_with_other_cluster_id() {
    let (_dir, mut options) = crashed();
    committed(&options, 5, 1);
    options.cluster_id = "AnotherClustersIdXXXXX".into();
    let (log, recovered) = open(&options).unwrap();
    assert_eq!(recovered.commit, Some(id(5, 1)));
    drop(log);
}

#[test]
fn invalid_commit_mark_is_refused_until_deleted() {
    let (_dir, options) = crashed();
    committed(&options, 30, 3);
    let path = options.dir.join(COMMIT_FILE);
    // A torn write damages one slot.
    damage(&path, |bytes| bytes[20] ^= 1);
    assert_eq!(open(&options).unwrap().1.commit, Some(id(30, 3)));
    for rubbish in [&b""[..], b"rubbish", &[0; 1024]] {
        fs::write(&path, rubbish).unwrap();
        let words = ["kraftd-commit", "kraftd fsck", "delete this file"];
        refused(&options, FaultKind::Damaged, &words);
    }
    fs::remove_file(&path).unwrap();
    assert_eq!(open(&options).unwrap().1.commit, None);
}

#[test]
fn leftovers_are_deleted_and_strays_are_kept() {
    let (_dir, options) = crashed();
    let gone = [
        "00000000000000000020-0000000003-77.checkpoint.part",
        "00000000000000000020-0000000003.checkpoint.deleted",
        "00000000000000000000.log.deleted",
        "quorum-state.tmp",
        "00000000000000000077.index",
        "00000000000000000077.timeindex",
    ];
    let kept = ["stray", "lost+found", "core.deleted", "x.checkpoint.part"];
    for name in gone.iter().chain(&kept) {
        fs::write(options.dir.join(name), b"x").unwrap();
    }
    open(&options).unwrap();
    let names = listing::sorted_names(&options.dir).unwrap();
    for name in gone {
        assert!(!names.contains(&name.to_owned()), "{name}");
    }
    for name in kept {
        assert!(names.contains(&name.to_owned()), "{name}");
    }
}

#[test]
fn invalid_indexes_are_rebuilt() {
    let (_dir, options) = crashed();
    drop(open(&options).unwrap());
    let index = log_file(&options).with_extension("index");
    let good = fs::read(&index).unwrap();
    for bytes in [vec![1, 2, 3], vec![0; 10 << 20], vec![0xff; 16]] {
        fs::write(&index, bytes).unwrap();
        open(&options).unwrap();
        assert_eq!(fs::read(&index).unwrap(), good);
    }
}

#[test]
fn missing_segment_is_refused() {
    let (_dir, options) = segmented();
    assert_eq!(listing::list(&options.dir).unwrap().segment_bases.len(), 3);
    fs::remove_file(log_path(&options.dir, Offset(10))).unwrap();
    refused(
        &options,
        FaultKind::Damaged,
        &["00000000000000000020.log", "segment before it ends"],
    );
}

#[test]
fn damage_before_last_segment_is_refused() {
    for at in [0, 9] {
        let (_dir, options) = segmented();
        let path = log_path(&options.dir, Offset(10));
        damage(&path, |bytes| bytes[at * BATCH + 70] ^= 1);
        refused(&options, FaultKind::Damaged, &["00000000000000000010.log"]);
    }
}

#[test]
fn missing_first_segment_needs_snapshot() {
    let (_dir, options) = segmented();
    fs::remove_file(log_path(&options.dir, Offset(0))).unwrap();
    refused(
        &options,
        FaultKind::Missing,
        &["no checkpoint from offset 10 on"],
    );
    let snapshot = snapshot_at(&options, id(15, 1));
    let (_, recovered) = open(&options).unwrap();
    assert_eq!(
        (recovered.log_start, recovered.log_end),
        (Offset(10), Offset(30))
    );
    assert_eq!(recovered.snapshots, [id(15, 1)]);
    fs::remove_file(&snapshot).unwrap();
    fs::write(&snapshot, b"").unwrap();
    refused(
        &options,
        FaultKind::Damaged,
        &["-0000000001.checkpoint", "footer"],
    );
}

#[test]
fn snapshots_older_than_log_are_deleted() {
    let (_dir, options) = segmented();
    let bootstrap = snapshot_at(&options, OffsetAndEpoch::BOOTSTRAP);
    let old = snapshot_at(&options, id(5, 1));
    snapshot_at(&options, id(10, 1));
    fs::remove_file(log_path(&options.dir, Offset(0))).unwrap();
    let (_, recovered) = open(&options).unwrap();
    assert_eq!(recovered.snapshots, [id(10, 1)]);
    assert!(!old.exists());
    assert!(!bootstrap.exists());
}

#[test]
fn damaged_snapshot_is_ignored_if_log_covers_it() {
    let (_dir, options) = crashed();
    snapshot_at(&options, id(10, 1));
    let newest = snapshot_at(&options, id(20, 2));
    damage(&newest, |bytes| bytes[70] ^= 1);
    let (_, recovered) = open(&options).unwrap();
    assert_eq!(recovered.snapshots, [id(10, 1)]);
    assert!(newest.exists());
    // Nothing covers a snapshot ahead of the log.
    let ahead = snapshot_at(&options, id(40, 3));
    damage(&ahead, |bytes| bytes.truncate(100));
    refused(
        &options,
        FaultKind::Damaged,
        &["00000000000000000040-0000000003.checkpoint"],
    );
}

#[test]
fn log_restarts_at_snapshot_ahead() {
    let (_dir, options) = crashed();
    snapshot_at(&options, id(40, 3));
    let (mut log, recovered) = open(&options).unwrap();
    assert_eq!(
        (recovered.log_start, recovered.log_end),
        (Offset(40), Offset(40))
    );
    assert_eq!(recovered.epochs, [(Epoch(3), Offset(40))]);
    assert_eq!(recovered.snapshots, [id(40, 3)]);
    log.append(batch(40, 3, 10).into_bytes()).unwrap();
    log.sync().unwrap();
    let (_, recovered) = open(&options).unwrap();
    assert_eq!(
        (recovered.log_start, recovered.log_end),
        (Offset(40), Offset(41))
    );
}

#[test]
fn interrupted_restart_is_repeated() {
    let (_dir, options) = segmented();
    snapshot_at(&options, id(40, 1));
    fs::write(log_path(&options.dir, Offset(40)), b"").unwrap();
    for gone in [None, Some(20), Some(10), Some(0)] {
        if let Some(base) = gone {
            fs::remove_file(log_path(&options.dir, Offset(base))).unwrap();
        }
        let copied = tempfile::tempdir().unwrap();
        let again = OpenOptions {
            dir: copied.path().join("partition"),
            ..options.clone()
        };
        copy(&options.dir, &again.dir);
        let (_, recovered) = open(&again).unwrap();
        assert_eq!(
            (recovered.log_start, recovered.log_end),
            (Offset(40), Offset(40))
        );
        assert_eq!(listing::list(&again.dir).unwrap().segment_bases.len(), 1);
    }
}

#[test]
fn snapshot_of_later_epoch_replaces_log() {
    let (_dir, options) = crashed();
    snapshot_at(&options, id(12, 7));
    let (_, recovered) = open(&options).unwrap();
    assert_eq!(
        (recovered.log_start, recovered.log_end),
        (Offset(12), Offset(12))
    );
    // Unless committed records would be lost.
    let (_dir, options) = crashed();
    snapshot_at(&options, id(12, 7));
    committed(&options, 20, 2);
    refused(&options, FaultKind::Damaged, &["committed"]);
}

#[test]
fn batch_without_records_is_refused() {
    let (_dir, options) = crashed();
    // Like Java's writer of empty batches, at offset 30 and epoch 3.
    let header = "000000000000001e 00000031 00000003 02 61226a29 0000 00000002 ffffffffffffffff
        0000018bcfe56800 ffffffffffffffff ffff ffffffff 00000000";
    let before = fs::metadata(log_file(&options)).unwrap().len();
    damage(&log_file(&options), |bytes| {
        bytes.extend_from_slice(&kraftd_test_support::hex(header));
    });
    let fault = open(&options).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Unsupported, "{fault}");
    assert!(fault.to_string().contains("offset 30"), "{fault}");
    assert_eq!(fs::metadata(log_file(&options)).unwrap().len(), before + 61);
}

/// Opening a pipe would block, and a device has no end.
#[test]
fn names_of_log_files_must_be_regular_files() {
    for name in [
        "00000000000000000000.log",
        "00000000000000009999.log",
        "00000000000000000000.index",
        "00000000000000000000.timeindex",
        "00000000000000009999.index",
        "00000000000000000000.snapshot",
        "00000000000000000000-0000000000.checkpoint",
        "00000000000000000261-0000000002.checkpoint",
    ] {
        for (words, create) in NOT_FILES {
            let root = fixture("4.4.0/lived/dynamic-stopped");
            let options = options(root.path());
            let path = options.dir.join(name);
            drop(fs::remove_file(&path));
            create(&path);
            let fault = options.plan(false).expect_err(name);
            assert_eq!(fault.kind, FaultKind::Damaged, "{fault}");
            let expected = format!("{name} {words}");
            assert!(fault.to_string().contains(&expected), "{expected}: {fault}");
        }
    }
}
