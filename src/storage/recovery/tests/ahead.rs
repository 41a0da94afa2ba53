//! Snapshots that are renamed, copied or ahead of the log.

use kraftd_core::records::control::{KRaftVersion, KRaftVoter, KRaftVoters};

use super::*;
use crate::reader::Source;
use crate::reader::frame::OFFSET_MAX;

/// The directory of a killed Java node: checkpoints 64, 119 and 190 of epoch 1, log end 192.
fn killed(kind: &str) -> (TempDir, OpenOptions) {
    let dir = fixture(&format!("4.4.0/lived/{kind}-killed"));
    let options = OpenOptions {
        node_id: Some(NodeId(1)),
        ..options(dir.path())
    };
    (dir, options)
}

/// The directories of the metadata partition below `at`.
fn metadata_directories(at: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(at).unwrap().map(|entry| entry.unwrap().path());
    let mut found = Vec::new();
    for path in entries.filter(|path| path.is_dir()) {
        match path.ends_with("__cluster_metadata-0") {
            true => found.push(path),
            false => found.extend(metadata_directories(&path)),
        }
    }
    found
}

fn newest(options: &OpenOptions) -> OffsetAndEpoch {
    let found = listing::list(&options.dir).unwrap();
    *found.checkpoints.last().unwrap()
}

fn rename(options: &OpenOptions, from: OffsetAndEpoch, to: OffsetAndEpoch) {
    let path = |id| snapshot::path(&options.dir, id);
    fs::rename(path(from), path(to)).unwrap();
}

#[test]
fn snapshot_renamed_to_other_epoch_is_rejected() {
    for kind in ["dynamic", "static"] {
        let (_dir, options) = killed(kind);
        let id = newest(&options);
        rename(&options, id, super::id(9_999_999_999, 2));
        let words = ["9999999999-0000000002", "has epoch 1", "move it away"];
        refused(&options, FaultKind::Damaged, &words);
        // If the log covers it, an older snapshot is used.
        rename(
            &options,
            super::id(9_999_999_999, 2),
            super::id(id.offset.0, 0),
        );
        let (_, recovered) = open(&options).unwrap();
        assert_eq!(recovered.snapshots.len(), 2, "{kind}");
        assert!(recovered.log_end > id.offset, "{kind}");
    }
}

#[test]
fn snapshot_copied_within_epoch_is_rejected() {
    let (_dir, options) = killed("dynamic");
    let path = |offset| snapshot::path(&options.dir, id(offset, 1));
    let offsets = |recovered: &Recovered| -> Vec<i64> {
        recovered.snapshots.iter().map(|id| id.offset.0).collect()
    };
    fs::copy(path(119), path(191)).unwrap();
    let (_, recovered) = open(&options).unwrap();
    assert_eq!(offsets(&recovered), [64, 119, 190]);
    assert!(path(191).exists());
    // If nothing else covers it, the start is refused.
    let (_dir, options) = segmented();
    fs::remove_file(log_path(&options.dir, Offset(0))).unwrap();
    snapshot_at(&options, id(12, 1));
    rename(&options, id(12, 1), id(15, 1));
    let words = [
        "15-0000000001.checkpoint",
        "timestamp 1011 ms",
        "has 1014 ms",
        "renamed or copied. If there are",
    ];
    refused(&options, FaultKind::Damaged, &words);
}

/// If a metadata transaction starts after the snapshot, Java writes the timestamp of that batch.
#[test]
fn snapshot_with_time_of_next_batch_is_accepted() {
    for (covers, starts) in [(1_011, true), (1_012, true), (1_010, false), (1_013, false)] {
        let (_dir, options) = segmented();
        fs::remove_file(log_path(&options.dir, Offset(0))).unwrap();
        let (covers, written) = (Timestamp(covers), Timestamp(6_000));
        let writer = SnapshotWriter::create(&options.dir, id(12, 1), covers, written, &[]);
        writer.unwrap().finish().unwrap();
        assert_eq!(open(&options).is_ok(), starts, "{covers:?}");
    }
}

#[test]
fn snapshots_of_all_releases_are_accepted() {
    let mut compared = 0;
    for dir in metadata_directories(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fixtures")) {
        let source = Source::open_partition(&dir).unwrap();
        let log = ScannedLog::read(&source, false).unwrap();
        for file in &source.checkpoints {
            if let Some(around) = log.timestamps_at_snapshots.get(&file.offset()) {
                let summary = snapshot::verify(file).unwrap();
                let finding =
                    snapshots::check_not_renamed(file, file.id().unwrap(), &summary, *around);
                assert_eq!(finding, None);
                compared += 1;
            }
        }
    }
    assert!(compared > 250, "{compared}");
}

