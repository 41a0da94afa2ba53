//! Recovery of damaged directories.

mod ahead;
mod directories;
mod log;
mod peers;
mod repair;

use std::fs;
use std::path::{Path, PathBuf};

use kraftd_core::disk::Recovered;
use kraftd_core::types::{Epoch, Timestamp};
use tempfile::TempDir;

use super::*;
use crate::formats::quorum_state::QUORUM_STATE_FILE;
use crate::listing;
use crate::snapshot::{self, SnapshotWriter};
use crate::tests::{
    NOT_FILES, batch, contents, copy, first_of_epoch, fixture, open, options, vote,
};

/// A directory after a crash: 30 batches of one record in epochs 1 to 3.
fn crashed() -> (TempDir, OpenOptions) {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let (mut log, _) = open(&options).unwrap();
    for offset in 0..30 {
        let epoch = 1 + (offset / 10) as i32;
        let next = match offset % 10 {
            0 => first_of_epoch(offset, epoch, 50),
            _ => batch(offset, epoch, 50),
        };
        log.append(next.into_bytes()).unwrap();
    }
    log.sync().unwrap();
    vote(&options);
    (dir, options)
}

fn log_file(options: &OpenOptions) -> PathBuf {
    log_path(&options.dir, Offset(0))
}

/// Changes a file's bytes.
fn damage(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::remove_file(path).unwrap();
    fs::write(path, bytes).unwrap();
}

fn committed(options: &OpenOptions, offset: i64, epoch: i32) {
    let mark = CommitMark {
        sequence: 1,
        cluster_id: options.cluster_id.clone(),
        commit: id(offset, epoch),
    };
    commit_file::CommitFile::open(&options.dir.join(COMMIT_FILE), mark).unwrap();
}

fn id(offset: i64, epoch: i32) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: Offset(offset),
        epoch: Epoch(epoch),
    }
}

/// Writes a snapshot with the timestamp that a log of [`batch`] has there.
fn snapshot_at(options: &OpenOptions, id: OffsetAndEpoch) -> PathBuf {
    let covers = Timestamp(id.offset.0.saturating_add(999));
    let writer = SnapshotWriter::create(&options.dir, id, covers, Timestamp(6_000), &[]).unwrap();
    writer.finish().unwrap();
    snapshot::path(&options.dir, id)
}

/// The start must be refused with these words in one line, and must not write anything.
fn refused(options: &OpenOptions, kind: FaultKind, words: &[&str]) {
    let before = contents(&options.dir);
    let fault = open(options).expect_err("must be refused");
    assert_eq!(fault.kind, kind, "{fault}");
    for word in words {
        assert!(
            fault.to_string().contains(word),
            "{word:?} is not in: {fault}"
        );
    }
    assert!(!fault.to_string().contains('\n'), "{fault}");
    let names_option = fault.to_string().contains("start with --accept-lost-log");
    assert_eq!(fault.offers_accept_lost_log, names_option, "{fault}");
    assert_eq!(contents(&options.dir), before, "something was written");
}

/// The size of each batch.
const BATCH: usize = 61 + 57;

/// Segments of about ten batches.
fn segmented() -> (TempDir, OpenOptions) {
    let (dir, mut options) = crashed();
    fs::remove_dir_all(&options.dir).unwrap();
    options.segment_bytes = 10 * BATCH as u64;
    let (mut log, _) = open(&options).unwrap();
    for offset in 0..30 {
        log.append(batch(offset, 1, 50).into_bytes()).unwrap();
    }
    log.sync().unwrap();
    vote(&options);
    (dir, options)
}
