//! Helpers for the tests of this module.

mod directory;
mod replaced;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kraftd_core::disk::Recovered;
use kraftd_core::raft::QuorumState;
use kraftd_core::records::batch::{Batch, BatchBuilder};
use kraftd_core::records::control::LeaderChange;
use kraftd_core::types::{Epoch, Offset, Timestamp};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use tempfile::TempDir;

use super::fault::Result;
use super::formats::quorum_state;
use super::fs::File;
use super::log::{Log, SegmentLimits};
use super::recovery::OpenOptions;

/// Creates something at a path that is not a regular file.
type Create = fn(&Path);

/// Everything but regular files, with the words of the error.
pub(super) const NOT_FILES: [(&str, Create); 4] = [
    ("is a pipe", |path| {
        mknodat(CWD, path, FileType::Fifo, Mode::RWXU, 0).unwrap();
    }),
    ("is a device", |path| {
        std::os::unix::fs::symlink("/dev/zero", path).unwrap();
    }),
    ("is a directory", |path| std::fs::create_dir(path).unwrap()),
    ("is a broken link; restore /nowhere", |path| {
        std::os::unix::fs::symlink("/nowhere", path).unwrap();
    }),
];

/// A batch of one record with a value of `size` bytes.
pub(super) fn batch(offset: i64, epoch: i32, size: usize) -> Batch {
    batch_at(offset, epoch, size, 1_000 + offset)
}

/// The same with a timestamp.
pub(super) fn batch_at(offset: i64, epoch: i32, size: usize, timestamp: i64) -> Batch {
    let mut builder = BatchBuilder::data(Offset(offset), Epoch(epoch), Timestamp(timestamp));
    // Different bytes without zeros.
    let value: Vec<u8> = (0..size).map(|at| (at % 251) as u8 + 1).collect();
    builder.push(None, Some(&value));
    builder.build()
}

/// The first batch of an epoch, a leader change. From `size` 16 on, it is as large as that of
/// [`batch`].
pub(super) fn first_of_epoch(offset: i64, epoch: i32, size: usize) -> Batch {
    let mut change = LeaderChange {
        leader_id: 1,
        ..LeaderChange::default()
    };
    // The key and the fields take 13 bytes of `size`; an unknown tag takes the rest.
    if let Some(rest) = size.checked_sub(15).filter(|rest| *rest > 0) {
        let padding = vec![7; rest - usize::from(rest > 127)];
        change.unknown_tags.push(9, padding.into()).unwrap();
    }
    let mut builder =
        BatchBuilder::control(Offset(offset), Epoch(epoch), Timestamp(1_000 + offset));
    builder.push_control(&change.into()).unwrap();
    builder.build()
}

/// A file with these bytes, in a new directory.
pub(super) fn write_file(bytes: &[u8]) -> (TempDir, File) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    std::fs::write(&path, bytes).unwrap();
    let file = File::open(&path).unwrap();
    (dir, file)
}

/// Options for the partition's directory in `dir`.
pub(super) fn options(dir: &Path) -> OpenOptions {
    OpenOptions {
        dir: dir.join("__cluster_metadata-0"),
        node_id: None,
        cluster_id: "MkU3OEVBNTcwNTJENDM2Qk".into(),
        segment_bytes: 1 << 30,
        segment_ms: 1 << 40,
        snapshot_delete_delay_ms: 60_000,
        repair: Default::default(),
    }
}

/// Recovers the directory and opens its log.
pub(super) fn open(options: &OpenOptions) -> Result<(Log, Recovered)> {
    let limits = SegmentLimits {
        segment_bytes: options.segment_bytes,
        segment_ms: options.segment_ms,
    };
    options.plan(false)?.apply(limits)
}

/// Writes the quorum-state of a node that took part in a quorum.
pub(super) fn vote(options: &OpenOptions) {
    let state = QuorumState {
        epoch: Epoch(1000),
        kraft_version: 1,
        ..QuorumState::default()
    };
    quorum_state::write(&options.dir.join("quorum-state"), &state).unwrap();
}

/// The content of a directory, to check that nothing was written.
pub(super) fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
            found.insert(path, Vec::new());
        } else {
            let bytes = std::fs::read(&path).unwrap();
            found.insert(path, bytes);
        }
    }
    found
}

/// Copies a directory that Java wrote.
pub(super) fn fixture(name: &str) -> TempDir {
    let from = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../fixtures")
        .join(name);
    let to = tempfile::tempdir().unwrap();
    copy(&from, to.path());
    to
}

pub(super) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), &target).unwrap();
        }
    }
}
