//! Writes a new log directory.

use std::path::Path;

use kraftd_core::records::{ControlRecord, VersionedRecord};
use kraftd_core::types::{OffsetAndEpoch, Timestamp};

use super::fault::{FaultKind, Result, StorageFault};
use super::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::fs::{self, atomic};
use super::listing::PARTITION_DIR;
use super::snapshot::SnapshotWriter;

/// The content of the snapshot 0-0.
#[derive(Clone, Copy, Debug)]
pub struct FirstSnapshot<'a> {
    pub time: Timestamp,
    /// `kraft.version` and the initial voters of a dynamic quorum.
    pub control: &'a [ControlRecord],
    pub records: &'a [VersionedRecord],
}

/// Formats `root`. Only the metadata log directory of a controller has a `snapshot`.
///
/// # Errors
/// When the file system fails. It can be repeated while `meta.properties` is missing.
pub fn write(
    root: &Path,
    identity: &MetaProperties,
    snapshot: Option<FirstSnapshot<'_>>,
) -> Result<()> {
    create(root)?;
    if let Some(first) = snapshot {
        let partition = root.join(PARTITION_DIR);
        create(&partition)?;
        let (id, time) = (OffsetAndEpoch::BOOTSTRAP, first.time);
        let mut writer = SnapshotWriter::create(&partition, id, time, time, first.control)?;
        for record in first.records {
            writer.push(record)?;
        }
        writer.finish()?;
    }
    atomic::sync_path(root)?;
    // Written last: a directory with this file is complete.
    identity.write(&root.join(META_PROPERTIES_FILE))
}

fn create(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).map_err(|error| {
        let sentence = format!("Unable to create {}: {error}", dir.display());
        StorageFault::new(FaultKind::Io, dir, sentence)
    })
}
