//! Removes unused values from the pools.
//!
//! A sweep first marks the values that rows use and then drops the others. It keeps the ids of used
//! values and changes no row. Each replayed record runs a small part of it:
//!
//! * A value that is interned during a sweep is marked. So rows that change after they were checked
//!   contain only marked values.
//! * The other fields of rows are dropped before the lists to which they refer.
//!
//! A sweep starts when a pool has as many new values as there were used ones, and one for every
//! sixteen rows. This limits both the cost per record and the number of unused values. Clones of an
//! image keep their values and their own progress of the sweep.

use super::directories::Place;
use super::rows::{AS_REPLICAS, PartitionRow, Pools, Rest, Topic};
use super::topics::{Sweep, Topics};

/// The number of rows to mark per record. The last topic is always completed.
const ROWS: usize = 64;
/// The number of values of each pool to check per record.
const VALUES: usize = 32;

impl Topics {
    /// Starts or continues a sweep; called after every change of a row.
    pub(super) fn sweep_if_due(&mut self) {
        match self.sweep {
            Sweep::Idle if self.is_overgrown() => {
                self.pools.replicas.begin_sweep();
                self.pools.lists.begin_sweep();
                self.pools.directories.begin_sweep();
                self.pools.rest.begin_sweep();
                self.sweep = Sweep::Marking { slot: 0 };
            }
            Sweep::Idle => {}
            Sweep::Marking { slot } => self.mark_some(slot),
            Sweep::Dropping => {
                let pools = &mut self.pools;
                let done = pools.rest.drop_some::<Rest>(VALUES)
                    && pools.lists.drop_some::<[i32]>(VALUES)
                        & pools.replicas.drop_some::<[i32]>(VALUES)
                        & pools.directories.drop_some::<[Place]>(VALUES);
                if done {
                    self.sweep = Sweep::Idle;
                }
            }
        }
    }

    /// The same after a change of several rows.
    pub(super) fn sweep_for_rows(&mut self, count: usize) {
        if self.sweep != Sweep::Idle || self.is_overgrown() {
            (0..count).for_each(|_| self.sweep_if_due());
        }
    }

    fn is_overgrown(&self) -> bool {
        let (rows, pools) = (self.partition_count(), &self.pools);
        pools.lists.is_sweep_due(rows)
            || pools.replicas.is_sweep_due(rows)
            || pools.directories.is_sweep_due(rows)
            || pools.rest.is_sweep_due(rows)
    }

    fn mark_some(&mut self, mut slot: usize) {
        let mut rows = 0;
        while rows < ROWS && slot < self.slot_range().end {
            let (topic, pools) = self.slot_and_pools(slot);
            for (_, row) in topic.into_iter().flat_map(Topic::rows) {
                rows += 1;
                pools.replicas.mark_live(row.replicas);
                pools.lists.mark_live(own_isr(row));
                pools.rest.mark_live(row.rest);
            }
            slot += 1;
        }
        if slot < self.slot_range().end {
            self.sweep = Sweep::Marking { slot };
            return;
        }
        let Pools {
            replicas,
            lists,
            directories,
            rest,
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

    /// The ids that rows use.
    fn live(&self) -> Live {
        let pools = &self.pools;
        let mut live = Live {
            replicas: pools.replicas.unmarked(),
            lists: pools.lists.unmarked(),
            directories: pools.directories.unmarked(),
            rest: pools.rest.unmarked(),
        };
        for (_, row) in self.in_slot_order().flat_map(Topic::rows) {
            live.replicas[row.replicas as usize] = true;
            live.lists[own_isr(row) as usize] = true;
            live.rest[row.rest as usize] = true;
        }
        let rest = pools.rest.values().zip(&live.rest);
        for (fields, _) in rest.filter(|(_, live)| **live) {
            live.directories[fields.directories as usize] = true;
            for id in fields.lists() {
                live.lists[id as usize] = true;
            }
        }
        live
    }

    /// Checks that the pools contain all used values and not too many others.
    pub(super) fn check_pools(&self) -> Result<(), String> {
        let (live, pools) = (self.live(), &self.pools);
        let due = self.sweep == Sweep::Idle && self.is_overgrown();
        let checks = [
            ("replicas", pools.replicas.has_all(&live.replicas)),
            ("lists", pools.lists.has_all(&live.lists)),
            ("directories", pools.directories.has_all(&live.directories)),
            ("other fields", pools.rest.has_all(&live.rest)),
        ];
        for (name, has_all) in checks {
            if !has_all || due {
                return Err(format!(
                    "pool of {name}: has all used values: {has_all}, overgrown: {due}"
                ));
            }
        }
        Ok(())
    }
}

/// The id of the ISR in its pool; that of the empty list if it is not there.
const fn own_isr(row: &PartitionRow) -> u32 {
    if row.isr == AS_REPLICAS { 0 } else { row.isr }
}

/// For every id of each pool, whether a row uses it.
struct Live {
    replicas: Vec<bool>,
    lists: Vec<bool>,
    directories: Vec<bool>,
    rest: Vec<bool>,
}
