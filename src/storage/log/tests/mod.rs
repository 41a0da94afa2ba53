//! The log with real files.

use super::*;
use crate::recovery::OpenOptions;
use crate::tests::{batch, batch_at, first_of_epoch, open, options};

/// Segments of about ten batches.
fn small(dir: &Path) -> OpenOptions {
    OpenOptions {
        segment_bytes: 2000,
        segment_ms: 1000,
        ..options(dir)
    }
}

fn filled(dir: &Path, count: i64) -> Log {
    let (mut log, _) = open(&small(dir)).unwrap();
    for offset in 0..count {
        let epoch = 1 + (offset / 10) as i32;
        let next = match offset % 10 {
            0 => first_of_epoch(offset, epoch, 100),
            _ => batch(offset, epoch, 100),
        };
        log.append(next.into_bytes()).unwrap();
    }
    log.sync().unwrap();
    log
}

fn read_all(log: &Log) -> Vec<i64> {
    let (mut next, mut found) = (Offset::ZERO, Vec::new());
    loop {
        let mut bytes = log.reader().read(next, Offset(i64::MAX), 700).unwrap();
        if bytes.is_empty() {
            return found;
        }
        while let Some(batch) = Batch::take_from(&mut bytes).unwrap() {
            found.push(batch.base_offset().0);
            next = batch.end_offset();
        }
    }
}

/// The bytes of all segments.
fn log_bytes(dir: &Path) -> u64 {
    let sizes = segments(dir).into_iter().map(|name| {
        let path = dir.join("__cluster_metadata-0").join(name);
        std::fs::metadata(path).unwrap().len()
    });
    sizes.sum()
}

fn segments(dir: &Path) -> Vec<String> {
    let mut found = sorted_names(&dir.join("__cluster_metadata-0")).unwrap();
    found.retain(|name| name.ends_with(".log"));
    found
}

#[test]
fn full_segment_is_followed_by_another() {
    let dir = tempfile::tempdir().unwrap();
    let log = filled(dir.path(), 35);
    assert_eq!(segments(dir.path()).len(), 4, "{:?}", segments(dir.path()));
    assert_eq!(read_all(&log), (0..35).collect::<Vec<_>>());
    let closed = dir
        .path()
        .join("__cluster_metadata-0/00000000000000000011.snapshot");
    assert_eq!(std::fs::read(closed).unwrap(), EMPTY_PRODUCER_SNAPSHOT);
}

#[test]
fn removed_replaced_or_foreign_log_rejects_appends() {
    type Change = fn(&Path);
    let changes: [(&str, Change); 3] = [
        ("was removed", |path| std::fs::remove_file(path).unwrap()),
        ("was replaced", |path| {
            let copy = std::fs::read(path).unwrap();
            std::fs::remove_file(path).unwrap();
            std::fs::write(path, copy).unwrap();
        }),
        ("another process", |path| {
            let more = [std::fs::read(path).unwrap(), vec![1]].concat();
            std::fs::write(path, more).unwrap();
        }),
    ];
    for (words, change) in changes {
        let dir = tempfile::tempdir().unwrap();
        let mut log = filled(dir.path(), 3);
        change(&log.active_segment.path);
        let refusal = log.append(batch(3, 1, 100).into_bytes()).unwrap_err();
        assert!(refusal.to_string().contains(words), "{refusal}");
    }
}

#[test]
fn old_segment_is_followed_by_another() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(&small(dir.path())).unwrap();
    for (offset, timestamp) in [(0, 5000), (1, 6000), (2, 6001), (3, 6500)] {
        log.append(batch_at(offset, 1, 10, timestamp).into_bytes())
            .unwrap();
    }
    assert_eq!(
        segments(dir.path()),
        ["00000000000000000000.log", "00000000000000000002.log"]
    );
}

#[test]
fn one_append_can_fill_several_segments() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(&small(dir.path())).unwrap();
    let mut bytes = Vec::new();
    for offset in 0..50 {
        bytes.extend_from_slice(batch(offset, 1, 100).bytes());
    }
    log.append(Bytes::from(bytes)).unwrap();
    assert_eq!(read_all(&log), (0..50).collect::<Vec<_>>());
    assert_eq!(segments(dir.path()).len(), 5);
}

