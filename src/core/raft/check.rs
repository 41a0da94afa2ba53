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

/// The values of a node that the invariants are about.
#[derive(Clone, Copy, Debug)]
pub(super) struct CheckedState {
    pub(super) epoch: Epoch,
    /// The log start offset.
    pub(super) start: Offset,
    /// The end offset of the newest snapshot.
    pub(super) snapshot: Option<Offset>,
    pub(super) high_watermark: Option<Offset>,
    pub(super) durable_end: Offset,
    /// The log end offset.
    pub(super) end: Offset,
    pub(super) leads_as_only_voter: bool,
    /// The epoch that this node leads, with its first offset.
    pub(super) led_epoch: Option<(Epoch, Offset)>,
}

impl CheckedState {
    /// Whether the offsets have the order that the invariants demand.
    fn is_valid(&self) -> bool {
        let is_start_covered = match self.snapshot {
            Some(snapshot) => self.start <= snapshot,
            None => self.start == Offset::ZERO,
        };

        is_start_covered
            && (self.high_watermark.is_none() || self.snapshot <= self.high_watermark)
            && self.high_watermark <= Some(self.end)
            && (!self.leads_as_only_voter || self.high_watermark <= Some(self.durable_end))
            && (self.start..=self.end).contains(&self.durable_end)
    }

    /// Whether one input may change this state into `next`.
    fn may_become(&self, next: &Self) -> bool {
        let moves_forward = next.epoch >= self.epoch
            && next.start >= self.start
            && next.high_watermark >= self.high_watermark;

        let is_restarted = next.start > self.start && next.start == next.end;
        let is_truncated = next.end < self.end && next.durable_end == next.end;
        let keeps_records = next.durable_end >= self.durable_end && next.end >= self.end;
        let keeps_committed_records = self.high_watermark.max(self.snapshot) <= Some(next.end);

        let keeps_epoch_start = match (self.led_epoch, next.led_epoch) {
            (Some((epoch, start)), Some((next_epoch, next_start))) if epoch == next_epoch => {
                start == next_start
            }
            _ => true,
        };

        let is_new_snapshot_valid =
            next.snapshot > self.snapshot && next.snapshot <= next.high_watermark;

        moves_forward
            && (keeps_records || is_restarted || is_truncated)
            && keeps_committed_records
            && keeps_epoch_start
            && (next.snapshot == self.snapshot || is_new_snapshot_valid)
    }

    /// Panics if this state is invalid, or cannot follow the `previous` one: that is a bug, and a
    /// restart is safer than continuing.
    pub(super) fn check(self, previous: Option<Self>) {
        assert!(
            self.is_valid() && previous.is_none_or(|previous| previous.may_become(&self)),
            "{previous:?} -> {self:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: CheckedState = CheckedState {
        epoch: Epoch(5),
        start: Offset(10),
        snapshot: Some(Offset(20)),
        high_watermark: Some(Offset(30)),
        durable_end: Offset(40),
        end: Offset(50),
        leads_as_only_voter: false,
        led_epoch: Some((Epoch(5), Offset(25))),
    };

    fn changed(change: fn(&mut CheckedState)) -> CheckedState {
        let mut state = LEADER;
        change(&mut state);
        state
    }

    #[test]
    fn offsets_out_of_order_are_invalid() {
        assert!(LEADER.is_valid());
        let changes: [fn(&mut CheckedState); 7] = [
            |it| it.start = Offset(21),
            |it| it.snapshot = None,
            |it| it.snapshot = Some(Offset(31)),
            |it| it.high_watermark = Some(Offset(51)),
            |it| (it.leads_as_only_voter, it.high_watermark) = (true, Some(Offset(41))),
            |it| it.durable_end = Offset(9),
            |it| it.durable_end = Offset(51),
        ];
        for state in changes.map(changed) {
            assert!(!state.is_valid(), "{state:?}");
        }
    }

    #[test]
    fn state_moves_back_only_by_a_truncation_of_uncommitted_records() {
        let allowed: [fn(&mut CheckedState); 3] = [
            |it| (it.durable_end, it.end) = (Offset(30), Offset(30)),
            |it| (it.epoch, it.led_epoch) = (Epoch(6), Some((Epoch(6), Offset(50)))),
            |it| it.snapshot = Some(Offset(30)),
        ];
        for next in allowed.map(changed) {
            assert!(LEADER.may_become(&next), "{next:?}");
        }
        let forbidden: [fn(&mut CheckedState); 9] = [
            |it| it.epoch = Epoch(4),
            |it| it.start = Offset(9),
            |it| it.high_watermark = Some(Offset(29)),
            |it| it.durable_end = Offset(39),
            |it| it.end = Offset(49),
            |it| (it.durable_end, it.end) = (Offset(29), Offset(29)),
            |it| it.led_epoch = Some((Epoch(5), Offset(26))),
            |it| it.snapshot = Some(Offset(19)),
            |it| it.snapshot = Some(Offset(31)),
        ];
        for next in forbidden.map(changed) {
            assert!(!LEADER.may_become(&next), "{next:?}");
        }
    }
}
