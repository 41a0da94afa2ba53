//! Logs the records that an observer skipped.

use crate::image::replayer::SkippedRecords;
use crate::types::OneLine;

/// Logs a warning for each new reason for skipping records: each that is in `current` but not in
/// `previous`.
pub(in crate::node) fn log_skipped_records(
    current: Option<&SkippedRecords>,
    previous: Option<&SkippedRecords>,
) {
    for reason in current
        .iter()
        .flat_map(|skipped_records| &skipped_records.reasons)
    {
        if previous.is_none_or(|previous| !previous.reasons.contains(reason)) {
            tracing::warn!(
                "Skipped a record, so this node's view of the metadata is incomplete; upgrade \
                 kraftd: {}",
                OneLine(reason)
            );
        }
    }
}
