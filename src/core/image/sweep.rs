//! Garbage collection ("sweep") for the pools of interned values.
//!
//! A sweep first marks the values that partitions use and then drops the others. Used values keep
//! their ids, so no partition changes. Each replayed record runs a small part of the sweep, which
//! is safe for two reasons:
//!
//! * A value that is interned during a sweep is marked. So a partition that changes after the
//!   marking has passed it still refers only to marked values.
//! * Unused [`RareFields`] values are dropped before the lists to which they refer.
//!
//! A sweep starts when a pool has doubled since the last sweep, plus an allowance that includes one
//! value for every sixteen partitions. This limits both the cost per record and the number of
//! unused values. Each clone of an image keeps its values and has its own sweep progress.

use super::directories::DirectoryRef;
use super::rows::{ISR_EQUALS_REPLICAS, PartitionRow, Pools, RareFields, Topic};
use super::topics::{Sweep, Topics};

/// The number of partitions whose values are marked as used per replayed record. A topic is always
/// marked completely, so the number can be exceeded.
const ROWS_MARKED_PER_RECORD: usize = 64;
/// How many values of each pool are checked, and dropped if unused, per replayed record.
const VALUES_CHECKED_PER_RECORD: usize = 32;

impl Topics {
    /// Starts or continues a sweep, the incremental garbage collection of the pools. Called after
    /// every change of a partition.
    pub(super) fn sweep_if_due(&mut self) {
        match self.sweep {
            Sweep::Idle if self.is_overgrown() => {
                self.pools.replicas.begin_sweep();
                self.pools.broker_lists.begin_sweep();
                self.pools.directories.begin_sweep();
                self.pools.rare_fields.begin_sweep();
                self.sweep = Sweep::Marking { slot: 0 };
            }
            Sweep::Idle => {}
            Sweep::Marking { slot } => self.mark_next_rows(slot),
            Sweep::Dropping => self.drop_next_values(),
        }
    }

    /// Drops the next unmarked values of the pools, and ends the sweep after the last one.
    fn drop_next_values(&mut self) {
        let pools = &mut self.pools;
        let count = VALUES_CHECKED_PER_RECORD;

        // `RareFields` values refer to lists, so their pool is swept first.
        if !pools.rare_fields.drop_next_unmarked::<RareFields>(count) {
            return;
        }

        // `&=` does not short-circuit, so all three pools advance in each call.
        let mut is_done = pools.broker_lists.drop_next_unmarked::<[i32]>(count);
        is_done &= pools.replicas.drop_next_unmarked::<[i32]>(count);
        is_done &= pools
            .directories
            .drop_next_unmarked::<[DirectoryRef]>(count);
        if is_done {
            // This reads all partitions, as the sweep has done too.
            debug_assert_eq!(self.check_pools(), Ok(()));
            self.sweep = Sweep::Idle;
        }
    }

    /// Calls [`Self::sweep_if_due`] once for each of `count` changed partitions.
    pub(super) fn sweep_for_rows(&mut self, count: usize) {
        if self.sweep != Sweep::Idle || self.is_overgrown() {
            (0..count).for_each(|_| self.sweep_if_due());
        }
    }

    /// Whether any pool has grown enough for a new sweep.
    fn is_overgrown(&self) -> bool {
        let partition_count = self.tallies.partition_count;
        let pools = &self.pools;
        pools.broker_lists.is_sweep_due(partition_count)
            || pools.replicas.is_sweep_due(partition_count)
            || pools.directories.is_sweep_due(partition_count)
            || pools.rare_fields.is_sweep_due(partition_count)
    }

    /// Marks the interned values of the next partitions as used, from the topic in `slot` on. After
    /// the last topic, the sweep moves on to dropping the unmarked values.
    fn mark_next_rows(&mut self, mut slot: usize) {
        let mut marked_row_count = 0;
        while marked_row_count < ROWS_MARKED_PER_RECORD && slot < self.slots.range().end {
            let topic = self.slots.get(slot);
            let pools = &mut self.pools;
            for (_, row) in topic.into_iter().flat_map(Topic::rows) {
                marked_row_count += 1;
                pools.replicas.mark_live(row.replicas);
                pools.broker_lists.mark_live(isr_list_id(row));
                pools.rare_fields.mark_live(row.rare_fields);
            }
            slot += 1;
        }
        if slot < self.slots.range().end {
            self.sweep = Sweep::Marking { slot };
            return;
        }

        // The values of all partitions are marked. Marked `RareFields` values refer to lists and
        // directories, which must be marked too.
        let Pools {
            replicas,
            broker_lists: lists,
            directories,
            rare_fields,
            ..
        } = &mut self.pools;
        for (id, fields) in rare_fields.values().enumerate() {
            if rare_fields.is_live(id) {
                directories.mark_live(fields.directories);
                for list_id in fields.broker_list_ids() {
                    lists.mark_live(list_id);
                }
            }
        }

        rare_fields.begin_drops();
        replicas.begin_drops();
        lists.begin_drops();
        directories.begin_drops();
        self.sweep = Sweep::Dropping;
    }

    /// Finds the pool ids that are in use, in one pass over all partitions.
    fn used_ids(&self) -> UsedIds {
        let pools = &self.pools;
        let mut used_ids = UsedIds {
            replicas: pools.replicas.empty_marks(),
            lists: pools.broker_lists.empty_marks(),
            directories: pools.directories.empty_marks(),
            rare_fields: pools.rare_fields.empty_marks(),
        };

        for (_, row) in self.slots.iter().flat_map(Topic::rows) {
            used_ids.replicas[row.replicas as usize] = true;
            used_ids.lists[isr_list_id(row) as usize] = true;
            used_ids.rare_fields[row.rare_fields as usize] = true;
        }

        let fields_with_marks = pools.rare_fields.values().zip(&used_ids.rare_fields);
        for (fields, _) in fields_with_marks.filter(|(_, is_used)| **is_used) {
            used_ids.directories[fields.directories as usize] = true;
            for id in fields.broker_list_ids() {
                used_ids.lists[id as usize] = true;
            }
        }
        used_ids
    }

    /// Checks that the pools contain all used values and not too many others.
    pub(super) fn check_pools(&self) -> Result<(), String> {
        let used_ids = self.used_ids();
        let pools = &self.pools;
        let is_sweep_overdue = self.sweep == Sweep::Idle && self.is_overgrown();
        let checks = [
            ("replicas", pools.replicas.has_all(&used_ids.replicas)),
            ("lists", pools.broker_lists.has_all(&used_ids.lists)),
            (
                "directories",
                pools.directories.has_all(&used_ids.directories),
            ),
            (
                "other fields",
                pools.rare_fields.has_all(&used_ids.rare_fields),
            ),
        ];

        for (name, has_all) in checks {
            if !has_all || is_sweep_overdue {
                return Err(format!(
                    "pool of {name}: has all used values: {has_all}, overgrown: {is_sweep_overdue}"
                ));
            }
        }
        Ok(())
    }
}

/// The id of the row's ISR in [`Pools::broker_lists`]. An ISR that equals the replicas is not
/// stored there, and gets the id of the empty list.
const fn isr_list_id(row: &PartitionRow) -> u32 {
    if row.isr == ISR_EQUALS_REPLICAS {
        0
    } else {
        row.isr
    }
}

/// For every id of each pool, whether a partition uses it.
struct UsedIds {
    replicas: Vec<bool>,
    lists: Vec<bool>,
    directories: Vec<bool>,
    rare_fields: Vec<bool>,
}
