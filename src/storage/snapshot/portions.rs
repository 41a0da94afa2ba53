//! Fsyncs a large snapshot in portions while it is written.
//!
//! An fsync of the log flushes the disk's whole write cache. It waits for all bytes of a snapshot
//! that are in there, and commits and heartbeats wait with it. Small portions keep that wait short.
//! A second thread fsyncs each portion, so that the writer can encode the next one meanwhile.

use std::panic::resume_unwind;
use std::path::Path;
use std::thread::JoinHandle;

use super::temporary::make_durable;
use crate::fault::{IoContext as _, Result};
use crate::fs::File;

/// The number of bytes after which the next fsync is due.
const PORTION_BYTES: u64 = 1 << 20;

/// The fsyncs of an unfinished snapshot, of which one runs at a time.
#[derive(Debug, Default)]
pub(super) struct PortionFsyncs {
    /// The size of the file when the last fsync began.
    portion_end: u64,
    running_fsync: Option<JoinHandle<Result<()>>>,
}

impl PortionFsyncs {
    /// Begins an fsync if the file at `path`, which now has the size `bytes`, has grown by a
    /// portion. Waits for the previous fsync first, so that a slow disk slows the writer down.
    pub(super) fn begin_if_due(&mut self, path: &Path, bytes: u64) -> Result<()> {
        if bytes - self.portion_end < PORTION_BYTES {
            return Ok(());
        }
        self.wait()?;
        self.portion_end = bytes;

        let file = File::open(path).context("open", path)?;
        if matches!(file, File::Mounted(..)) {
            // A simulation needs its calls in a repeatable order.
            return make_durable(&file, path);
        }

        let own_path = path.to_path_buf();
        let thread = std::thread::Builder::new().name("kraftd-fsync".to_owned());
        let thread = thread.spawn(move || make_durable(&file, &own_path));
        self.running_fsync = Some(thread.context("start the thread for", path)?);
        Ok(())
    }

    /// Waits for the running fsync, if any.
    ///
    /// # Errors
    /// If it has failed. The snapshot must then be abandoned, because a later fsync can succeed
    /// although pages were lost.
    pub(super) fn wait(&mut self) -> Result<()> {
        match self.running_fsync.take() {
            Some(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A device without storage can be opened, but not fsynced.
    #[test]
    #[cfg(target_os = "linux")]
    fn failed_fsync_is_reported_by_the_next_portion_and_at_the_end() {
        let path = Path::new("/dev/null");
        let mut fsyncs = PortionFsyncs::default();
        fsyncs.begin_if_due(path, PORTION_BYTES - 1).unwrap();
        fsyncs.wait().unwrap();

        fsyncs.begin_if_due(path, PORTION_BYTES).unwrap();
        fsyncs.wait().unwrap_err();

        fsyncs.begin_if_due(path, 2 * PORTION_BYTES).unwrap();
        fsyncs.begin_if_due(path, 3 * PORTION_BYTES).unwrap_err();
    }
}
