//! How the lines of the history count the changes of partitions.

use kraftd_core::image::PartitionValue;
use kraftd_core::image::diff::PartitionField;

use super::change::PartitionChange;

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
const LEADER_ELECTED: usize = 2;
const PARTITION_ADDED: usize = 3;
const REPLICAS_CHANGED: usize = 4;
pub(super) const ISR_SHRINK: usize = 5;
const ISR_EXPANSION: usize = 6;
const OTHER_CHANGE: usize = 7;
pub(super) const REASSIGNMENT_BEGAN: usize = 8;
pub(super) const REASSIGNMENT_COMPLETED: usize = 9;
const REASSIGNMENT_CANCELLED: usize = 10;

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
                kind: PARTITION_ADDED,
                shrinks_isr: false,
            };
        };

        let (has_lost, has_won) = change.isr_change();
        let shrinks_isr = has_lost && !has_won;
        let kind = match (old.leader, new.leader, reassignment_effect(old, new)) {
            (0.., -1, _) => OFFLINE,
            (-1, 0.., _) => LEADER_ELECTED,
            (_, _, Some(step)) => step,
            _ if old.leader != new.leader => LEADER_MOVED,
            _ if change.fields.contains(&PartitionField::Replicas) => REPLICAS_CHANGED,
            _ if shrinks_isr => ISR_SHRINK,
            _ if has_won && !has_lost => ISR_EXPANSION,
            _ => OTHER_CHANGE,
        };
        Self { kind, shrinks_isr }
    }

    /// Whether the partition is new, or has got another target for its replicas.
    pub(super) const fn changes_assignment(self) -> bool {
        matches!(
            self.kind,
            PARTITION_ADDED | REPLICAS_CHANGED | REASSIGNMENT_BEGAN | REASSIGNMENT_CANCELLED
        )
    }
}

/// The position in [`EFFECTS`] of a change that begins or ends a reassignment.
fn reassignment_effect(old: &PartitionValue, new: &PartitionValue) -> Option<usize> {
    let is_moving = |state: &PartitionValue| !state.adding.is_empty() || !state.removing.is_empty();
    if is_moving(new) {
        return (old.adding != new.adding || old.removing != new.removing)
            .then_some(REASSIGNMENT_BEGAN);
    }

    let is_as_planned = |id: &i32| new.replicas.contains(id) != old.removing.contains(id);
    is_moving(old).then(|| {
        if old.replicas.iter().all(is_as_planned) {
            REASSIGNMENT_COMPLETED
        } else {
            REASSIGNMENT_CANCELLED
        }
    })
}