#[test]
fn snapshot_never_replaces_log_of_only_voter() {
    for kind in ["dynamic", "static"] {
        let (_dir, options) = killed(kind);
        let id = newest(&options);
        let ahead = OffsetAndEpoch {
            offset: Offset(9_999_999_999),
            ..id
        };
        rename(&options, id, ahead);
        let words = ["9999999999-0000000001", "only voter", "move it away"];
        refused(&options, FaultKind::Damaged, &words);
        // Nor that of another node, which has newer records of the epoch.
        let other = OpenOptions {
            node_id: Some(NodeId(7)),
            ..options
        };
        refused(
            &other,
            FaultKind::Damaged,
            &["of that epoch", "move it away"],
        );
    }
}

#[test]
fn snapshot_ahead_needs_known_epoch() {
    let (_dir, options) = crashed();
    snapshot_at(&options, id(40, 1001));
    refused(&options, FaultKind::Damaged, &["no epoch above 1000"]);
}

#[test]
fn snapshot_ahead_with_older_epoch_is_refused() {
    let (_dir, options) = crashed();
    for offset in [31, 400, 9_999_999_999] {
        let path = snapshot_at(&options, id(offset, 2));
        refused(
            &options,
            FaultKind::Damaged,
            &["already has epoch 3", "move it away"],
        );
        fs::remove_file(path).unwrap();
    }
}

#[test]
fn snapshot_with_impossible_offset_is_refused() {
    for offset in [i64::MAX, i64::MAX - 1, OFFSET_MAX.0 + 1] {
        for log in [true, false] {
            let (_dir, options) = crashed();
            snapshot_at(&options, id(offset, 3));
            if !log {
                fs::remove_file(log_file(&options)).unwrap();
                fs::write(log_path(&options.dir, Offset(offset)), b"").unwrap();
            }
            refused(&options, FaultKind::Damaged, &["no log reaches"]);
        }
    }
}

#[test]
fn torn_tail_below_snapshot_is_damage() {
    let (_dir, options) = killed("dynamic");
    let good = fs::read(log_file(&options)).unwrap();
    for at in [0, 61, good.len() / 2] {
        damage(&log_file(&options), |bytes| bytes[at..].fill(0));
        let words = ["00000000000000000000.log", "190 was committed", "restore"];
        refused(&options, FaultKind::Damaged, &words);
        fs::write(log_file(&options), &good).unwrap();
    }
    // After the snapshot it is a torn tail.
    damage(&log_file(&options), |bytes| bytes.truncate(good.len() - 1));
    let (_, recovered) = open(&options).unwrap();
    assert!(recovered.torn_bytes > 0 && recovered.log_end >= Offset(190));
}

#[test]
fn emptied_log_does_not_restart() {
    let (_dir, options) = crashed();
    drop(open(&options).unwrap());
    fs::write(log_file(&options), b"").unwrap();
    snapshot_at(&options, id(40, 3));
    refused(
        &options,
        FaultKind::Damaged,
        &["epoch 3 began at offset 20"],
    );
}

#[test]
fn snapshot_with_epoch_of_log_is_selected() {
    for stranger in [1, 3] {
        let (_dir, options) = crashed();
        snapshot_at(&options, id(15, 2));
        let path = snapshot_at(&options, id(15, stranger));
        let (_, recovered) = open(&options).unwrap();
        assert_eq!(recovered.snapshots, [id(15, 2)]);
        assert!(path.exists());
    }
}

#[test]
fn voter_restarts_at_fetched_snapshot() {
    let (_dir, options) = crashed();
    let options = OpenOptions {
        node_id: Some(NodeId(1)),
        ..options
    };
    let voter = |voter_id| KRaftVoter {
        voter_id,
        ..KRaftVoter::default()
    };
    let voters = KRaftVoters {
        voters: vec![voter(1), voter(2)],
        ..KRaftVoters::default()
    };
    let control = [KRaftVersion::default().into(), voters.into()];
    let at = id(40, 5);
    let writer =
        SnapshotWriter::create(&options.dir, at, Timestamp(9000), Timestamp(1), &control).unwrap();
    writer.finish().unwrap();
    assert_eq!(open(&options).unwrap().1.log_start, Offset(40));
}
