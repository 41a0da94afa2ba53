//! Runs many cases on all cores, and sums up what happened in them.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::Duration;

use crate::config::Kind;
use crate::scenarios::Scenario;
use crate::world::World;

/// One of this many seeds runs twice, to compare.
const REPEAT_EVERY: u64 = 20;

/// A long run reports its progress after this many seeds.
const PROGRESS_EVERY: u64 = 5_000;

/// Events that must occur, one a line; otherwise a campaign proves less than it seems to. A line
/// `EVENT: N` requires the event N times.
const EXPECTED_EVENTS: &str = include_str!("events.txt");

/// Each exception of an invariant, as `EVENT: N`. The fixed run may use it at most N times, so that
/// an exception cannot grow unnoticed.
const EXCUSES: &str = include_str!("excuses.txt");

/// Seed, and the script if the seed does not select one.
pub(crate) type Case = (u64, Option<Scenario>);

/// The result of a run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    hash: u64,
    events: u64,
    simulated_ms: u64,
    slowest_ms: u64,
    counts: BTreeMap<&'static str, u64>,
}

pub(crate) fn run((seed, script): Case, print: bool) -> Outcome {
    let mut world = World::new(seed, script, print);
    world.run();
    Outcome {
        hash: world.trace.hash(),
        events: world.trace.events(),
        simulated_ms: world.now,
        slowest_ms: world.slowest,
        counts: world.counts,
    }
}

/// The error is the message of a panic.
fn catch<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        text.unwrap_or("a panic without a message").to_owned()
    })
}

/// Runs a case, and some cases twice.
fn run_case(case: Case) -> Result<Outcome, String> {
    let first = catch(|| run(case, false))?;
    if case.0.is_multiple_of(REPEAT_EVERY) {
        let second = catch(|| run(case, false))?;
        if first != second {
            return Err(format!("two runs differ: {first:?} and {second:?}"));
        }
    }
    Ok(first)
}

/// The invariant other than liveness that breaks if the nodes ignore their losses.
pub(crate) fn invariant_without_recovery((seed, script): Case) -> Option<String> {
    let mut world = World::new(seed, script, false);
    world.config.ignores_losses = true;
    let has_damage = world.config.kind == Kind::Random && world.config.faults.damage > 0;
    let why = (script.is_some() || has_damage).then(|| catch(|| world.run()).err())?;
    why.filter(|why| !why.contains("not in time"))
}

#[derive(Default)]
pub(crate) struct Score {
    pub passed: u64,
    pub failed: u64,
    /// By the number of the script, and the seed.
    hashes: BTreeMap<(usize, u64), u64>,
    events: u64,
    simulated_ms: u64,
    slowest_ms: u64,
    counts: BTreeMap<&'static str, u64>,
}

impl Score {
    fn note(&mut self, (seed, script): Case, result: Result<Outcome, String>) {
        let at = Scenario::all().position(|it| Some(it) == script);
        let outcome = match result {
            Ok(outcome) => outcome,
            Err(why) => {
                let script = at.map_or_else(String::new, |at| format!(" SCRIPT={}", at + 1));
                return self.fail(&format!("make sim SEED={seed}{script} fails: {why}"));
            }
        };
        let number = at.map_or(0, |at| at + 1);
        self.hashes.insert((number, seed), outcome.hash);
        self.passed += 1;
        if self.passed.is_multiple_of(PROGRESS_EVERY) {
            println!("{} passed so far", self.passed);
        }
        self.events += outcome.events;
        self.simulated_ms += outcome.simulated_ms;
        self.slowest_ms = self.slowest_ms.max(outcome.slowest_ms);
        for (what, count) in outcome.counts {
            *self.counts.entry(what).or_default() += count;
        }
    }

    pub(crate) fn fail(&mut self, why: &str) {
        eprintln!("{why}");
        self.failed += 1;
    }

    pub(crate) fn expect_events(&mut self) {
        for line in EXPECTED_EVENTS.lines() {
            let (what, least) = line.rsplit_once(": ").unwrap_or((line, "1"));
            let count = self.counts.get(what).copied().unwrap_or(0);
            if count < least.parse().expect("a number") {
                self.fail(&format!(
                    "occurred {count} times instead of {least}: {what}"
                ));
            }
        }
    }

    /// An exception that the list lacks may never occur.
    pub(crate) fn limit_excuses(&mut self) {
        let rows = EXCUSES
            .lines()
            .map(|line| line.rsplit_once(": ").expect("EVENT: N"));
        let ceilings = BTreeMap::from_iter(rows);

        for (what, count) in self.counts.clone() {
            let most: u64 = ceilings
                .get(what)
                .map_or(0, |text| text.parse().expect("a number"));
            if what.starts_with("excused ") && count > most {
                self.fail(&format!(
                    "occurred {count} times, and excuses.txt allows {most}: {what}"
                ));
            }
        }
    }

    pub(crate) fn print_hashes(&self) {
        for ((script, seed), hash) in &self.hashes {
            println!("trace {hash:016x} script {script} seed {seed}");
        }
    }

    pub(crate) fn print(&self, took: Duration) {
        for (what, count) in &self.counts {
            println!("{count:>10} {what}");
        }
        println!(
            "{} events and {:.1} simulated hours in {:.1} s; progress within {} ms after faults",
            self.events,
            self.simulated_ms as f64 / 3_600_000.0,
            took.as_secs_f64(),
            self.slowest_ms,
        );
        println!("{} passed, {} failed", self.passed, self.failed);
    }
}

pub(crate) fn campaign(cases: impl Iterator<Item = Case> + Send, ends_at_failure: bool) -> Score {
    // The error contains the broken invariant; a backtrace of each panic would hide it.
    std::panic::set_hook(Box::new(|_| {}));
    let (cases, score) = (Mutex::new(cases), Mutex::new(Score::default()));
    let next = || cases.lock().expect("no panic inside").next();
    let work = || {
        while let Some(case) = next() {
            let result = run_case(case);
            let mut score = score.lock().expect("no panic inside");
            score.note(case, result);
            if ends_at_failure && score.failed > 0 {
                break;
            }
        }
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(work))));
    score.into_inner().expect("the workers are done")
}
