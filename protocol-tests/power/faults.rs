//! Calls that fail, and a disk that is full. The process ends or goes on; either way it keeps its
//! promises, also if it starts again without a reboot.

use kraftd_core::types::SplitMix;
use kraftd_harness::memory_fs::Memory;

use super::examiner::Examiner;
use super::life::Life;
use super::sample::{SAMPLE, Step, long_seeds, steps};

/// So many steps follow a fault that does not end the process.
const LATER_STEPS: u64 = 3;

/// Takes the step on a disk with a fault. Returns whether that ended the process.
fn endure(step: &Step, what: &str, arm: impl FnOnce(&Memory)) -> bool {
    let mut life = Life::before(step.seed, step.number);
    let mut examiner = Examiner::new(step.seed, 1, u64::MAX);
    arm(&life.process.memory);
    while life.process.failure.is_none() && life.step <= step.number + LATER_STEPS {
        let is_first = life.step == step.number;
        let verdict = life.next().and_then(|mut cuts| match cuts.pop() {
            Some(last) if is_first || life.process.failure.is_some() => {
                last.memory.set_free_bytes(None);
                examiner.examine(&last)
            }
            _ => Ok(()),
        });
        let number = step.number;
        verdict.unwrap_or_else(|it| panic!("{what} in step {number}: {}", life.blame(&it)));
    }
    life.process.failure.is_some()
}

/// The default form has two faults for each step, the long form one for each call.
fn for_each_fault(mut fault: impl FnMut(&Step, u64) -> bool) {
    let mut ends = Vec::new();
    for step in long_seeds().unwrap_or_default().flat_map(steps) {
        ends.extend((0..step.calls).map(|call| fault(&step, call)));
    }
    let mut rng = SplitMix::new(0);
    for step in SAMPLE.iter().filter(|_| long_seeds().is_none()) {
        ends.extend([(); 2].map(|()| fault(step, rng.below(step.calls))));
    }
    let fatal = ends.iter().filter(|it| **it).count();
    println!("{} faults, of which {fatal} ended the process", ends.len());
    assert!(fatal > 0, "no fault had an effect");
}

#[test]
fn failed_call_loses_nothing() {
    for_each_fault(|step, call| {
        let what = format!("call {call} fails");
        endure(step, &what, |memory| memory.fail_call(call))
    });
}

#[test]
fn kill_inside_a_call_loses_nothing() {
    for_each_fault(|step, call| {
        let what = format!("the process dies in call {call}");
        endure(step, &what, |memory| memory.stop_after(call))
    });
}

#[test]
fn full_disk_loses_nothing() {
    for_each_fault(|step, call| {
        let free = call * 131;
        let what = format!("{free} bytes are free");
        endure(step, &what, |memory| memory.set_free_bytes(Some(free)))
    });
}

/// Linux drops the data of a failed sync from its queue, but not from its cache.
#[test]
fn failed_sync_is_not_read_back_from_the_cache() {
    let early = steps(0).into_iter().take(12);
    for step in early {
        let cuts = Life::before(step.seed, step.number).next().unwrap();
        for (call, _) in (0..).zip(&cuts).filter(|(_, cut)| cut.sync.is_some()) {
            let what = format!("the sync in call {call} fails");
            endure(&step, &what, |memory| memory.fail_call(call));
        }
    }
}
