//! The records that an observer skipped.

use crate::types::Offset;

/// Limit of the reasons that are kept and logged.
const REASONS_MAX: usize = 5;

/// An image lacks records that this release cannot apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incomplete {
    pub first_offset: Offset,
    pub skipped: u64,
    /// Why the first records were skipped.
    pub reasons: Vec<String>,
}

impl Incomplete {
    /// Adds a skipped record.
    pub fn add(known: &mut Option<Self>, offset: Offset, reason: String) {
        let known = known.get_or_insert_with(|| Self {
            first_offset: offset,
            skipped: 0,
            reasons: Vec::new(),
        });
        known.skipped += 1;
        if known.reasons.len() < REASONS_MAX {
            known.reasons.push(reason);
        }
    }

    /// Logs the reasons that `before` does not have.
    pub(in crate::node) fn log_new(&self, before: Option<&Self>) {
        for reason in &self.reasons {
            if before.is_none_or(|before| !before.reasons.contains(reason)) {
                tracing::warn!(
                    "Skipped a record, so the view is incomplete; upgrade kraftd: {}",
                    crate::types::OneLine(reason)
                );
            }
        }
    }
}
