//! Writing, reading and damaging snapshots.

use std::os::unix::fs::PermissionsExt as _;

use kraftd_core::records::{FeatureLevelRecord, Record};
use kraftd_core::types::Epoch;

use super::*;

const ID: OffsetAndEpoch = OffsetAndEpoch {
    offset: Offset(773),
    epoch: Epoch(5),
};

fn feature(level: i16) -> VersionedRecord {
    let record = FeatureLevelRecord {
        name: "metadata.version".into(),
        feature_level: level,
        ..FeatureLevelRecord::default()
    };
    Record::from(record).at(0)
}

fn control() -> Vec<wire::ControlRecord> {
    let version = wire::KRaftVersion {
        version: 0,
        k_raft_version: 1,
        ..wire::KRaftVersion::default()
    };
    vec![version.into()]
}

fn write(dir: &Path) -> PathBuf {
    let mut writer =
        SnapshotWriter::create(dir, ID, Timestamp(7), Timestamp(9), &control()).unwrap();
    for level in 1..=5 {
        writer.push(&feature(level)).unwrap();
        if level % 2 == 0 {
            writer.end_batch().unwrap();
        }
    }
    let bytes = writer.finish().unwrap();
    let path = path(dir, ID);
    assert_eq!(std::fs::metadata(&path).unwrap().len(), bytes);
    path
}

#[test]
fn written_snapshot_is_complete_and_read_only() {
    let dir = tempfile::tempdir().unwrap();
    let path = write(dir.path());
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    // The umask decides whether the group can read it.
    assert_eq!(mode & 0o737, 0o400);
    let file = SnapshotFile::open(&path).unwrap();
    let summary = file.verify().unwrap();
    assert_eq!(summary.control_records, [ControlRecord::KraftVersion(1)]);
    assert_eq!(summary.last_timestamp, Timestamp(7));
    let batches: Vec<Batch> = file.batches().map(Result::unwrap).collect();
    assert!(batches.iter().all(|batch| batch.epoch() == Epoch(5)));
    let values: Vec<VersionedRecord> = batches
        .iter()
        .filter(|batch| !batch.is_control())
        .flat_map(Batch::records)
        .map(|record| VersionedRecord::decode(&record.unwrap().value.unwrap()).unwrap())
        .collect();
    assert_eq!(values, (1..=5).map(feature).collect::<Vec<_>>());
}

#[test]
fn dropped_writer_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let writer = SnapshotWriter::create(dir.path(), ID, Timestamp(7), Timestamp(9), &[]).unwrap();
    drop(writer);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn snapshot_with_any_cut_or_flipped_bit_is_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let good = std::fs::read(write(dir.path())).unwrap();
    let path = dir.path().join("damaged");
    let verify = |bytes: &[u8]| {
        std::fs::write(&path, bytes).unwrap();
        SnapshotFile::open(&path).unwrap().verify()
    };
    for at in 0..good.len() {
        assert!(verify(&good[..at]).is_err(), "cut at {at}");
        let mut bytes = good.clone();
        bytes[at] ^= 0x10;
        assert!(verify(&bytes).is_err(), "flipped at {at}");
    }
    assert!(verify(&[&good[..], &good].concat()).is_err());
    assert!(verify(&good).is_ok());
}

#[test]
fn read_returns_range_or_out_of_range() {
    let dir = tempfile::tempdir().unwrap();
    let path = write(dir.path());
    let good = std::fs::read(&path).unwrap();
    let file = SnapshotFile::open(&path).unwrap();
    let end = good.len() as i64;
    for (position, max, expected) in [
        (0, 10, &good[..10]),
        (3, usize::MAX, &good[3..]),
        (end - 1, 5, &good[good.len() - 1..]),
    ] {
        let SnapshotChunk::Bytes { size, bytes } = file.read(position, max).unwrap() else {
            panic!("no bytes at {position}");
        };
        assert_eq!((size, &bytes[..]), (good.len() as u64, expected));
    }
    for position in [i64::MIN, -1, end, i64::MAX] {
        let chunk = file.read(position, 10).unwrap();
        assert!(matches!(chunk, SnapshotChunk::OutOfRange));
    }
}
