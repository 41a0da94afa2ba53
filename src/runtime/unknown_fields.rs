//! Refuses to take over a metadata log with tagged fields that kraftd's snapshots would drop.
//!
//! Forks of Kafka keep their own metadata in such fields. A broker of the fork that loads a
//! snapshot without them loses that metadata.

use std::path::Path;

use anyhow::bail;
use kraftd_core::keys::ACCEPT_UNKNOWN_FIELDS;
use kraftd_shell::storage::directory::PARTITION_DIR;
use kraftd_shell::storage::formats::vote_file::VOTE_FILE;
use kraftd_shell::storage::reader::{ReplayedRecord, Source, Target};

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
            found.record.record.record_type().name,
            found.offset
        );
    }
    Ok(())
}

/// Finds the first record with tagged fields that kraftd does not know. A read error ends the
/// search with `None`, because opening the directory later reports that error with its advice.
fn first_with_unknown_fields(partition: &Path) -> Option<ReplayedRecord> {
    const RECORDS_AT_ONCE: usize = 1_024;

    let source = Source::open_partition(partition).ok()?;
    let mut replay = source.replay(Target::Newest).ok()?;
    let mut records = Vec::new();
    loop {
        replay.fill(&mut records, RECORDS_AT_ONCE).ok()?;
        let is_last = records.len() < RECORDS_AT_ONCE;

        let has_fields = |replayed: &ReplayedRecord| replayed.record.record.has_foreign_fields();
        let found = records.drain(..).find(has_fields);
        if found.is_some() || is_last {
            return found;
        }
    }
}
