//! Collects the records of one controller decision, together with the elections that it defers.

use std::ops::{Deref, DerefMut};

use super::log_comparison::gate::{ComparisonGate, DeferredElection};
use crate::controller::partitions::partition_change::{
    PartitionChangeBuilder, PartitionChangeResult,
};
use crate::records::{Record, VersionedRecord};

/// The records that a handler has produced so far, and the elections that it has deferred for a log
/// comparison. In a `default()` draft, no election is deferred.
///
/// A handler gets its records only from `Protections::finish`, which also starts the comparisons.
/// So a handler that drops its records drops the deferred elections too.
#[derive(Default)]
pub(in crate::controller) struct DecisionDraft<'a> {
    pub(super) gate: Option<ComparisonGate<'a>>,
    pub(super) records: Vec<VersionedRecord>,
    pub(super) deferred: Vec<DeferredElection>,
}

impl DecisionDraft<'_> {
    /// Computes the `PartitionChangeRecord` for `change`, and the election that must wait for a log
    /// comparison, if any. Adds neither to this draft.
    pub(in crate::controller) fn compute(
        &self,
        change: PartitionChangeBuilder<'_>,
    ) -> PartitionChangeResult {
        change.record(self.gate.as_ref())
    }

    /// Adds a result of [`Self::compute`] to this draft.
    pub(in crate::controller) fn keep(&mut self, changed: PartitionChangeResult) {
        self.records.extend(changed.record);
        self.deferred.extend(changed.deferred_election);
    }

    /// Computes `change` and adds the result. Returns the new record, or `None` if there is none.
    pub(in crate::controller) fn add(
        &mut self,
        change: PartitionChangeBuilder<'_>,
    ) -> Option<&mut VersionedRecord> {
        let index = self.len();
        self.keep(self.compute(change));
        self.records.get_mut(index)
    }

    /// Tries an election for a leaderless partition. Adds the record of `change` only if it elects
    /// a leader; a deferred election is added in any case.
    pub(in crate::controller) fn add_election(&mut self, change: PartitionChangeBuilder<'_>) {
        let elects_leader = |written: &VersionedRecord| match &written.record {
            Record::PartitionChange(record) => record.leader >= 0,
            _ => false,
        };

        let mut changed = self.compute(change);
        changed.record = changed.record.filter(elects_leader);
        self.keep(changed);
    }
}

impl Deref for DecisionDraft<'_> {
    type Target = Vec<VersionedRecord>;

    fn deref(&self) -> &Self::Target {
        &self.records
    }
}

impl DerefMut for DecisionDraft<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.records
    }
}
