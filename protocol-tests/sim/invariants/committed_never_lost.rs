//! A committed record never changes, on any node. The leader of an epoch has all records that were
//! committed in older epochs.
//!
//! After the loss of a majority this holds for the records that a controller still has, together
//! with a record of the epoch that committed them: a stale log with a later epoch may win.

use std::collections::BTreeMap;

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use super::loss_admitted::Lost;
use crate::journal::Journal;

/// The committed log.
#[derive(Debug, Default)]
pub(crate) struct Invariant {
    log: Journal,
    /// The end of the records that were committed in each epoch.
    ends: BTreeMap<Epoch, Offset>,
}

impl Invariant {
    /// A node with the log `view` reports a commit. Returns the batches that are new.
    pub(crate) fn reported(
        &mut self,
        node: usize,
        view: &Journal,
        to: OffsetAndEpoch,
    ) -> Vec<OffsetAndEpoch> {
        let known = self.log.end().min(to.offset);
        // A later log start comes from a snapshot, which is checked when it is loaded.
        invariant!(
            view.epoch_at(known) == self.log.epoch_at(known) || view.base() > known,
            "{node} has another history below {known}"
        );
        let new_batches = view.range(self.log.end(), to.offset);
        if !new_batches.is_empty() {
            self.ends.insert(to.epoch, to.offset);
        }
        new_batches.iter().for_each(|end| self.log.push(*end));
        invariant!(self.log.has(to), "{node}: no committed batch ends at {to}");
        new_batches.to_vec()
    }

    /// A snapshot or an image contains only committed records.
    pub(crate) fn holds(&self, what: &str, end: OffsetAndEpoch) {
        invariant!(
            self.log.has(end),
            "{what} ends at {end}, but the committed log has {:?} there and ends at {}",
            self.log.epoch_at(end.offset),
            self.log.end()
        );
    }

    /// The node with this id truncates its log to `end`, and knows of this commit offset.
    pub(crate) fn truncates(&self, id: i32, end: Offset, commit: Offset) {
        invariant!(
            commit <= end,
            "node {id} truncates its log to {end}, below its high watermark {commit}"
        );
    }

    /// A leader has all records that were committed in older epochs. A newer leader may have
    /// committed more meanwhile.
    pub(crate) fn leads(&self, node: usize, epoch: Epoch, view: &Journal) {
        let older = self.ends.range(..epoch).map(|(_, end)| *end);
        let end = older.max().unwrap_or(Offset::ZERO);
        invariant!(
            view.epoch_at(end) == self.log.epoch_at(end),
            "{node} leads without the committed records below {end}: its log ends at {}",
            view.end()
        );
    }

    /// The end of the committed records that this log protects.
    pub(crate) fn held_by(&self, log: &Journal) -> Offset {
        let ends = self.ends.range(..=log.last().epoch).map(|(_, end)| *end);
        let limit = ends.max().unwrap_or(Offset::ZERO);
        let shared = self.log.ends().rev().find(|end| log.has(*end));
        shared.unwrap_or_default().offset.min(limit)
    }

    /// The records after `end` are lost. Returns the first batch of them.
    pub(crate) fn forfeit(&mut self, end: Offset) -> Lost {
        let mut commits = self.ends.iter().filter(|(_, it)| **it > end);
        let (epoch, _) = commits.next().expect("later records are committed");
        let lost = Lost {
            end: self.log.range(end, self.log.end())[0],
            committed_in: *epoch,
        };
        self.log.truncate(end);
        self.ends.values_mut().for_each(|it| *it = end.min(*it));
        lost
    }

    pub(crate) fn end(&self) -> Offset {
        self.log.end()
    }
}
