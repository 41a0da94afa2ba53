//! Snapshots that cannot be written.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use kraftd_core::disk::Content;
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

use super::*;
use crate::fault::FaultKind;
use crate::snapshot::cancellation::cancellation;
use crate::snapshot::{WriteOutcome, path};

const ID: OffsetAndEpoch = OffsetAndEpoch {
    offset: Offset(1),
    epoch: Epoch(1),
};

fn order(content: impl Content + 'static) -> SnapshotOrder {
    SnapshotOrder {
        id: ID,
        last_timestamp: Timestamp(1),
        timestamp: Timestamp(1),
        control: Vec::new(),
        content: Arc::new(content),
        bytes_expected: 0,
    }
}

#[derive(Debug)]
struct Nothing;

impl Content for Nothing {
    fn records(&self, _sink: &mut dyn FnMut(&kraftd_core::records::VersionedRecord)) {}
}

/// Makes the directory unreadable while a snapshot is written, so that it cannot be synced.
#[derive(Debug)]
struct Closes(PathBuf);

impl Content for Closes {
    fn records(&self, _sink: &mut dyn FnMut(&kraftd_core::records::VersionedRecord)) {
        // Root can open everything. Only this thread drops its capabilities, and it ends soon.
        let mut own = capabilities(None).unwrap();
        own.effective = CapabilitySet::empty();
        set_capabilities(None, own).unwrap();
        std::fs::set_permissions(&self.0, Permissions::from_mode(0o300)).unwrap();
    }
}

/// The file has its name, but it may be lost in a power cut.
#[test]
fn failed_sync_of_snapshot_name_ends_the_disk() {
    let running = fresh();
    let dir = options(running._dir.as_ref().unwrap().path()).dir;
    let content = Closes(dir.clone());
    running.disk.submit(Command::WriteSnapshot(order(content)));
    match running.next() {
        Completion::Failed(sentence) => {
            assert!(
                sentence.starts_with("Failed to fsync directory "),
                "{sentence}"
            );
            assert!(sentence.contains(dir.to_str().unwrap()), "{sentence}");
        }
        other => panic!("{other:?}"),
    }
    std::fs::set_permissions(&dir, Permissions::from_mode(0o700)).unwrap();
    assert!(path(&dir, ID).exists());
}

#[test]
fn snapshot_must_leave_space_for_log() {
    let dir = tempfile::tempdir().unwrap();
    let (_cancel, cancellation) = cancellation();
    let mut order = order(Nothing);
    order.bytes_expected = 1 << 60;
    match snapshot::write(dir.path(), &order, &cancellation).unwrap() {
        WriteOutcome::Failed(fault) => assert_eq!(fault.kind, FaultKind::NoSpace, "{fault}"),
        other => panic!("{other:?}"),
    }
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

/// Here, a directory has the name of the file.
#[test]
fn failed_snapshot_leaves_no_file_and_log_continues() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(dir.path());
    let path = path(&options(dir.path()).dir, ID);
    let part = path.with_extension("checkpoint.part");
    // Before the first byte, and after the last.
    for blocked in [&part, &path] {
        std::fs::create_dir(blocked).unwrap();
        running.disk.submit(Command::WriteSnapshot(order(Nothing)));
        match running.next() {
            Completion::SnapshotNotWritten { id, reason } => {
                assert_eq!(id, ID);
                assert!(reason.contains(part.to_str().unwrap()), "{reason}");
            }
            other => panic!("{other:?}"),
        }
        std::fs::remove_dir(blocked).unwrap();
        assert!(!part.exists());
    }
    running.append(0);
    assert!(matches!(running.next(), Completion::Appended(Token(0))));
    written(&running, 1);
    running.close();
}

/// A follower needs the snapshot, and an operator can free space.
#[test]
fn fetched_snapshot_without_space_is_rejected_at_once() {
    let running = fresh();
    let mut large = parts(&[7; 2], ID, 1).remove(0);
    large.size = 1 << 60; // More than any disk has.
    running.disk.submit(Command::ReceiveSnapshot(large));
    match received(&running).unwrap_err() {
        ReceiveError::NoSpace(sentence) => {
            assert!(sentence.ends_with("free space on that disk."), "{sentence}");
        }
        other => panic!("{other:?}"),
    }
    let root = running._dir.as_ref().unwrap().path();
    assert!(!has_snapshots(&options(root).dir));
    running.append(0);
    assert!(matches!(running.next(), Completion::Appended(Token(0))));
    running.close();
}
