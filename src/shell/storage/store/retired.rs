//! Renamed files that are deleted later, so that a copy or a read of the directory can finish. A
//! start deletes what is left when the process ends.

use std::path::PathBuf;

use kraftd_core::types::Instant;
use tracing::{info, warn};

use crate::storage::fs::atomic;

/// Files with the time of their deletion.
#[derive(Debug, Default)]
pub(super) struct RetiredFiles(Vec<(Instant, PathBuf)>);

impl RetiredFiles {
    /// Deletes the files at this time.
    pub(super) fn add(&mut self, files: Vec<PathBuf>, at: Instant) {
        self.0.extend(files.into_iter().map(|file| (at, file)));
    }

    /// The time of the next deletion.
    pub(super) fn next(&self) -> Option<Instant> {
        self.0.iter().map(|(at, _)| *at).min()
    }

    pub(super) fn delete_due(&mut self, now: Instant) {
        for (_, file) in self.0.extract_if(.., |(at, _)| *at <= now) {
            match atomic::remove(&file) {
                Ok(()) => info!("Deleted {}", file.display()),
                Err(fault) => warn!("{fault} The next start tries again"),
            }
        }
    }
}
