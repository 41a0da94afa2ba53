//! With model brokers, this plays each scenario under kraftd's defaults and under Java's rules,
//! and compares what users get. A worse outcome needs a row in `docs/protection-rules.md`. The
//! invariants in `overrulings.rs` and `overtakings.rs` have no exception.
//!
//! ```text
//! cargo test --test model-comparison                  all scenarios of 2 steps, and some more
//! COMPARISON_STEPS=4 cargo test --test model-comparison     all scenarios of up to 4 steps
//! ```

mod answers;
mod broker;
mod controller;
mod fencings;
mod judge;
mod logs;
mod operator;
mod overrulings;
mod overtakings;
mod play;
mod scenario;
mod sick;
mod traps;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{iter, thread};

use judge::{Costs, Exception, Judge, Verdict};
use play::Stage;
use scenario::{Action, Step, Variant};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Without `COMPARISON_STEPS`, one in so many scenarios of each length is played.
const STRIDES: [usize; 5] = [1, 1, 37, 907, 24_001];

/// The scenarios with one verdict.
struct Group {
    count: usize,
    /// Those without a rare action.
    usual: usize,
    costs: Costs,
    /// Of the shortest scenario.
    variant: Variant,
    steps: Vec<Step>,
}

type Tally = BTreeMap<Verdict, Group>;

fn add(tally: &mut Tally, verdict: Verdict, mut new: Group) {
    if let Some(old) = tally.remove(&verdict) {
        (new.count, new.usual) = (new.count + old.count, new.usual + old.usual);
        new.costs.add(old.costs);
        if old.steps.len() <= new.steps.len() {
            (new.variant, new.steps) = (old.variant, old.steps);
        }
    }
    tally.insert(verdict, new);
}

/// `phase` gives each variant another part of the scenarios.
fn play_all(
    judge: &Judge,
    variant: Variant,
    start: &[Step],
    strides: &[usize],
    phase: usize,
) -> Tally {
    let stage = Stage::new(variant, &judge.java);
    let (mut tally, mut counts) = (Tally::new(), vec![phase; strides.len()]);
    variant.scenarios(
        &mut start.to_vec(),
        start.len() + strides.len(),
        &mut |steps| {
            let at = steps.len().saturating_sub(start.len() + 1);
            counts[at] += 1;
            if counts[at].is_multiple_of(strides[at]) {
                let mut costs = Costs::default();
                let verdict = judge.weigh(&stage, steps, &mut costs);
                if let Verdict::Worse(harm) = verdict {
                    let words = Vec::from_iter(steps.iter().map(Step::to_string)).join(", ");
                    println!("{harm:?} without an exception: {words}; {variant:?}");
                }
                let group = Group {
                    costs,
                    count: 1,
                    usual: usize::from(!steps.iter().any(|step| step.action.is_rare())),
                    variant,
                    steps: steps.to_vec(),
                };
                add(&mut tally, verdict, group);
            }
        },
    );
    tally
}

/// Plays the scenarios that continue `start`.
fn play_variants(
    judge: &Judge,
    variants: impl Iterator<Item = Variant>,
    start: &[Step],
    strides: &[usize],
) -> Tally {
    let mut tally = Tally::new();
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let variants = Vec::from_iter(variants.enumerate());
    // Some variants take five times as long as others, so each thread takes the next free one.
    let taken = AtomicUsize::new(0);
    thread::scope(|scope| {
        let threads = (0..cores).map(|_| {
            let own = iter::from_fn(|| variants.get(taken.fetch_add(1, Ordering::Relaxed)));
            let tallies =
                own.flat_map(|(at, variant)| play_all(judge, *variant, start, strides, 101 * at));
            scope.spawn(|| Vec::from_iter(tallies))
        });
        for thread in Vec::from_iter(threads) {
            for (verdict, group) in thread.join().expect("no panic") {
                add(&mut tally, verdict, group);
            }
        }
    });
    tally
}

