//! The first records of a cluster, which `format` left for its first controller.
//!
//! Releases up to 4.3 wrote them to `bootstrap.checkpoint` beside the partition's directory; 4.4
//! writes them to the snapshot 0-0 inside (KIP-1170), where the voters have been since KIP-853. The
//! metadata records of 0-0, if there are any, replace those of the other file.

use std::path::Path;

use kraftd_core::disk::control;
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::{FeatureLevelRecord, Record, VersionedRecord};
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::{MetadataVersion, OffsetAndEpoch};
use tracing::warn;

use super::SnapshotFile;
use crate::storage::fault::{FaultKind, Result, StorageFault};
use crate::storage::listing::PARTITION_DIR;
use crate::storage::reader::scan::wire_records;
use crate::storage::snapshot;

/// The file of older releases.
pub const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";

/// There are few bootstrap records, so a larger file is invalid.
const BYTES_MAX: u64 = 64 << 20;

/// The content of both files.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Bootstrap {
    /// Metadata records in order; empty when this node was formatted without any.
    pub records: Vec<VersionedRecord>,
    /// `kraft.version` and voters of 0-0.
    pub control: Vec<ControlRecord>,
    /// The metadata records come from 0-0, not from the file of older releases.
    pub is_from_snapshot: bool,
}

impl Bootstrap {
    /// The records of `format`, or the newest metadata.version as in Java.
    pub fn records_or_default(&self) -> Vec<VersionedRecord> {
        if !self.records.is_empty() {
            return self.records.clone();
        }
        let record = FeatureLevelRecord {
            name: METADATA_VERSION.to_owned(),
            feature_level: MetadataVersion::LATEST_PRODUCTION.level(),
            ..FeatureLevelRecord::default()
        };
        vec![Record::FeatureLevel(record).at(0)]
    }
}

/// Loads the bootstrap records in `metadata_log_dir`. An empty 0-0 is ignored: its content is in
/// the log.
///
/// # Errors
/// `Damaged` when a file is not a snapshot, `Unsupported` for records of a later release.
pub fn load(metadata_log_dir: &Path) -> Result<Bootstrap> {
    let mut bootstrap = Bootstrap::default();
    let partition = metadata_log_dir.join(PARTITION_DIR);
    for path in [
        metadata_log_dir.join(BOOTSTRAP_FILE),
        snapshot::path(&partition, OffsetAndEpoch::BOOTSTRAP),
    ] {
        let Some(file) = SnapshotFile::open_if_present(&path)? else {
            continue;
        };
        let (records, control) = read(&path, &file).map_err(with_help)?;
        bootstrap.control = control;
        if !records.is_empty() {
            bootstrap.records = records;
            bootstrap.is_from_snapshot = !path.ends_with(BOOTSTRAP_FILE);
        }
    }
    Ok(bootstrap)
}

fn with_help(fault: StorageFault) -> StorageFault {
    let help = match fault.kind {
        FaultKind::Damaged => {
            "`kraftd format` created this file for the first start. If this node was never \
             started, move its log directories away and format it again; otherwise restore the \
             file from a backup."
        }
        FaultKind::Unsupported => "Start the release that wrote it.",
        _ => return fault,
    };
    StorageFault {
        sentence: format!("{} {help}", fault.sentence),
        help: Some(help.to_owned()),
        ..fault
    }
}

fn read(path: &Path, file: &SnapshotFile) -> Result<(Vec<VersionedRecord>, Vec<ControlRecord>)> {
    if file.bytes() == 0 {
        warn!("Ignoring the empty bootstrap snapshot {}", path.display());
        return Ok((Vec::new(), Vec::new()));
    }
    if file.bytes() > BYTES_MAX {
        let sentence = format!(
            "{} has {} bytes, too many for bootstrap records.",
            path.display(),
            file.bytes()
        );
        return Err(StorageFault::new(FaultKind::Damaged, path, sentence));
    }
    let unreadable = |what: &dyn std::fmt::Display| {
        let sentence = format!(
            "{} has a record that this release cannot read: {what}.",
            path.display()
        );
        StorageFault::new(FaultKind::Unsupported, path, sentence)
    };
    let (mut records, mut control) = (Vec::new(), Vec::new());
    for batch in file.batches() {
        let batch = batch?;
        if batch.is_control() {
            let found = wire_records(path, &batch)?;
            let found = found.into_iter().map(|(_, record)| record);
            control.extend(found.filter_map(control::from_wire));
            continue;
        }
        for (_, record) in batch.metadata_records() {
            records.push(record.map_err(|fault| unreadable(&fault))?);
        }
    }
    Ok((records, control))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_file_error_includes_advice() {
        let dir = tempfile::tempdir().unwrap();
        let partition = dir.path().join(PARTITION_DIR);
        std::fs::create_dir(&partition).unwrap();
        let zero = snapshot::path(&partition, OffsetAndEpoch::BOOTSTRAP);
        for path in [zero, dir.path().join(BOOTSTRAP_FILE)] {
            std::fs::write(&path, [7; 100]).unwrap();
            let fault = load(dir.path()).unwrap_err();
            assert_eq!(fault.kind, FaultKind::Damaged);
            assert!(fault.sentence.contains(path.to_str().unwrap()), "{fault}");
            assert!(fault.sentence.contains("format it again"), "{fault}");
            std::fs::remove_file(&path).unwrap();
        }
    }
}
