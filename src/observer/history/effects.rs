//! How the lines of the history count the changes of partitions.

use std::sync::Arc;

use kraftd_core::image::diff::PartitionField;
use kraftd_core::image::{FoundPartition, Partition, PartitionValue};
use kraftd_core::records::audit::Audit;
use kraftd_core::types::{Offset, Timestamp};
use smallvec::SmallVec;

use super::change::{PartitionChange, isr_change};

/// The effects that are counted, each as a noun and the words after it. The counts are of changes,
/// not of partitions: one ISR can expand twice.
pub(super) const EFFECTS: [(&str, &str); 11] = [
    ("leader", " moved"),
    ("partition", " offline"),
    ("leader", " elected"),
    ("partition", " added"),
    ("replica list", " changed"),
    ("ISR shrink", ""),
    ("ISR expansion", ""),
    ("other partition change", ""),
    ("reassignment", " began"),
    ("reassignment", " completed"),
    ("reassignment", " cancelled"),
];
pub(super) const LEADER_MOVED: usize = 0;
pub(super) const OFFLINE: usize = 1;
const ELECTED: usize = 2;
const ADDED: usize = 3;
const REPLICAS_CHANGED: usize = 4;
pub(super) const ISR_SHRINK: usize = 5;
const ISR_EXPANSION: usize = 6;
const OTHER: usize = 7;
pub(super) const BEGAN: usize = 8;
pub(super) const COMPLETED: usize = 9;
const CANCELLED: usize = 10;

pub(super) type BrokerIds = SmallVec<i32, 4>;

/// The effect of one change of a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Effect {
    /// The position in [`EFFECTS`].
    pub(super) kind: usize,
    /// The ISR has lost members, and won none.
    pub(super) shrinks_isr: bool,
}

impl Effect {
    pub(super) fn of(change: &PartitionChange) -> Self {
        let Some((old, new)) = change.values.both() else {
            return Self {
                kind: ADDED,
                shrinks_isr: false,
            };
        };

        let plain = Self::of_leader_and_isr((old.leader, &old.isr), (new.leader, &new.isr));
        let kind = match (plain.kind, reassignment(old, new)) {
            (OFFLINE | ELECTED, _) | (LEADER_MOVED, None) => plain.kind,
            (_, Some(step)) => step,
            _ if change.fields.contains(&PartitionField::Replicas) => REPLICAS_CHANGED,
            _ => plain.kind,
        };
        Self { kind, ..plain }
    }

    fn of_leader_and_isr(
        (old_leader, old_isr): (i32, &[i32]),
        (new_leader, new_isr): (i32, &[i32]),
    ) -> Self {
        let (has_lost, has_won) = isr_change(old_isr, new_isr);
        let shrinks_isr = has_lost && !has_won;
        let kind = match (old_leader, new_leader) {
            (0.., -1) => OFFLINE,
            (-1, 0..) => ELECTED,
            _ if old_leader != new_leader => LEADER_MOVED,
            _ if shrinks_isr => ISR_SHRINK,
            _ if has_won && !has_lost => ISR_EXPANSION,
            _ => OTHER,
        };
        Self { kind, shrinks_isr }
    }
}

/// The position in [`EFFECTS`] of a change that begins or ends a reassignment.
fn reassignment(old: &PartitionValue, new: &PartitionValue) -> Option<usize> {
    let is_moving = |state: &PartitionValue| !state.adding.is_empty() || !state.removing.is_empty();
    if is_moving(new) {
        return (old.adding != new.adding || old.removing != new.removing).then_some(BEGAN);
    }

    let is_as_planned = |id: &i32| new.replicas.contains(id) != old.removing.contains(id);
    is_moving(old).then(|| {
        if old.replicas.iter().all(is_as_planned) {
            COMPLETED
        } else {
            CANCELLED
        }
    })
}

/// A change of a partition's leader, ISR or ELR that has no event, with what its line needs.
#[derive(Clone, Debug)]
pub struct CountedChange {
    pub(super) offset: Offset,
    pub(super) time: Timestamp,
    pub(super) by: Option<Arc<Audit>>,
    pub(super) topic: Arc<str>,
    pub(super) replicas: BrokerIds,
    pub(super) effect: Effect,
}

/// A partition before a change that is only counted.
#[derive(Debug)]
pub(super) struct EarlierState {
    key: [u32; 4],
    leader: i32,
    isr: BrokerIds,
}

impl EarlierState {
    pub(super) fn of(partition: Partition<'_>) -> Self {
        Self {
            key: partition.state_key(),
            leader: partition.leader(),
            isr: partition.isr().into(),
        }
    }

    /// The change to the state `now`. `None` if only the epochs differ, which no line counts.
    pub(super) fn change_to(
        &self,
        now: FoundPartition<'_>,
        offset: Offset,
        time: Timestamp,
    ) -> Option<CountedChange> {
        let FoundPartition { topic, state, .. } = now;
        (state.state_key() != self.key).then(|| CountedChange {
            offset,
            time,
            by: None,
            topic: topic.shared_name(),
            replicas: state.replicas().into(),
            effect: Effect::of_leader_and_isr(
                (self.leader, &self.isr),
                (state.leader(), state.isr()),
            ),
        })
    }
}
