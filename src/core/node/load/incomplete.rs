//! Logs the records that an observer skipped.

use crate::image::replayer::SkippedRecords;
use crate::types::OneLine;

/// Logs each reason for a skipped record that `current` has and `before` lacks.
pub(in crate::node) fn log_skipped(
    current: Option<&SkippedRecords>,
    before: Option<&SkippedRecords>,
) {
    for reason in current.iter().flat_map(|incomplete| &incomplete.reasons) {
        if before.is_none_or(|before| !before.reasons.contains(reason)) {
            tracing::warn!(
                "Skipped a record, so this node's view of the metadata is incomplete; upgrade \
                 kraftd: {}",
                OneLine(reason)
            );
        }
    }
}
