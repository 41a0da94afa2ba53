//! A committed record never changes, on any node. The leader of an epoch has all records that were
//! committed in older epochs.
//!
//! After the loss of a majority this holds for the records that a controller still has, together
//! with a record of the epoch that committed them: a stale log with a later epoch may win.

use std::collections::BTreeMap;
use std::sync::Arc;

use kraftd::types::{Epoch, Offset};

use super::loss_admitted::Lost;
use crate::codec::Batch;
use crate::journal::{Journal, NOTHING};

/// The committed log.
#[derive(Debug, Default)]
pub(crate) struct Law {
    log: Journal,
    /// The end of the records that were committed in each epoch.
    ends: BTreeMap<Epoch, Offset>,
}

impl Law {
    /// A node in `epoch` reports the high watermark `to`. Returns whether it is new.
    pub(crate) fn reported(
        &mut self,
        node: usize,
        epoch: Epoch,
        view: &Journal,
        to: Offset,
    ) -> bool {
        let known = self.log.end().min(to);
        let fits = view.chain_at(known);
        // A later log start comes from a snapshot, which is checked when it is loaded.
        law!(
            fits == self.log.chain_at(known) || view.base() > known,
            "{node} has another history below {known}"
        );
        let new_batches = view.range(self.log.end(), to);
        let is_new = !new_batches.is_empty();
        if is_new {
            self.ends.insert(epoch, to);
        }
        for (batch, _) in new_batches {
            self.log.push(batch.clone());
        }
        law!(
            self.log.end() >= to,
            "{node}: no node has the records below {to}"
        );
        law!(
            self.log.chain_at(to).is_some(),
            "{node}: {to} is inside a batch"
        );
        is_new
    }

    /// A snapshot contains only committed records.
    pub(crate) fn holds(&self, node: usize, end: Offset, epoch: Epoch, chain: u64) {
        law!(
            end <= self.log.end(),
            "{node} has a snapshot up to {end}, which is not committed"
        );
        law!(
            self.log.chain_at(end) == Some(chain) && self.log.epoch_below(end) == Some(epoch),
            "{node} has a snapshot of another history, up to {end} in {epoch}"
        );
    }

    /// A leader has all records that were committed in older epochs. A newer leader may have
    /// committed more meanwhile.
    pub(crate) fn leads(&self, node: usize, epoch: Epoch, view: &Journal) {
        let older = self.ends.range(..epoch).map(|(_, end)| *end);
        let end = older.max().unwrap_or(Offset::ZERO);
        law!(
            view.chain_at(end) == self.log.chain_at(end),
            "{node} leads without the committed records below {end}: its log ends at {}",
            view.end()
        );
    }

    /// The end of the committed records that this log protects.
    pub(crate) fn held_by(&self, log: &Journal) -> Offset {
        let ends = self.ends.range(..=log.last_epoch()).map(|(_, end)| *end);
        let limit = ends.max().unwrap_or(Offset::ZERO);
        let ends = self.log.batches().rev().map(|batch| batch.end);
        let mut shared = ends.filter(|end| log.chain_at(*end) == self.log.chain_at(*end));
        shared.next().unwrap_or(Offset::ZERO).min(limit)
    }

    /// The records after `end` are lost. Returns the first batch of them.
    pub(crate) fn forfeit(&mut self, end: Offset) -> Lost {
        let mut commits = self.ends.iter().filter(|(_, it)| **it > end);
        let (epoch, _) = commits.next().expect("later records are committed");
        let (batch, chain) = self.log.range(end, self.log.end())[0].clone();
        let lost = Lost {
            end: batch.end,
            chain,
            committed_in: *epoch,
        };
        self.log.truncate(end);
        self.ends.values_mut().for_each(|it| *it = end.min(*it));
        lost
    }

    /// The hash of the committed log up to `offset`.
    pub(crate) fn chain_at(&self, offset: Offset) -> Option<u64> {
        match offset {
            Offset::ZERO => Some(NOTHING),
            offset => self.log.chain_at(offset),
        }
    }

    pub(crate) fn end(&self) -> Offset {
        self.log.end()
    }

    /// The committed batch with the record `offset`.
    pub(crate) fn batch(&self, offset: Offset) -> Option<Arc<Batch>> {
        let found = self.log.read(offset, offset.next(), 0);
        found.into_iter().next()
    }
}
