//! Logs the records that an observer skipped.

use crate::image::replayer::Incomplete;
use crate::types::OneLine;

/// Logs the reasons that `before` does not have.
pub(in crate::node) fn log_skipped(now: Option<&Incomplete>, before: Option<&Incomplete>) {
    for reason in now.iter().flat_map(|it| &it.reasons) {
        if before.is_none_or(|before| !before.reasons.contains(reason)) {
            tracing::warn!(
                "Skipped a record, so this node's view of the metadata is incomplete; upgrade \
                 kraftd: {}",
                OneLine(reason)
            );
        }
    }
}
