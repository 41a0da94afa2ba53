//! Files that were renamed to `*.deleted`. They are deleted after a delay, so that a copy or a read
//! of the directory can finish. If the process ends earlier, the next start deletes them.

use std::path::PathBuf;

use kraftd_core::types::Instant;
use tracing::{info, warn};

use crate::fs::atomic;

/// The files that were renamed to `*.deleted`, each with the time at which to delete it.
#[derive(Debug, Default)]
pub(super) struct PendingDeletions(Vec<(Instant, PathBuf)>);

impl PendingDeletions {
    /// Schedules the deletion of the files for the time `due`.
    pub(super) fn add(&mut self, files: Vec<PathBuf>, due: Instant) {
        self.0.extend(files.into_iter().map(|file| (due, file)));
    }

    /// The time of the next deletion.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.0.iter().map(|(due, _)| *due).min()
    }

    pub(super) fn delete_due(&mut self, now: Instant) {
        for (_, file) in self.0.extract_if(.., |(due, _)| *due <= now) {
            match atomic::remove(&file) {
                Ok(()) => info!("Deleted {}", file.display()),
                Err(fault) => warn!("{fault} The next start tries again"),
            }
        }
    }
}
