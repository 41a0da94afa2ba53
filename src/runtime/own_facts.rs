//! What a controller finds out about its own storage: the free space, and which topics it has.

use std::path::Path;
use std::sync::Weak;
use std::time::Duration;

use kraftd_core::types::report::Volume;
use kraftd_diagnosis::facts::digest::TopicDigestTracker;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::inspection::source::live::Live;

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the free space and the topics in the node's report current, until the node ends.
pub(super) async fn keep_current(live: Weak<Live>) {
    let mut digester = TopicDigestTracker::default();
    while let Some(live) = live.upgrade() {
        let dir = live.dir().to_path_buf();
        let topics = digester.update(&live.published());

        // A hung disk must not block the other work of this thread.
        let volume = spawn_blocking(move || volume(&dir)).await.ok().flatten();
        live.update_report(|report| (report.volume, report.topics) = (volume, topics));

        drop(live);
        sleep(REFRESH_INTERVAL).await;
    }
}

/// The volume that contains `dir`, with the space that is free for a process without privileges.
pub fn volume(dir: &Path) -> Option<Volume> {
    let disk = rustix::fs::statvfs(dir)
        .ok()
        .filter(|disk| disk.f_blocks > 0)?;
    let bytes = |blocks: u64| i64::try_from(blocks.saturating_mul(disk.f_frsize)).ok();
    Some(Volume {
        total: bytes(disk.f_blocks)?,
        free: bytes(disk.f_bavail)?,
    })
}
