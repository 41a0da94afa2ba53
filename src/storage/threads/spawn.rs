//! Threads of the disk.

use std::path::Path;
use std::thread::JoinHandle;

use crate::storage::fault::{IoContext as _, Result};
use crate::storage::snapshot::pace::CancelOnDrop;

/// Starts a thread that works on `dir`.
pub(super) fn spawn(
    name: &str,
    dir: &Path,
    body: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(body).context("start the thread for", dir)
}

/// A thread that writes or checks a snapshot. Dropping this cancels the snapshot and waits for the
/// thread, so it never writes to a directory that is no longer locked.
#[derive(Debug)]
pub(super) struct SnapshotThread {
    thread: Option<JoinHandle<()>>,
    cancel: Option<CancelOnDrop>,
}

impl SnapshotThread {
    pub(super) const fn new(thread: JoinHandle<()>, cancel: Option<CancelOnDrop>) -> Self {
        Self {
            thread: Some(thread),
            cancel,
        }
    }
}

impl Drop for SnapshotThread {
    fn drop(&mut self) {
        self.cancel = None;
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}
