//! Formats a new log directory: writes `meta.properties` and the bootstrap snapshot.

use std::path::Path;

use kraftd_core::records::{ControlRecord, VersionedRecord};
use kraftd_core::types::{OffsetAndEpoch, Timestamp};

use super::fault::{FaultKind, Result, StorageFault};
use super::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::fs::{self, atomic};
use super::listing::PARTITION_DIR;
use super::snapshot::SnapshotWriter;

/// The content of the bootstrap snapshot, the checkpoint with offset 0 and epoch 0.
#[derive(Clone, Copy, Debug)]
pub struct FirstSnapshot<'a> {
    pub time: Timestamp,
    /// The control records with `kraft.version` and the initial voters of a dynamic quorum.
    pub control_records: &'a [ControlRecord],
    pub records: &'a [VersionedRecord],
}

/// Formats the log directory `root`. `snapshot` is given only for a controller's metadata log
/// directory.
///
/// # Errors
/// When the file system fails. Formatting can be repeated as long as `meta.properties` is missing.
pub fn write(
    root: &Path,
    meta_properties: &MetaProperties,
    snapshot: Option<FirstSnapshot<'_>>,
) -> Result<()> {
    create_dir(root)?;
    if let Some(bootstrap) = snapshot {
        let partition_dir = root.join(PARTITION_DIR);
        create_dir(&partition_dir)?;
        fs::close_to_others(&partition_dir);
        let mut writer = SnapshotWriter::create(
            &partition_dir,
            OffsetAndEpoch::BOOTSTRAP,
            bootstrap.time,
            bootstrap.time,
            bootstrap.control_records,
        )?;
        for record in bootstrap.records {
            writer.push(record)?;
        }
        writer.finish()?;
    }

    // `meta.properties` marks the directory as formatted, so all else must be durable before it.
    atomic::sync_path(root)?;
    meta_properties.write(&root.join(META_PROPERTIES_FILE))
}

fn create_dir(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).map_err(|error| {
        let message = format!("Unable to create {}: {error}", dir.display());
        StorageFault::new(FaultKind::Io, dir, message)
    })
}
