//! The parts of files that observers download.

use std::os::unix::fs::FileExt as _;

use kraftd_core::node::Download;
use kraftd_core::raft::{FetchResponse, FetchSnapshotResponse, LeaderHint, RaftError, Response};
use kraftd_core::types::ErrorCode;

use super::*;
use crate::log::segment::log_path;

const BATCHES: i64 = 300;

fn with_log() -> Running {
    let running = fresh();
    for offset in 0..BATCHES {
        running.append(offset);
    }
    for _ in 0..BATCHES {
        assert!(matches!(running.next(), Completion::Appended(_)));
    }
    running
}

fn content(mut part: FilePart) -> Vec<u8> {
    let mut bytes = vec![0; part.remaining_bytes()];
    part.take_into(&mut bytes).unwrap();
    bytes
}

impl Running {
    fn download_log(&self, from: i64, until: i64, max_bytes: usize) -> Option<Vec<u8>> {
        let response = FetchResponse {
            error: RaftError::None,
            hint: LeaderHint::default(),
            high_watermark: until,
            log_start: Offset(0),
            diverging: None,
            snapshot: None,
            records: bytes::Bytes::new(),
            leader: Default::default(),
        };
        let (_, part) = self.disk.downloads().open(Download::Log {
            response,
            from: Offset(from),
            until: Offset(until),
            max_bytes,
        });
        part.map(content)
    }

    fn download_snapshot(&self, offset: i64, position: i64) -> (RaftError, Option<FilePart>) {
        let response = FetchSnapshotResponse {
            error: RaftError::None,
            hint: LeaderHint::default(),
            id: OffsetAndEpoch {
                offset: Offset(offset),
                epoch: Epoch(1),
            },
            slice: None,
        };
        let download = Download::Snapshot {
            response,
            position,
            max_bytes: 100,
        };
        match self.disk.downloads().open(download) {
            (Response::FetchSnapshot(response), part) => (response.error, part),
            other => panic!("{other:?}"),
        }
    }

    fn partition(&self) -> std::path::PathBuf {
        options(self._dir.as_ref().unwrap().path()).dir
    }
}

#[test]
fn parts_of_any_size_add_up_to_the_committed_batches() {
    let running = with_log();
    let batch_bytes = batch(0, 1, 50).size();

    // The second pass finds the batches checked, and takes their ends from the index alone.
    for _ in 0..2 {
        for (max_bytes, until) in [(1, 20), (5_000, 250), (10_000, BATCHES), (1 << 20, 299)] {
            let mut from = 3;
            while from < until {
                let part = running.download_log(from, until, max_bytes).unwrap();
                assert!(!part.is_empty() && part.len() <= max_bytes.max(batch_bytes));

                let end = from + (part.len() / batch_bytes) as i64;
                let batches = (from..end).flat_map(|offset| batch(offset, 1, 50).into_bytes());
                assert_eq!(part, Vec::from_iter(batches));
                from = end;
            }
            assert_eq!(from, until);
        }
    }
    assert_eq!(running.download_log(7, 7, 1_000), None);
}

#[test]
fn damaged_batch_is_not_sent_and_ends_the_disk() {
    let running = with_log();
    let path = log_path(&running.partition(), Offset(0));
    let file = std::fs::File::options().write(true).open(path).unwrap();
    let in_second_batch = 2 * batch(0, 1, 50).size() - 5;
    file.write_all_at(b"?!", in_second_batch as u64).unwrap();

    assert_eq!(running.download_log(0, BATCHES, 1 << 20), None);
    assert!(matches!(running.next(), Completion::Failed(reason) if reason.contains("is damaged")));
}

#[test]
fn crowd_shares_one_open_snapshot_even_after_its_deletion() {
    let running = with_log();
    written(&running, 5);
    let path = running
        .partition()
        .join("00000000000000000005-0000000001.checkpoint");
    let expected = std::fs::read(&path).unwrap();
    let size = expected.len() as i64;

    let parts = Vec::from_iter((0..size).map(|at| running.download_snapshot(5, at).1.unwrap()));
    assert!(
        parts
            .iter()
            .all(|it| std::ptr::eq(it.file(), parts[0].file()))
    );
    for position in [-1, size] {
        let (error, _) = running.download_snapshot(5, position);
        assert_eq!(error.code(), ErrorCode::PositionOutOfRange);
    }

    std::fs::remove_file(path).unwrap();
    for (at, part) in parts.into_iter().enumerate() {
        assert_eq!(content(part), expected[at..expected.len().min(at + 100)]);
    }
    let (error, _) = running.download_snapshot(5, 0);
    assert_eq!(error.code(), ErrorCode::SnapshotNotFound);
}
