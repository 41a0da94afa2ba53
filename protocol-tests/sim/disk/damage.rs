//! Loss of completed writes, where a quorum tolerates it.
//!
//! * Bit rot: a batch of the log is damaged, so all later records are lost, even committed ones,
//!   and the node must not vote. Recovery stores the end of the damaged log; otherwise a crash
//!   during the restoration could make the log look complete.
//! * A restored directory: an operator restores an older copy of the directory, with an older vote.
//!   The node cannot detect it. A quorum tolerates it only if a majority of the others has all
//!   records, and no election can follow in the epoch of the lost vote.
//! * A lost `quorum-state`: the operator accepts the loss (`--accept-lost-vote`), with the same
//!   condition for the vote.
//! * A deleted directory, with both conditions.

use kraftd::types::{Offset, OffsetAndEpoch, SplitMix};

use super::Disk;

impl Disk {
    /// Damages a committed batch after the newest snapshot. Returns the new log end.
    pub(crate) fn rot(&mut self, rng: &mut SplitMix) -> Option<Offset> {
        let commit = self.commit?.offset;
        let from = self.newest().map_or(Offset::ZERO, |(id, _)| id.offset);
        let valid: Vec<Offset> = self
            .durable
            .batches()
            .map(|batch| batch.first)
            .filter(|first| (from..commit).contains(first))
            .collect();
        let at = rng.below(valid.len() as u64) as usize;
        let end = *valid.get(at)?;
        let damaged_end = OffsetAndEpoch {
            offset: self.durable.end(),
            epoch: self.durable.last_epoch(),
        };
        // A log that is not restored yet had a later end before.
        self.damaged_end = self.damaged_end.max(Some(damaged_end));
        self.durable.truncate(end);
        self.recover();
        Some(end)
    }

    pub(crate) fn lose_vote(&mut self) {
        self.quorum_state = None;
    }

    /// A backup of the stopped node.
    pub(crate) fn copy(&self) -> Self {
        let mut copy = self.clone();
        copy.queue.clear();
        copy.busy = 0;
        copy.recover();
        copy
    }
}
