//! Refuses to take over a metadata log with tagged fields that kraftd's snapshots would drop.
//!
//! Forks of Kafka keep their own metadata in such fields. A broker of the fork that loads a
//! snapshot without them loses that metadata.

use std::path::Path;

use anyhow::bail;
use kraftd_core::keys::ACCEPT_UNKNOWN_FIELDS;
use kraftd_core::types::Offset;
use kraftd_storage::directory::PARTITION_DIR;
use kraftd_storage::formats::vote_file::VOTE_FILE;
use kraftd_storage::reader::{Source, Target};

/// Checks the log of a directory on which kraftd has never started. This must precede the opening
/// of the directory, which marks it as started.
///
/// A node that meets such a record later must still be able to restart, or one record could stop
/// the whole quorum. It writes no snapshots instead.
///
/// # Errors
/// The log has such a record.
pub(super) fn check_first_start(metadata_log_dir: &Path) -> anyhow::Result<()> {
    let partition = metadata_log_dir.join(PARTITION_DIR);
    if partition.join(VOTE_FILE).exists() {
        return Ok(());
    }

    if let Some(found) = first_with_unknown_fields(&partition) {
        bail!(
            "The metadata log in {} has tagged fields that kraftd does not know, first in a {} at \
             offset {}. A fork of Kafka or a newer release has written them, and kraftd's \
             snapshots would drop them. The directory is unchanged: start the previous controller \
             on it. If no node needs these fields, set {ACCEPT_UNKNOWN_FIELDS}=true",
            metadata_log_dir.display(),
            found.name,
            found.offset
        );
    }
    Ok(())
}

/// A record with tagged fields that kraftd does not know.
struct ForeignRecord {
    name: &'static str,
    offset: Offset,
}

/// Finds the first record with tagged fields that kraftd does not know. A read error ends the
/// search with `None`, because opening the directory later reports that error with its advice.
fn first_with_unknown_fields(partition: &Path) -> Option<ForeignRecord> {
    let source = Source::open_partition(partition).ok()?;
    let mut replay = source.replay(Target::Newest).ok()?;
    let mut records = Vec::new();
    loop {
        let (batch, checkpoint) = match replay.checkpoint_batch().ok()? {
            Some(batch) => (batch, replay.checkpoint()),
            None => (replay.batch().ok()??, None),
        };
        batch.decode_into(&mut records).ok()?;

        for (index, decoded) in (0..).zip(&records) {
            let record = &decoded.as_ref().ok()?.record;
            if record.has_foreign_fields() {
                // All records of a checkpoint have the last offset that it covers.
                let log_offset = batch.base_offset().plus(index);
                return Some(ForeignRecord {
                    name: record.name(),
                    offset: checkpoint.map_or(log_offset, |id| id.offset.prev()),
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::records::{Record, TopicRecord};
    use kraftd_core::types::{Epoch, OffsetAndEpoch, Timestamp};
    use kraftd_storage::snapshot::SnapshotWriter;

    use super::*;

    #[test]
    fn field_in_a_later_batch_of_the_snapshot_is_found_at_its_last_offset() {
        let id = OffsetAndEpoch {
            offset: Offset(9),
            epoch: Epoch(2),
        };
        let plain = TopicRecord::default();
        let mut foreign = plain.clone();
        foreign.unknown_tags.push(100, "x".into()).unwrap();

        for (last, expected) in [(plain.clone(), None), (foreign, Some(Offset(8)))] {
            let dir = tempfile::tempdir().unwrap();
            let time = Timestamp(1);
            let mut writer = SnapshotWriter::create(dir.path(), id, time, time, &[]).unwrap();
            for topic in [plain.clone(), last] {
                writer.push(&Record::from(topic).at(0)).unwrap();
                writer.end_batch().unwrap();
            }
            writer.finish().unwrap();

            let found = first_with_unknown_fields(dir.path());
            assert_eq!(found.map(|record| record.offset), expected);
        }
    }
}
