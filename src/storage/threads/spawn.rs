//! Starts the disk's threads, and joins them when their handles are dropped.

use std::path::Path;
use std::thread::JoinHandle;

use crate::fault::{IoContext as _, Result};

/// Starts a thread that works on `dir`.
pub(super) fn spawn(
    name: &str,
    dir: &Path,
    body: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(body).context("start the thread for", dir)
}

/// The handle of a thread. Dropping it waits for the thread to end.
#[derive(Debug)]
pub(super) struct JoinOnDrop(pub(super) Option<JoinHandle<()>>);

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take() {
            drop(thread.join());
        }
    }
}