#[test]
fn read_starts_with_batch_of_offset() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(&options(dir.path())).unwrap();
    let mut offsets = Vec::new();
    for n in 0..200 {
        let mut builder = kraftd_core::records::batch::BatchBuilder::data(
            Offset(n * 3),
            Epoch(1),
            kraftd_core::types::Timestamp(1),
        );
        for _ in 0..3 {
            builder.push(None, Some(&[1; 100]));
        }
        log.append(builder.build().into_bytes()).unwrap();
        offsets.extend([n * 3; 3]);
    }
    for (offset, base) in offsets.iter().enumerate() {
        let from = Offset(offset as i64);
        let mut bytes = log.reader().read(from, Offset(500), 1).unwrap();
        if *base >= 500 {
            assert!(bytes.is_empty());
            continue;
        }
        let batch = Batch::take_from(&mut bytes).unwrap().unwrap();
        assert_eq!(batch.base_offset(), Offset(*base));
        assert!(
            bytes.is_empty(),
            "one batch, although it is larger than the limit"
        );
    }
    let reader = log.reader();
    assert!(
        reader
            .read(Offset(600), Offset(i64::MAX), 100)
            .unwrap()
            .is_empty()
    );
    assert!(
        reader
            .read(Offset(-1), Offset(i64::MAX), 100)
            .unwrap()
            .is_empty()
    );
    let all = reader
        .read(Offset(0), Offset(i64::MAX), usize::MAX)
        .unwrap();
    assert_eq!(all.len() as u64, log.active_segment.bytes());
}

#[test]
fn truncation_keeps_earlier_records() {
    for end in (0..35).step_by(2) {
        let dir = tempfile::tempdir().unwrap();
        let mut log = filled(dir.path(), 35);
        let (before, cut) = (log_bytes(dir.path()), log.truncate(Offset(end)).unwrap());
        assert_eq!(read_all(&log), (0..end).collect::<Vec<_>>());
        assert_eq!(before - log_bytes(dir.path()), cut);
        assert_eq!(log.epochs().len() as i64, (end + 9) / 10);
        log.append(first_of_epoch(end, 9, 100).into_bytes())
            .unwrap();
        log.sync().unwrap();
        assert_eq!(read_all(&log), (0..=end).collect::<Vec<_>>());
        crate::tests::vote(&small(dir.path()));
        let (again, recovered) = open(&small(dir.path())).unwrap();
        assert_eq!(recovered.log_end, Offset(end + 1));
        assert_eq!(recovered.epochs, log.epochs());
        assert_eq!(read_all(&again), (0..=end).collect::<Vec<_>>());
    }
}

#[test]
fn append_in_wrong_place_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path(), 15);
    for bad in [batch(14, 2, 10), batch(16, 2, 10), batch(15, 1, 10)] {
        assert!(log.append(bad.into_bytes()).is_err());
    }
    assert!(
        log.append(batch(15, 2, 10).into_bytes().slice(..70))
            .is_err()
    );
    assert!(log.append(Bytes::from_static(&[0; 70])).is_err());
    assert_eq!(read_all(&log), (0..15).collect::<Vec<_>>());
}

#[test]
fn truncation_inside_batch_fails() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = open(&options(dir.path())).unwrap();
    let mut builder = kraftd_core::records::batch::BatchBuilder::data(
        Offset(0),
        Epoch(1),
        kraftd_core::types::Timestamp(1),
    );
    builder.push(None, Some(b"a"));
    builder.push(None, Some(b"b"));
    log.append(builder.build().into_bytes()).unwrap();
    assert!(log.truncate(Offset(1)).is_err());
}

#[test]
fn read_fails_after_bytes_changed_on_disk() {
    let dir = tempfile::tempdir().unwrap();
    let log = filled(dir.path(), 5);
    let path = log_path(&dir.path().join("__cluster_metadata-0"), Offset(0));
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let fault = log.reader().read(Offset(0), Offset(5), 1000).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Damaged);
}
