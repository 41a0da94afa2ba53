//! Invariants of one node, checked after every call.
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

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: State = State {
        epoch: Epoch(5),
        start: Offset(10),
        snapshot: Some(Offset(20)),
        high_watermark: Some(Offset(30)),
        durable_end: Offset(40),
        end: Offset(50),
        is_only_voter: false,
        led: Some((Epoch(5), Offset(25))),
    };

    fn changed(change: fn(&mut State)) -> State {
        let mut state = LEADER;
        change(&mut state);
        state
    }

    #[test]
    fn offsets_out_of_order_are_invalid() {
        assert!(LEADER.is_valid());
        let changes: [fn(&mut State); 7] = [
            |it| it.start = Offset(21),
            |it| it.snapshot = None,
            |it| it.snapshot = Some(Offset(31)),
            |it| it.high_watermark = Some(Offset(51)),
            |it| (it.is_only_voter, it.high_watermark) = (true, Some(Offset(41))),
            |it| it.durable_end = Offset(9),
            |it| it.durable_end = Offset(51),
        ];
        for state in changes.map(changed) {
            assert!(!state.is_valid(), "{state:?}");
        }
    }

    #[test]
    fn state_moves_back_only_by_a_truncation_of_uncommitted_records() {
        let allowed: [fn(&mut State); 3] = [
            |it| (it.durable_end, it.end) = (Offset(30), Offset(30)),
            |it| (it.epoch, it.led) = (Epoch(6), Some((Epoch(6), Offset(50)))),
            |it| it.snapshot = Some(Offset(30)),
        ];
        for next in allowed.map(changed) {
            assert!(LEADER.may_become(&next), "{next:?}");
        }
        let forbidden: [fn(&mut State); 9] = [
            |it| it.epoch = Epoch(4),
            |it| it.start = Offset(9),
            |it| it.high_watermark = Some(Offset(29)),
            |it| it.durable_end = Offset(39),
            |it| it.end = Offset(49),
            |it| (it.durable_end, it.end) = (Offset(29), Offset(29)),
            |it| it.led = Some((Epoch(5), Offset(26))),
            |it| it.snapshot = Some(Offset(19)),
            |it| it.snapshot = Some(Offset(31)),
        ];
        for next in forbidden.map(changed) {
            assert!(!LEADER.may_become(&next), "{next:?}");
        }
    }
}
