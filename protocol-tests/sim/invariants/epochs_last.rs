//! One wrong clock does not use up the epochs. Among three or more voters it does not move a jump.
//! Among fewer it costs less than two years of epochs. The epochs of partitions stay near the epoch
//! of the quorum.

use kraftd_core::records::Record;
use kraftd_core::types::{Epoch, Timestamp};

const YEAR_S: i64 = 365 * 86_400;

/// A jump that the clocks do not allow adds this much, and an election one more.
const DISTANCE_MAX: i32 = 10_001;

/// A node enters `epoch` at the true time `now`, when `top` was the highest epoch.
pub(crate) fn enters(node: usize, (top, epoch): (Epoch, Epoch), now: Timestamp, voters: usize) {
    let allowed_s = if voters < 3 { 2 * YEAR_S } else { 1 };
    let ahead_s = (epoch.time().0 - now.0) / 1_000;
    invariant!(
        ahead_s <= allowed_s || epoch.0 <= top.0.saturating_add(DISTANCE_MAX),
        "{node} jumps from {top} to {epoch}, which is {ahead_s} s ahead of the true time"
    );
}

/// A committed record of `epoch`.
pub(crate) fn record(record: &Record, epoch: Epoch) {
    if let Record::Partition(it) = record {
        let highest = it.leader_epoch.max(it.partition_epoch);
        invariant!(
            highest <= epoch.0.saturating_add(10 * DISTANCE_MAX),
            "the leader of {epoch} skips too far: {record:?}"
        );
    }
}
