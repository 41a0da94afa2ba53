//! Reads the published log of a running node, which may delete that log or replace it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use kraftd_core::node::PublishedState;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, OffsetAndEpoch};
use kraftd_storage::reader::Cursor;
use kraftd_storage::{StorageFault, listing};
use tokio::sync::watch;

/// The initial and the maximum backoff while committed records are not yet on this node's disk.
const BACKOFF_MIN: Duration = Duration::from_millis(1);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The result of [`LogFollower::read`].
#[derive(Debug)]
pub enum Read {
    /// The next batches: at least one, and about 1 MiB at most.
    Batches(Vec<Batch>),
    /// The next records are deleted or replaced. To go on, [skip](LogFollower::skip_to) them.
    Missing { until: Offset },
    /// The next batch is not published, or not on the disk yet.
    Nothing,
}

/// A position in the log.
#[derive(Debug)]
pub struct LogFollower {
    dir: PathBuf,
    cursor: Cursor,
    next: Offset,
    /// [`PublishedState::replaced_log_end`] of the log that `cursor` reads.
    replaced_end: Offset,
}

impl LogFollower {
    /// Begins at `next` of `log`, which is in the partition's directory `dir`.
    pub fn new(dir: &Path, next: Offset, log: &PublishedState) -> Self {
        Self {
            dir: dir.to_path_buf(),
            cursor: Cursor::new(dir),
            next,
            replaced_end: log.replaced_log_end,
        }
    }

    /// The offset of the next record.
    pub const fn next(&self) -> Offset {
        self.next
    }

    /// Moves the position forward to `offset`, but never back.
    pub fn skip_to(&mut self, offset: Offset) {
        self.next = self.next.max(offset);
    }

    /// The start offset of `log`, if the node has deleted or replaced the records at this position.
    /// A segment that is already open may still be readable.
    pub fn passed_by(&self, log: &PublishedState) -> Option<Offset> {
        Some(log.log_start.max(log.replaced_log_end)).filter(|start| self.next < *start)
    }

    /// The next batches below the end of `log`.
    pub fn read(&mut self, log: &PublishedState) -> Result<Read, StorageFault> {
        if self.replaced_end != log.replaced_log_end {
            (self.cursor, self.replaced_end) = (Cursor::new(&self.dir), log.replaced_log_end);
        }
        if self.next < log.replaced_log_end {
            let until = log.replaced_log_end;
            return Ok(Read::Missing { until });
        }

        Ok(match (self.read_below(log.end)?, self.passed_by(log)) {
            (Read::Nothing, Some(until)) => Read::Missing { until },
            (read, _) => read,
        })
    }

    /// The next batches that the caller knows to be `committed`, published or not. It keeps reading
    /// an open segment of a replaced log, and reports nothing as missing.
    pub fn read_below(&mut self, committed: Offset) -> Result<Read, StorageFault> {
        let read = self.cursor.read(self.next, committed);
        // The cursor may have passed batches that it has not returned.
        let batches = read.inspect_err(|_| self.cursor = Cursor::new(&self.dir))?;
        let Some(last) = batches.last() else {
            return Ok(Read::Nothing);
        };
        self.next = last.end_offset();
        Ok(Read::Batches(batches))
    }
}

/// The oldest snapshot in `dir` from which a reader can continue, if the log before `log_start` is
/// missing.
pub fn snapshot_for(dir: &Path, log_start: Offset) -> anyhow::Result<OffsetAndEpoch> {
    let mut oldest_first = listing::list(dir)?.checkpoints.into_iter();
    let id = oldest_first.find(|id| id.offset >= log_start);
    id.context("the snapshot before the log is missing")
}

/// Decides when a reader of the log reads again.
#[derive(Debug)]
pub struct Pace {
    commits: watch::Receiver<Offset>,
    pause: Duration,
}

impl Pace {
    pub const fn new(commits: watch::Receiver<Offset>) -> Self {
        Self {
            commits,
            pause: BACKOFF_MIN,
        }
    }

    /// Waits after a read that has moved the reader from `before` to `after`, on its way to `goal`.
    /// `fault` is the error of that read.
    pub async fn wait(&mut self, [before, after, goal]: [Offset; 3], fault: Option<anyhow::Error>) {
        if after >= goal || after > before {
            self.pause = BACKOFF_MIN;
            if after >= goal {
                // The node holds the sender as long as it has readers.
                let _ = self.commits.changed().await;
            }
            return;
        }

        if self.pause < BACKOFF_MAX {
            self.pause *= 2;
            if self.pause >= BACKOFF_MAX {
                let why = fault.unwrap_or_else(|| anyhow!("check the disk"));
                tracing::warn!(
                    "The metadata changes from offset {before} on cannot be read yet: {why:#}"
                );
            }
        }
        tokio::time::sleep(self.pause).await;
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::types::{Epoch, Timestamp};
    use kraftd_storage::reader::log_path;

    use super::*;

    #[test]
    fn deleted_and_replaced_records_are_missing() {
        let dir = tempfile::tempdir().unwrap();
        for base in [2, 3, 4, 5].map(Offset) {
            let mut batch = BatchBuilder::data(base, Epoch(1), Timestamp(1));
            batch.push(None, Some(b"value"));
            std::fs::write(log_path(dir.path(), base), batch.build().bytes()).unwrap();
        }
        let mut log = PublishedState::empty();
        let mut follower = LogFollower::new(dir.path(), Offset::ZERO, &log);
        for (offsets, expected) in [
            ([0, 2, 3], "missing until 2"),
            ([0, 2, 3], "batch 2"),
            ([0, 2, 3], "nothing"),
            // Both are still on the disk, but only the first was committed for certain.
            ([0, 4, 4], "batch 3"),
            ([5, 5, 7], "missing until 5"),
            ([5, 5, 7], "batch 5"),
            ([5, 5, 7], "nothing"),
        ] {
            [log.replaced_log_end, log.log_start, log.end] = offsets.map(Offset);
            let found = match follower.read(&log).unwrap() {
                Read::Batches(batches) => format!("batch {}", batches[0].base_offset()),
                Read::Missing { until } => {
                    follower.skip_to(until);
                    format!("missing until {until}")
                }
                Read::Nothing => "nothing".to_owned(),
            };
            assert_eq!(found, expected);
        }
    }
}
