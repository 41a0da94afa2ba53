//! Two logs with a batch of the same end and epoch are equal up to there. This includes logs that
//! were lost in a crash, and records that were served before they were durable.

use std::collections::BTreeMap;

use kraftd::types::{Epoch, Offset};

use crate::codec::Batch;

/// The hash of each log at each batch end.
#[derive(Debug, Default)]
pub(crate) struct Law {
    chains: BTreeMap<(Offset, Epoch), u64>,
}

impl Law {
    /// `chain` is the hash of the node's log up to the end of `batch`.
    pub(crate) fn appended(&mut self, node: usize, batch: &Batch, chain: u64) {
        let known = *self.chains.entry((batch.end, batch.epoch)).or_insert(chain);
        law!(
            known == chain,
            "{node} has another history up to {} in {}",
            batch.end,
            batch.epoch
        );
    }
}
