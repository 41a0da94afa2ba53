//! The bootstrap records of a cluster, which `format` left for its first controller.
//!
//! Kafka up to 4.3 writes them to `bootstrap.checkpoint` beside the partition's directory. Kafka
//! 4.4 writes them to the bootstrap snapshot (offset 0, epoch 0) inside that directory (KIP-1170),
//! which has held the initial voters since KIP-853. If that snapshot has metadata records, the
//! records in `bootstrap.checkpoint` are ignored.

use std::path::Path;

use kraftd_core::disk::control;
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::{FeatureLevelRecord, Record, VersionedRecord};
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::{MetadataVersion, OffsetAndEpoch};
use tracing::warn;

use super::SnapshotFile;
use crate::fault::{FaultKind, Result, StorageFault};
use crate::listing::PARTITION_DIR;
use crate::reader::scan::decode_control_records;
use crate::snapshot;

/// The file in which releases up to 4.3 store the bootstrap records.
pub const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";

/// The maximum size of a bootstrap file. There are few bootstrap records, so a larger file is
/// invalid.
const BYTES_MAX: u64 = 64 << 20;

/// The combined content of `bootstrap.checkpoint` and the bootstrap snapshot.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Bootstrap {
    /// The metadata records in order. Empty if this node was formatted without any.
    pub records: Vec<VersionedRecord>,
    /// The control records of the bootstrap snapshot: `kraft.version` and the voters.
    pub control_records: Vec<ControlRecord>,
    /// Whether the metadata records come from the bootstrap snapshot, and not from
    /// `bootstrap.checkpoint`.
    pub is_from_snapshot: bool,
}

impl Bootstrap {
    /// Returns the records that `format` wrote. If there are none, returns one record with the
    /// latest production `metadata.version`, as the Java controller does.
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

/// Loads the bootstrap records in `metadata_log_dir`. An empty bootstrap snapshot is ignored,
/// because its content is in the log.
///
/// # Errors
/// `Damaged` when a file is not a snapshot, `Unsupported` for records of a later release.
pub fn load(metadata_log_dir: &Path) -> Result<Bootstrap> {
    let mut bootstrap = Bootstrap::default();
    let partition_dir = metadata_log_dir.join(PARTITION_DIR);
    for path in [
        metadata_log_dir.join(BOOTSTRAP_FILE),
        snapshot::path(&partition_dir, OffsetAndEpoch::BOOTSTRAP),
    ] {
        let Some(file) = SnapshotFile::open_if_present(&path)? else {
            continue;
        };
        let (records, control) = read(&path, &file).map_err(with_help)?;
        bootstrap.control_records = control;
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
    fault.with_help_sentence(help)
}

fn read(path: &Path, file: &SnapshotFile) -> Result<(Vec<VersionedRecord>, Vec<ControlRecord>)> {
    if file.bytes() == 0 {
        warn!("Ignoring the empty bootstrap snapshot {}", path.display());
        return Ok((Vec::new(), Vec::new()));
    }

    if file.bytes() > BYTES_MAX {
        let message = format!(
            "{} has {} bytes, too many for bootstrap records.",
            path.display(),
            file.bytes()
        );
        return Err(StorageFault::new(FaultKind::Damaged, path, message));
    }

    let unreadable_record_fault = |reason: &dyn std::fmt::Display| {
        let message = format!(
            "{} has a record that this release cannot read: {reason}.",
            path.display()
        );
        StorageFault::new(FaultKind::Unsupported, path, message)
    };

    let mut records = Vec::new();
    let mut control = Vec::new();
    for batch in file.batches() {
        let batch = batch?;
        if batch.is_control() {
            let control_records = decode_control_records(path, &batch)?;
            let control_records = control_records.into_iter().map(|(_, record)| record);
            control.extend(control_records.filter_map(control::from_wire));
            continue;
        }
        for (_, record) in batch.metadata_records() {
            records.push(record.map_err(|fault| unreadable_record_fault(&fault))?);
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
            assert!(
                fault.to_string().contains(path.to_str().unwrap()),
                "{fault}"
            );
            assert!(fault.to_string().contains("format it again"), "{fault}");
            std::fs::remove_file(&path).unwrap();
        }
    }
}
