//! The files of a download are durable once its last segment is.

use std::path::Path;

use kraftd_core::types::{Offset, OffsetAndEpoch};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::copy::{CopiedSegment, CopiedSnapshot};
use kraftd_storage::fs::SyncCallSite;

/// Whether both files survive a power cut, and the syncs on the way.
fn download(ignored: Option<SyncCallSite>) -> (bool, Vec<SyncCallSite>) {
    let (memory, dir) = (Memory::new(), Path::new("/"));
    let _mounted = memory.mount();
    memory.ignore_syncs(ignored);
    let (written, cuts) = memory.record(|| {
        let mut snapshot = CopiedSnapshot::create(dir, OffsetAndEpoch::default())?;
        snapshot.append(&b"image"[..])?;
        snapshot.finish()?;
        let mut segment = CopiedSegment::create(dir, Offset::ZERO)?;
        segment.append(b"batch")?;
        segment.make_durable()
    });
    written.unwrap();
    memory.lose_unsynced();
    let files = Vec::from_iter(memory.names(dir).iter().filter_map(|it| memory.content(it)));
    let sites = cuts.into_iter().filter_map(|(_, site)| site);
    (files == [b"image", b"batch"], sites.collect())
}

/// The syncs without which a download loses something.
pub(super) fn needed_syncs() -> Vec<SyncCallSite> {
    let (is_durable, mut sites) = download(None);
    assert!(is_durable);
    sites.retain(|site| !download(Some(site)).0);
    sites
}
