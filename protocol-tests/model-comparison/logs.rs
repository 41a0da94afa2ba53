//! The replicas of the model brokers.

use kraftd_core::types::Uuid;
use kraftd_harness::true_log::{Entry, TrueLog};

pub(crate) const TOPIC: Uuid = Uuid::from_u128(0x70);

/// A bit for each message.
pub(crate) type Messages = u32;

/// What all replicas of a partition have in common.
#[derive(Clone, Copy, Default)]
pub(crate) struct History {
    /// The leader epoch of each message.
    pub epochs: [i32; Messages::BITS as usize],
    pub expired: Messages,
    /// Compaction has removed these from the leader's log.
    pub cleaned: Messages,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Replica {
    /// With the deleted ones.
    pub log: Messages,
    pub flushed: Messages,
    /// Those below the log start.
    pub deleted: Messages,
    /// Those below the high watermark, and below its checkpoint.
    pub committed: Messages,
    pub checkpoint: Messages,
    /// See [`Entry::is_unseen`].
    pub unseen: Messages,
    /// See [`Entry::is_missing`].
    pub missing: Messages,
}

/// All but the newest one.
pub(crate) fn older(messages: Messages) -> Messages {
    messages
        .checked_ilog2()
        .map_or(0, |last| messages ^ 1 << last)
}

impl Replica {
    pub(crate) const fn kept(&self) -> Messages {
        self.log & !self.deleted & !self.missing
    }

    /// Truncates, appends, and adopts the leader's log start.
    pub(crate) const fn follow(&mut self, leader: &Self, history: &History) {
        self.unseen |= leader.log & !self.log & history.cleaned;
        self.missing = (self.missing & leader.log) | (leader.missing & !self.log);
        self.log = leader.log;
        self.deleted |= leader.deleted;
        self.committed = leader.committed;
    }

    pub(crate) fn truth(&self, history: &History) -> TrueLog {
        let bits = (0..Messages::BITS).filter(|bit| self.log >> bit & 1 == 1);
        let entries = bits.map(|bit| Entry {
            epoch: history.epochs[bit as usize],
            id: bit.into(),
            is_expired: history.expired >> bit & 1 == 1,
            is_unseen: self.unseen >> bit & 1 == 1,
            is_missing: self.missing >> bit & 1 == 1,
            is_cleaned: (self.unseen & history.cleaned) >> bit & 1 == 1,
            bytes: 1,
        });
        TrueLog {
            entries: entries.collect(),
            start: (self.log & self.deleted).count_ones() as usize,
            watermark: (self.log & self.committed).count_ones() as usize,
            is_compacted: history.cleaned != 0,
            // The first segment stays on disk for a while after its deletion.
            is_unsearchable: self.log & self.deleted != 0,
        }
    }
}
