//! Free disk space that snapshots must leave for the log.
//!
//! If the log finds the disk full, the process stops, whereas a snapshot can be retried later. A
//! fetched snapshot can have any size and frees no space at once, so it must leave the larger
//! [`FETCHED_SNAPSHOT_RESERVE_BYTES`]. A snapshot that this node writes lets old segments be
//! deleted, so it only has to leave [`LOCAL_SNAPSHOT_RESERVE_BYTES`].

use std::path::Path;

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs::{File, Space};

/// The free space that a fetched snapshot must leave, so that the log can grow until an operator
/// frees more.
pub(crate) const FETCHED_SNAPSHOT_RESERVE_BYTES: u64 = 16 << 20;

/// The free space that a local snapshot must leave, enough for the log while the snapshot is
/// written.
pub(crate) const LOCAL_SNAPSHOT_RESERVE_BYTES: u64 = 1 << 20;

/// Checks that `reserve` bytes stay free on the disk if `file` grows by `bytes`. The reserve is
/// capped at a sixteenth of the disk. Passes if the file system does not report its free space.
pub(crate) fn check(file: &File, path: &Path, bytes: u64, reserve: u64) -> Result<()> {
    let disk = file.space();
    disk.map_or(Ok(()), |disk| check_disk(disk, path, bytes, reserve))
}

fn check_disk(disk: Space, path: &Path, bytes: u64, reserve: u64) -> Result<()> {
    let reserve = reserve.min(disk.total / 16);
    let free = disk.free;
    if free >= bytes.saturating_add(reserve) {
        return Ok(());
    }

    let message = format!(
        "Failed to write {}: it needs about {bytes} more bytes and {reserve} are reserved for the \
         log, but the disk has only {free} free",
        path.display()
    );
    let fault = StorageFault::new(FaultKind::NoSpace, path, message);
    Err(fault.with_help("free space on that disk."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_stays_free() {
        let path = Path::new("/d/x.part");
        // Blocks, bytes free, and what of them is reserved: a sixteenth of a small disk.
        for (blocks, free, reserve, reserved) in [
            (1 << 30, 5120, FETCHED_SNAPSHOT_RESERVE_BYTES, 16 << 20),
            (1 << 30, 5120, LOCAL_SNAPSHOT_RESERVE_BYTES, 1 << 20),
            (1 << 12, 1024, FETCHED_SNAPSHOT_RESERVE_BYTES, 1 << 20),
            (1 << 10, 1024, LOCAL_SNAPSHOT_RESERVE_BYTES, 256 << 10),
        ] {
            let disk = Space {
                total: blocks * 4096,
                free: free * 4096,
            };
            let left = free * 4096 - reserved;
            check_disk(disk, path, left, reserve).unwrap();
            for bytes in [left + 1, 1 << 60, u64::MAX] {
                let fault = check_disk(disk, path, bytes, reserve).unwrap_err();
                assert_eq!(fault.kind, FaultKind::NoSpace);
                assert!(fault.to_string().contains("/d/x.part"), "{fault}");
            }
        }
    }
}
