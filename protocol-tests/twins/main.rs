//! Twins with model brokers: plays each scene under kraftd's defaults and under Java's rules, and
//! compares what users get. A worse outcome needs a row in `docs/differences.md`.
//!
//! ```text
//! cargo test --test twins                      all scenes of 2 steps, and some longer ones
//! TWIN_STEPS=4 cargo test --test twins         all scenes of up to 4 steps
//! ```

mod broker;
mod controller;
mod judge;
mod play;
mod scene;
mod sick;
mod traps;

use std::collections::BTreeMap;
use std::thread;

use judge::{Exception, Judge, Verdict};
use play::Stage;
use scene::{Action, Step, Variant};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Without `TWIN_STEPS`, one in so many scenes of each length is played.
const STRIDES: [usize; 5] = [1, 1, 19, 401, 8_009];

/// The number of scenes with each verdict, and the shortest one.
type Tally = BTreeMap<Verdict, (usize, Variant, Vec<Step>)>;

fn add(tally: &mut Tally, verdict: Verdict, count: usize, variant: Variant, steps: &[Step]) {
    let entry = tally
        .entry(verdict)
        .or_insert_with(|| (0, variant, steps.to_vec()));
    entry.0 += count;
    if steps.len() < entry.2.len() {
        (entry.1, entry.2) = (variant, steps.to_vec());
    }
}

/// `phase` gives each variant another part of the scenes.
fn play_all(
    judge: &Judge,
    variant: Variant,
    start: &[Step],
    strides: &[usize],
    phase: usize,
) -> Tally {
    let stage = Stage::new(variant, &judge.java);
    let (mut tally, mut counts) = (Tally::new(), vec![phase; strides.len()]);
    variant.scenes(
        &mut start.to_vec(),
        start.len() + strides.len(),
        &mut |steps| {
            let at = steps.len().saturating_sub(start.len() + 1);
            counts[at] += 1;
            if counts[at].is_multiple_of(strides[at]) {
                add(&mut tally, judge.verdict(&stage, steps), 1, variant, steps);
            }
        },
    );
    tally
}

/// Plays the scenes that continue `start`. Each worse outcome must have an exception.
fn check(variants: impl Iterator<Item = Variant>, start: &[Step], strides: &[usize]) -> Tally {
    let (judge, mut tally) = (&Judge::new(), Tally::new());
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let variants = Vec::from_iter(variants.enumerate());
    thread::scope(|scope| {
        let threads = variants.chunks(variants.len().div_ceil(cores)).map(|own| {
            let tallies = own
                .iter()
                .flat_map(|(at, it)| play_all(judge, *it, start, strides, 101 * at));
            scope.spawn(|| Vec::from_iter(tallies))
        });
        for thread in Vec::from_iter(threads) {
            for (verdict, (count, variant, steps)) in thread.join().expect("no panic") {
                add(&mut tally, verdict, count, variant, &steps);
            }
        }
    });
    println!("{} scenes", tally.values().map(|it| it.0).sum::<usize>());
    for (verdict, (count, variant, steps)) in &tally {
        let words = Vec::from_iter(steps.iter().map(Step::to_string)).join(", ");
        println!("{count:>8} {verdict:?}, such as: {words}; {variant:?}");
        if let Verdict::Worse(_) = verdict {
            let stage = Stage::new(*variant, &judge.java);
            println!("  kraftd: {:?}", stage.play(&judge.kraftd, steps));
            println!("  Java:   {:?}", stage.play(&judge.java, steps));
        }
    }
    assert!(!tally.keys().any(|it| matches!(it, Verdict::Worse(_))));
    tally
}

/// Only long scenes compare three replicas, so these begin with all brokers down.
#[test]
fn exceptions_also_cover_the_scenes_after_a_power_cut() {
    let strides = match std::env::var("TWIN_STEPS") {
        Ok(_) => [1, 3, 11, 101],
        Err(_) => [7, 101, 1_009, 20_011],
    };
    let start = [1, 2, 3].map(|broker| Step {
        is_late: broker == 2,
        action: Action::Crash,
        broker,
    });
    check(
        Variant::all().filter(|it| it.replicas == 3),
        &start,
        &strides,
    );
}

#[test]
fn kraftd_is_worse_than_java_only_in_the_listed_exceptions() {
    let steps = std::env::var("TWIN_STEPS").map(|it| it.parse().expect("a number of steps"));
    let strides = &steps.map_or_else(|_| STRIDES.to_vec(), |steps| vec![1; steps]);
    let tally = check(Variant::all(), &[], strides);
    for exception in Exception::ALL {
        let occurs = tally
            .keys()
            .any(|it| matches!(it, Verdict::Excepted(_, it) if *it == exception));
        // `traps` has a scene for each of the two rare ones.
        let is_rare = exception >= Exception::InterruptedComparison;
        assert!(occurs || is_rare, "{exception:?} no longer occurs");
        assert!(
            include_str!("../../docs/differences.md").contains(exception.row()),
            "{exception:?} has no row"
        );
    }
}
