//! Invariants of one node, checked after every call in debug builds.
//!
//! ```text
//! start <= end of the newest snapshot <= high watermark <= end
//! start > 0                       only with a snapshot of the deleted records
//! start <= durable end <= end
//! high watermark <= durable end   if this node leads as the only voter
//! epoch, start, high watermark    never decrease
//! end, durable end                decrease only if the log is truncated or replaced by a snapshot,
//!                                 and the end never below the high watermark or a snapshot
//! first offset of an epoch        never changes while this node leads it
//! ```

use crate::types::{Epoch, Offset};

#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    pub(super) epoch: Epoch,
    pub(super) start: Offset,
    pub(super) snapshot: Option<Offset>,
    pub(super) high_watermark: Option<Offset>,
    pub(super) durable_end: Offset,
    pub(super) end: Offset,
    pub(super) is_only_voter: bool,
    /// The epoch that this node leads, with its first offset.
    pub(super) led: Option<(Epoch, Offset)>,
}

impl State {
    fn is_valid(&self) -> bool {
        let is_start_covered = match self.snapshot {
            Some(snapshot) => self.start <= snapshot,
            None => self.start == Offset::ZERO,
        };
        is_start_covered
            && (self.high_watermark.is_none() || self.snapshot <= self.high_watermark)
            && self.high_watermark <= Some(self.end)
            && (!self.is_only_voter || self.high_watermark <= Some(self.durable_end))
            && (self.start..=self.end).contains(&self.durable_end)
    }

    fn may_become(&self, next: &Self) -> bool {
        let is_restarted = next.start > self.start && next.start == next.end;
        let is_truncated = next.end < self.end && next.durable_end == next.end;
        let same_epoch_led = self.led.zip(next.led).filter(|(old, new)| old.0 == new.0);
        next.epoch >= self.epoch
            && next.start >= self.start
            && next.high_watermark >= self.high_watermark
            && (is_restarted
                || is_truncated
                || (next.durable_end >= self.durable_end && next.end >= self.end))
            && self.high_watermark.max(self.snapshot) <= Some(next.end)
            && same_epoch_led.is_none_or(|(old, new)| old == new)
            && (next.snapshot == self.snapshot
                || (next.snapshot > self.snapshot && next.snapshot <= next.high_watermark))
    }
}

#[derive(Debug, Default)]
pub(super) struct Invariants {
    previous: Option<State>,
}

impl Invariants {
    /// Panics if an invariant is violated: that is a bug, and a restart is safer than continuing.
    pub(super) fn check(&mut self, state: State) {
        let previous = self.previous.replace(state);
        assert!(
            state.is_valid() && previous.is_none_or(|previous| previous.may_become(&state)),
            "{previous:?} -> {state:?}"
        );
    }
}
