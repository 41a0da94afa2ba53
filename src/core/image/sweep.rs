//! Removes unused values from the pools.
//!
//! A sweep first marks the values that rows use and then drops the others. It keeps the ids of used
//! values and changes no row. Each replayed record runs a small part of it, which is safe for two
//! reasons:
//!
//! * A value that is interned during a sweep is marked. So rows that change after they were checked
//!   contain only marked values.
//! * The [`RareFields`] values of rows are dropped before the lists to which they refer.
//!
//! A sweep starts when the new values of a pool outnumber those that the last sweep kept, plus one
//! for every sixteen rows. This limits both the cost per record and the number of unused values.
//! Clones of an image keep their values and their own progress of the sweep.

use super::directories::DirectoryRef;
use super::rows::{ISR_EQUALS_REPLICAS, PartitionRow, Pools, RareFields, Topic};
use super::topics::{Sweep, Topics};

/// The number of rows to mark per replayed record. A step always finishes its last topic.
const ROWS_PER_STEP: usize = 64;
/// The number of values of each pool to check per replayed record.
const VALUES_PER_STEP: usize = 32;

impl Topics {
    /// Starts or continues a sweep; called after every change of a row.
    pub(super) fn sweep_if_due(&mut self) {
        match self.sweep {
            Sweep::Idle if self.is_overgrown() => {
                self.pools.replicas.begin_sweep();
                self.pools.lists.begin_sweep();
                self.pools.directories.begin_sweep();
                self.pools.rare_fields.begin_sweep();
                self.sweep = Sweep::Marking { slot: 0 };
            }
            Sweep::Idle => {}
            Sweep::Marking { slot } => self.mark_next_rows(slot),
            Sweep::Dropping => {
                // The lists wait until the `RareFields` values are swept, which refer to them. Then
                // `&` lets all three pools advance in each step.
                let pools = &mut self.pools;
                let is_done = pools.rare_fields.drop_some::<RareFields>(VALUES_PER_STEP)
                    && pools.lists.drop_some::<[i32]>(VALUES_PER_STEP)
                        & pools.replicas.drop_some::<[i32]>(VALUES_PER_STEP)
                        & pools
                            .directories
                            .drop_some::<[DirectoryRef]>(VALUES_PER_STEP);
                if is_done {
                    self.sweep = Sweep::Idle;
                }
            }
        }
    }

    /// Runs one step of the sweep for each of `count` changed rows.
    pub(super) fn sweep_for_rows(&mut self, count: usize) {
        if self.sweep != Sweep::Idle || self.is_overgrown() {
            (0..count).for_each(|_| self.sweep_if_due());
        }
    }

    /// Whether any pool has grown enough for a new sweep.
    fn is_overgrown(&self) -> bool {
        let rows = self.partition_count();
        let pools = &self.pools;
        pools.lists.is_sweep_due(rows)
            || pools.replicas.is_sweep_due(rows)
            || pools.directories.is_sweep_due(rows)
            || pools.rare_fields.is_sweep_due(rows)
    }

    /// Marks the values of the next rows, from the topic in `slot` on. After the last topic, it
    /// starts to drop the unmarked values.
    fn mark_next_rows(&mut self, mut slot: usize) {
        let mut marked_rows = 0;
        while marked_rows < ROWS_PER_STEP && slot < self.slot_range().end {
            let (topic, pools) = self.slot_and_pools(slot);
            for (_, row) in topic.into_iter().flat_map(Topic::rows) {
                marked_rows += 1;
                pools.replicas.mark_live(row.replicas);
                pools.lists.mark_live(isr_list_id(row));
                pools.rare_fields.mark_live(row.rare_fields);
            }
            slot += 1;
        }
        if slot < self.slot_range().end {
            self.sweep = Sweep::Marking { slot };
            return;
        }

        // All rows are marked. The lists and directories of the marked `RareFields` values are in
        // use too.
        let Pools {
            replicas,
            lists,
            directories,
            rare_fields: rest,
            ..
        } = &mut self.pools;
        for (id, fields) in rest.values().enumerate() {
            if rest.is_live(id) {
                directories.mark_live(fields.directories);
                for list in fields.lists() {
                    lists.mark_live(list);
                }
            }
        }

        rest.begin_drops();
        replicas.begin_drops();
        lists.begin_drops();
        directories.begin_drops();
        self.sweep = Sweep::Dropping;
    }

    /// Finds the ids that rows use, in one pass over all rows.
    fn used_ids(&self) -> UsedIds {
        let pools = &self.pools;
        let mut used = UsedIds {
            replicas: pools.replicas.unmarked(),
            lists: pools.lists.unmarked(),
            directories: pools.directories.unmarked(),
            rare_fields: pools.rare_fields.unmarked(),
        };

        for (_, row) in self.in_slot_order().flat_map(Topic::rows) {
            used.replicas[row.replicas as usize] = true;
            used.lists[isr_list_id(row) as usize] = true;
            used.rare_fields[row.rare_fields as usize] = true;
        }

        let rest = pools.rare_fields.values().zip(&used.rare_fields);
        for (fields, _) in rest.filter(|(_, is_used)| **is_used) {
            used.directories[fields.directories as usize] = true;
            for id in fields.lists() {
                used.lists[id as usize] = true;
            }
        }
        used
    }

    /// Checks that the pools contain all used values and not too many others.
    pub(super) fn check_pools(&self) -> Result<(), String> {
        let used = self.used_ids();
        let pools = &self.pools;
        let is_sweep_overdue = self.sweep == Sweep::Idle && self.is_overgrown();
        let checks = [
            ("replicas", pools.replicas.has_all(&used.replicas)),
            ("lists", pools.lists.has_all(&used.lists)),
            ("directories", pools.directories.has_all(&used.directories)),
            ("other fields", pools.rare_fields.has_all(&used.rare_fields)),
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

/// The id of the row's ISR in [`Pools::lists`]. An ISR that equals the replicas is not stored
/// there, and gets the id of the empty list.
const fn isr_list_id(row: &PartitionRow) -> u32 {
    if row.isr == ISR_EQUALS_REPLICAS {
        0
    } else {
        row.isr
    }
}

/// For every id of each pool, whether a row uses it.
struct UsedIds {
    replicas: Vec<bool>,
    lists: Vec<bool>,
    directories: Vec<bool>,
    rare_fields: Vec<bool>,
}