/// Prints in one piece, because other tests print at the same time.
fn print(judge: &Judge, tally: &Tally) {
    let columns = |count: usize, usual: usize, Costs { kraftd, java }| {
        let numbers = [
            count,
            usual,
            kraftd.erased,
            java.erased,
            kraftd.outage,
            java.outage,
        ];
        String::from_iter(numbers.map(|number| format!("{number:>9}")))
    };
    let mut lines = vec![
        "      scenarios         lost messages    outage intervals".to_owned(),
        "      all    usual   kraftd     Java   kraftd     Java".to_owned(),
    ];
    let (mut count, mut usual, mut costs) = (0, 0, Costs::default());
    for (verdict, group) in tally {
        (count, usual) = (count + group.count, usual + group.usual);
        costs.add(group.costs);
        let (variant, steps) = (group.variant, &group.steps);
        let words = Vec::from_iter(steps.iter().map(Step::to_string)).join(", ");
        let numbers = columns(group.count, group.usual, group.costs);
        lines.push(format!(
            "{numbers} {verdict:?}, such as: {words}; {variant:?}"
        ));
        if let Verdict::Worse(_) = verdict {
            let stage = Stage::new(variant, &judge.java);
            let [ours, java] = [&judge.kraftd, &judge.java].map(|rules| stage.play(rules, steps));
            for (ours, java) in ours.partitions.iter().zip(&java.partitions) {
                lines.push(format!("  kraftd: {ours:?}\n  Java:   {java:?}"));
            }
        }
    }
    lines.push(columns(count, usual, costs) + " in all");
    lines.extend(loss_table(costs));
    println!("{}", lines.join("\n"));
}

/// The counts of the README and of `docs/protection-rules.md`.
fn loss_table(Costs { kraftd, java }: Costs) -> [String; 5] {
    let row = |kraftd: usize, java: usize, what: &str| format!("{kraftd:>9}{java:>9} {what}");
    [
        "   kraftd     Java scenarios in which this controller loses".to_owned(),
        row(
            kraftd.scenarios_with_lost_messages,
            java.scenarios_with_lost_messages,
            "an acks=all message that both have acknowledged, and that the other keeps",
        ),
        row(
            kraftd.usual_scenarios_with_lost_messages,
            java.usual_scenarios_with_lost_messages,
            "such a message without a rare action",
        ),
        row(
            kraftd.scenarios_with_lost_appends,
            java.scenarios_with_lost_appends,
            "an acks=1 message that both have acknowledged, and that the other keeps",
        ),
        row(
            kraftd.scenarios_with_lost_extra_writes,
            java.scenarios_with_lost_extra_writes,
            "an acks=all message that the other has not acknowledged",
        ),
    ]
}

/// Only long scenarios compare three replicas, so these begin with all brokers down.
fn play_after_power_cut(judge: &Judge) -> Tally {
    let strides = match std::env::var("COMPARISON_STEPS") {
        Ok(_) => [1, 3, 31, 307],
        Err(_) => [7, 211, 3_001, 60_013],
    };
    let start = [1, 2, 3].map(|broker| Step {
        is_late: broker == 2,
        action: Action::Crash,
        broker,
    });
    let variants = Variant::all().filter(|variant| variant.replicas == 3);
    play_variants(judge, variants, &start, &strides)
}

#[test]
fn kraftd_is_worse_than_java_only_in_the_listed_exceptions() {
    let steps = std::env::var("COMPARISON_STEPS").map(|it| it.parse().expect("a number of steps"));
    let strides = &steps.map_or_else(|_| STRIDES.to_vec(), |steps| vec![1; steps]);
    let judge = Judge::new();
    let mut tally = play_variants(&judge, Variant::all(), &[], strides);
    for (verdict, group) in play_after_power_cut(&judge) {
        add(&mut tally, verdict, group);
    }

    print(&judge, &tally);
    assert!(!tally.keys().any(|it| matches!(it, Verdict::Worse(_))));
    for exception in Exception::ALL {
        let occurs = tally
            .keys()
            .any(|it| matches!(it, Verdict::Excepted(_, it) if *it == exception));
        // `traps` has a scenario for each of the rare ones.
        let is_rare = exception >= Exception::FailureDuringWait;
        assert!(occurs || is_rare, "{exception:?} no longer occurs");
        assert!(
            include_str!("../../docs/protection-rules.md").contains(exception.row()),
            "{exception:?} has no row"
        );
    }
}
