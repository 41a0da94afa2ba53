//! What a running node shares with readers on other threads. Reading never blocks the core.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use super::recent::Recent;
use crate::node::{Published, Status};
use crate::types::Offset;

/// The image, the status and the recent changes of a running node.
#[derive(Debug)]
pub struct Live {
    published: Arc<ArcSwap<Published>>,
    status: ArcSwap<Status>,
    commits: watch::Sender<Offset>,
    recent: Recent,
    dir: PathBuf,
}

impl Live {
    /// `dir` is the partition's directory.
    pub fn new(published: Arc<ArcSwap<Published>>, dir: PathBuf) -> Self {
        let commits = watch::Sender::new(published.load().end);
        Self {
            published,
            status: ArcSwap::default(),
            commits,
            recent: Recent::default(),
            dir,
        }
    }

    pub fn published(&self) -> Arc<Published> {
        self.published.load_full()
    }

    /// Renewed four times a second, and when role or leader change.
    pub fn status(&self) -> Arc<Status> {
        self.status.load_full()
    }

    /// Notifies of each published image, with its end.
    pub fn commits(&self) -> watch::Receiver<Offset> {
        self.commits.subscribe()
    }

    /// Filled only while HTTP is on.
    pub const fn recent(&self) -> &Recent {
        &self.recent
    }

    /// The partition's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn publish(&self, published: Arc<Published>) {
        let end = published.end;
        self.published.store(published);
        self.commits.send_replace(end);
    }

    pub fn set_status(&self, status: Status) {
        self.status.store(Arc::new(status));
    }
}
