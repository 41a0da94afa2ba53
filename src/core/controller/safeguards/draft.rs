//! The records of a decision, together with the elections that they defer.

use std::ops::{Deref, DerefMut};

use super::log_comparison::doubts::{ComparisonGate, DeferredElection};
use crate::controller::partitions::partition_change::{Change, Changed};
use crate::records::{Record, VersionedRecord};

/// A rule gets the records only from `finish`, which also starts the waits. So a rule that drops
/// its records drops their deferrals too. In the default draft, no election waits.
#[derive(Default)]
pub(in crate::controller) struct DecisionDraft<'a> {
    pub(super) gate: Option<ComparisonGate<'a>>,
    pub(super) records: Vec<VersionedRecord>,
    pub(super) deferred: Vec<DeferredElection>,
}

impl DecisionDraft<'_> {
    /// The result of a change, which is not part of this draft yet.
    pub(in crate::controller) fn compute(&self, change: Change<'_>) -> Changed {
        change.record(self.gate.as_ref())
    }

    pub(in crate::controller) fn keep(&mut self, changed: Changed) {
        self.records.extend(changed.record);
        self.deferred.extend(changed.deferred);
    }

    /// Returns the record, unless nothing changes.
    pub(in crate::controller) fn add(
        &mut self,
        change: Change<'_>,
    ) -> Option<&mut VersionedRecord> {
        let count = self.len();
        self.keep(self.compute(change));
        self.records.get_mut(count)
    }

    /// Adds the change of a partition without a leader, but its record only if that elects one.
    pub(in crate::controller) fn add_election(&mut self, change: Change<'_>) {
        let elects = |written: &VersionedRecord| match &written.record {
            Record::PartitionChange(record) => record.leader >= 0,
            _ => false,
        };
        let Changed { record, deferred } = self.compute(change);
        self.keep(Changed {
            record: record.filter(elects),
            deferred,
        });
    }

    pub(in crate::controller) fn push(&mut self, record: VersionedRecord) {
        self.records.push(record);
    }

    pub(in crate::controller) fn extend(
        &mut self,
        records: impl IntoIterator<Item = VersionedRecord>,
    ) {
        self.records.extend(records);
    }

    pub(in crate::controller) fn reserve(&mut self, count: usize) {
        self.records.reserve(count);
    }
}

impl Deref for DecisionDraft<'_> {
    type Target = [VersionedRecord];

    fn deref(&self) -> &Self::Target {
        &self.records
    }
}

impl DerefMut for DecisionDraft<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.records
    }
}
