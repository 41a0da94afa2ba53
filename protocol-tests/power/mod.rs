//! The crash test of `storage`, on a file system that loses what was not synced.
//!
//! A seed is the life of one directory (`life`): random commands, crashes and damage. Its steps are
//! cut before every system call. After each cut the real start runs, which is cut too (`examiner`),
//! and must find what the disk reported as complete (`invariants`).
//!
//! By default a `sample` of steps is cut. `POWER=FIRST..END` cuts every step of these seeds.

mod apply;
mod backup;
mod choice;
mod commands;
mod download;
mod examiner;
mod faults;
mod held;
mod invariants;
mod large_snapshot;
mod life;
mod mirror;
mod process;
mod sample;
mod scripts;
mod state;
pub(crate) mod syncs;
mod tool;

use self::examiner::{Examiner, Tally};
use self::life::{Life, STEPS};
use self::sample::{SAMPLE, long_seeds};

#[test]
fn nothing_completed_is_lost_at_any_cut() {
    let mut tally = Tally::default();
    for step in SAMPLE.iter().filter(|_| long_seeds().is_none()) {
        let mut life = Life::before(step.seed, step.number);
        let mut examiner = Examiner::new(step.seed, 2, 48);
        let verdict = life.next().and_then(|cuts| examiner.examine_all(&cuts));
        verdict.unwrap_or_else(|violation| panic!("{}", life.blame(&violation)));
        tally += examiner.tally;
    }
    for seed in long_seeds().unwrap_or_default() {
        let (mut life, mut examiner) = (Life::new(seed), Examiner::new(seed, 3, 1));
        while life.step < STEPS {
            let verdict = life
                .next_without_faults()
                .and_then(|cuts| examiner.examine_all(&cuts));
            verdict.unwrap_or_else(|violation| panic!("{}", life.blame(&violation)));
        }
        tally += examiner.tally;
    }
    println!("{tally:?}");
    assert!(tally.cuts > 100 && tally.nested_cuts > 100, "{tally:?}");
}
