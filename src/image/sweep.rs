//! Removes unused values from the pools.
//!
//! A sweep first marks the values that rows use and then drops the others. It keeps the ids of used
//! values and changes no row. Each replayed record runs a small part of it:
//!
//! * A value that is interned during a sweep is marked. So rows that change after they were checked
//!   contain only marked values.
//! * Rare fields are dropped before the lists to which they refer.
//!
//! A sweep starts when a pool has as many new values as there were used ones, and one for every
//! sixteen rows. This limits both the cost per record and the number of unused values. Clones of an
//! image keep their values and their own progress of the sweep.

use uuid::Uuid;

use super::topics::{Pools, Rare, Sweep, Topic, Topics};

/// The number of rows to mark per record. The last topic is always completed.
const ROWS: usize = 64;
/// The number of values of each pool to check per record.
const VALUES: usize = 32;

impl Topics {
    /// Starts or continues a sweep; called after every change of a row.
    pub(super) fn sweep_if_due(&mut self) {
        match self.sweep {
            Sweep::Idle if self.is_overgrown() => {
                self.pools.lists.begin_sweep();
                self.pools.directories.begin_sweep();
                self.pools.rare.begin_sweep();
                self.sweep = Sweep::Marking { slot: 0 };
            }
            Sweep::Idle => {}
            Sweep::Marking { slot } => self.mark_some(slot),
            Sweep::Dropping => {
                let pools = &mut self.pools;
                let done = pools.rare.drop_some::<Rare>(VALUES)
                    && pools.lists.drop_some::<[i32]>(VALUES)
                        & pools.directories.drop_some::<[Uuid]>(VALUES);
                if done {
                    self.sweep = Sweep::Idle;
                }
            }
        }
    }

    fn is_overgrown(&self) -> bool {
        let (rows, pools) = (self.partition_count(), &self.pools);
        pools.lists.is_sweep_due(rows)
            || pools.directories.is_sweep_due(rows)
            || pools.rare.is_sweep_due(rows)
    }

    fn mark_some(&mut self, mut slot: usize) {
        let mut rows = 0;
        while rows < ROWS && slot < self.slot_range().end {
            let (topic, pools) = self.slot_and_pools(slot);
            for (_, row) in topic.into_iter().flat_map(Topic::rows) {
                rows += 1;
                pools.lists.mark_live(row.replicas);
                pools.lists.mark_live(row.isr);
                pools.directories.mark_live(row.directories);
                pools.rare.mark_live(row.rare);
            }
            slot += 1;
        }
        if slot < self.slot_range().end {
            self.sweep = Sweep::Marking { slot };
            return;
        }
        let Pools {
            lists,
            directories,
            rare,
        } = &mut self.pools;
        for (id, fields) in rare.values().enumerate() {
            if rare.is_live(id) {
                for list in fields.lists() {
                    lists.mark_live(list);
                }
            }
        }
        rare.begin_drops();
        lists.begin_drops();
        directories.begin_drops();
        self.sweep = Sweep::Dropping;
    }

    /// The ids that rows use.
    fn live(&self) -> Live {
        let pools = &self.pools;
        let mut live = Live {
            lists: pools.lists.unmarked(),
            directories: pools.directories.unmarked(),
            rare: pools.rare.unmarked(),
        };
        for (_, row) in self.in_slot_order().flat_map(Topic::rows) {
            live.lists[row.replicas as usize] = true;
            live.lists[row.isr as usize] = true;
            live.directories[row.directories as usize] = true;
            live.rare[row.rare as usize] = true;
        }
        let rare = pools.rare.values().zip(&live.rare);
        for (fields, _) in rare.filter(|(_, live)| **live) {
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
            ("lists", pools.lists.has_all(&live.lists)),
            ("directories", pools.directories.has_all(&live.directories)),
            ("rare fields", pools.rare.has_all(&live.rare)),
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

/// For every id of each pool, whether a row uses it.
struct Live {
    lists: Vec<bool>,
    directories: Vec<bool>,
    rare: Vec<bool>,
}
