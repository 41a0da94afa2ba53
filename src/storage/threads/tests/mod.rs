//! The disk threads with real files.

mod commands;
mod downloads;
mod unwritten;

use std::sync::{Mutex, mpsc};

use kraftd_core::disk::{ReceiveError, SnapshotChunk, SnapshotOrder, SnapshotPart, StoredSnapshot};
use kraftd_core::raft::QuorumState;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp, Token};

use super::*;
use crate::formats::epoch_checkpoint::EPOCH_CHECKPOINT_FILE;
use crate::snapshot;
use crate::tests::{batch, options};

struct Running {
    disk: Disk,
    completions: Receiver<Completion>,
    recovered: Recovered,
    _dir: Option<tempfile::TempDir>,
}

fn start(dir: &std::path::Path) -> Running {
    start_with(dir, |_| ())
}

fn start_with(dir: &std::path::Path, change: impl FnOnce(&mut OpenOptions)) -> Running {
    let mut options = options(dir);
    change(&mut options);
    let (sender, completions) = mpsc::channel();
    let lock = DirLock::acquire(dir).unwrap();
    let on_completion = move |completion| drop(sender.send(completion));
    let (disk, recovered) = Disk::open(&options, vec![lock], on_completion).unwrap();
    Running {
        disk,
        completions,
        recovered,
        _dir: None,
    }
}

fn fresh() -> Running {
    let dir = tempfile::tempdir().unwrap();
    let mut running = start(dir.path());
    running._dir = Some(dir);
    running
}

impl Running {
    fn append(&self, offset: i64) {
        self.disk.submit(Command::Append {
            token: Token(offset as u64),
            first: Offset(offset),
            end: Offset(offset + 1),
            epoch: Epoch(1),
            batches: batch(offset, 1, 50).into_bytes(),
        });
    }

    fn save_commit(&self, offset: i64) {
        let commit = OffsetAndEpoch {
            offset: Offset(offset),
            epoch: Epoch(1),
        };
        self.disk.submit(Command::SaveCommit { commit });
    }

    fn save_state(&self) {
        self.disk.submit(Command::SaveQuorumState {
            token: Token(1000),
            state: QuorumState {
                epoch: Epoch(1),
                ..QuorumState::default()
            },
        });
    }

    fn next(&self) -> Completion {
        self.completions.recv().unwrap()
    }

    fn close(self) -> Option<tempfile::TempDir> {
        self.disk.submit(Command::Close);
        while !matches!(self.next(), Completion::Closed) {}
        self.disk.join();
        self._dir
    }
}

/// A state whose records wait for a message, or that panics.
#[derive(Debug)]
enum State {
    Waits(Mutex<Receiver<()>>, mpsc::Sender<()>),
    Panics,
}

impl kraftd_core::disk::Content for State {
    fn records(&self, sink: &mut dyn FnMut(&kraftd_core::records::VersionedRecord)) {
        let Self::Waits(end, began) = self else {
            panic!("a bug of the state machine");
        };
        began.send(()).unwrap();
        end.lock().unwrap().recv().unwrap();
        let record = kraftd_core::records::NoOpRecord::default().into();
        sink(&kraftd_core::records::VersionedRecord { version: 0, record });
    }
}

fn order(content: State) -> Command {
    Command::WriteSnapshot(SnapshotOrder {
        id: OffsetAndEpoch {
            offset: Offset(1),
            epoch: Epoch(1),
        },
        last_timestamp: Timestamp(1),
        timestamp: Timestamp(1),
        control: Vec::new(),
        content: Arc::new(content),
        bytes_expected: 0,
    })
}

fn written(running: &Running, offset: i64) {
    #[derive(Debug)]
    struct Nothing;
    impl kraftd_core::disk::Content for Nothing {
        fn records(&self, _sink: &mut dyn FnMut(&kraftd_core::records::VersionedRecord)) {}
    }
    let id = OffsetAndEpoch {
        offset: Offset(offset),
        epoch: Epoch(1),
    };
    running.disk.submit(Command::WriteSnapshot(SnapshotOrder {
        id,
        last_timestamp: Timestamp(5),
        timestamp: Timestamp(6),
        control: Vec::new(),
        content: Arc::new(Nothing),
        bytes_expected: 0,
    }));
    match running.next() {
        Completion::SnapshotWritten { stored, .. } => {
            assert_eq!((stored.id, stored.last_timestamp), (id, Some(Timestamp(5))));
            assert!(stored.bytes > 100);
        }
        other => panic!("{other:?}"),
    }
}

fn parts(bytes: &[u8], id: OffsetAndEpoch, each: usize) -> Vec<SnapshotPart> {
    let size = bytes.len() as u64;
    let chunks = bytes.chunks(each).enumerate();
    let part = |(at, chunk): (usize, &[u8])| SnapshotPart {
        id,
        position: (at * each) as u64,
        bytes: bytes::Bytes::copy_from_slice(chunk),
        size,
    };
    chunks.map(part).collect()
}

/// The bytes received after a part that is not the last.
fn kept(running: &Running) -> u64 {
    match running.next() {
        Completion::SnapshotPartWritten { end, .. } => end,
        other => panic!("{other:?}"),
    }
}

fn received(running: &Running) -> std::result::Result<StoredSnapshot, ReceiveError> {
    loop {
        match running.next() {
            Completion::SnapshotPartWritten { .. } => {}
            Completion::SnapshotReceived { outcome, .. } => return outcome,
            other => panic!("{other:?}"),
        }
    }
}

/// Whether there are complete or unfinished snapshots.
fn has_snapshots(partition: &std::path::Path) -> bool {
    let names = std::fs::read_dir(partition).unwrap();
    let mut names = names.map(|it| it.unwrap().file_name().into_string().unwrap());
    names.any(|it| it.contains("checkpoint") && it != EPOCH_CHECKPOINT_FILE)
}
