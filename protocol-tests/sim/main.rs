//! Deterministic simulation of quorums of the consensus core. A seed determines the whole run.
//!
//! ```text
//! cargo test --test sim                      seeds.txt, the scripts and the fixed seeds
//! cargo test --test sim -- --seed 7          one seed with its full trace
//! cargo test --test sim -- --script 3        one script with its full trace (with --seed N)
//! cargo test --test sim -- --seconds 60      random seeds for a while; --from N: these on from N
//! cargo test --test sim -- --seeds 5000 --from 1000      so many, from there on
//! ```
//!
//! Each seed selects its own mix of faults (`config.rs`). The faults last for some virtual seconds
//! (`world/`, `disk/`). The laws (`laws/`) are checked after every event. Then all faults end, and
//! the quorum must make progress. Every tenth run is repeated and must have the same trace hash, so
//! a run cannot depend on anything but the seed. `BUGS.md` lists the bugs that the simulation
//! found.
//!
//! Longest campaign: seeds 1 to 20,000 without a violation (`make sim SEEDS=20000`).

#![expect(
    clippy::disallowed_methods,
    reason = "the duration of a campaign and its first random seed are real time; the runs are not"
)]

/// Ends the run if a law is broken.
macro_rules! law {
    ($holds:expr, $($text:tt)+) => {
        if !$holds {
            panic!("law broken: {}: {}", module_path!(), format_args!($($text)+));
        }
    };
}

mod codec;
mod config;
mod disk;
mod hostile;
mod journal;
mod laws;
mod log;
mod machine;
mod node;
mod scenarios;
#[path = "../raft/trace.rs"]
mod trace;
mod world;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use scenarios::Scenario;
use world::World;

/// Number of seeds in a default run, from 1. `make test-all` runs 20,000.
const SEEDS: u64 = 600;

/// One of this many seeds runs twice, to compare.
const REPEAT_EVERY: u64 = 10;

/// A long run reports its progress after this many seeds.
const PROGRESS_EVERY: u64 = 5_000;

/// Number of seeds for each script.
const SEEDS_PER_SCRIPT: u64 = 5;

/// Seeds that failed once: one a line, with the cause.
const FAILED_SEEDS: &str = include_str!("seeds.txt");

/// Events that must occur with the fixed seeds; otherwise the run proves less than it seems to.
const EXPECTED_EVENTS: &[&str] = &[
    "a node is isolated",
    "a node receives nothing",
    "a node sends nothing",
    "backup of a directory",
    "became leader",
    "bit rot",
    "clean stop",
    "committed records lost with a majority",
    "connection closed",
    "connection refused",
    "crash before completions were reported",
    "crash that lost a truncation",
    "crash that lost all open writes",
    "crash that lost the newest writes",
    "crash while a snapshot replaced the log",
    "crash while the log start moved",
    "crash with a partial append",
    "crash without open writes",
    "directory deleted",
    "directory formatted again",
    "directory moved",
    "disk full for a snapshot",
    "elects a new leader after the leader failed",
    "elects a new leader after the leader stopped, and again",
    "elects a new leader after the leader was cut off",
    "elects an initial leader",
    "epoch stable beside a voter with bad connections",
    "fetch of an impostor",
    "fetched batches damaged",
    "fetched snapshot damaged",
    "kraft.version not upgraded",
    "kraft.version upgraded",
    "leader's state machine resigned",
    "leader without proof",
    "leadership lost",
    "lets observers join",
    "log truncated",
    "makes progress with a majority",
    "messages lost in one direction",
    "network split in two",
    "network split, with a bridge",
    "old directory restored",
    "old log deleted",
    "operator accepts the loss of a majority",
    "part of a snapshot written",
    "power failure",
    "pre-vote not supported",
    "pre-vote requested",
    "process paused",
    "quorum-state lost",
    "recovers after all nodes failed",
    "recovery complete",
    "request duplicated",
    "request lost",
    "request timed out",
    "request to a dead process",
    "response lost",
    "slow write",
    "snapshot loaded",
    "survey gives up a controller",
    "survey is valid",
    "survey of a Java voter",
    "unknown host name",
    "vote granted",
    "vote requested",
    "voter added",
    "voter not added",
    "voter not removed",
    "voter removed",
    "voter updated",
];

/// Command line arguments.
#[derive(Debug, Default)]
struct Args {
    seed: Option<u64>,
    script: Option<Scenario>,
    seconds: Option<u64>,
    seeds: Option<u64>,
    from: Option<u64>,
    /// A name filter of `cargo test` for another test.
    is_other_test: bool,
}

impl Args {
    fn parse() -> Result<Self, String> {
        let mut args = Self::default();
        let mut words = std::env::args().skip(1);
        while let Some(word) = words.next() {
            let mut number = || {
                let text = words.next().unwrap_or_default();
                text.parse()
                    .map_err(|_| format!("{word} needs a number, not \"{text}\""))
            };
            match word.as_str() {
                "--seed" => args.seed = Some(number()?),
                "--seconds" => args.seconds = Some(number()?),
                "--seeds" => args.seeds = Some(number()?),
                "--script" => {
                    let at = number()? as usize;
                    let script = Scenario::ALL.get(at.wrapping_sub(1)).copied();
                    args.script = Some(script.ok_or("--script needs the number of a script")?);
                }
                "--from" => args.from = Some(number()?),
                filter if !filter.starts_with('-') => args.is_other_test = !"sim".contains(filter),
                // Options of `cargo test` for all test binaries.
                _ => {}
            }
        }
        Ok(args)
    }
}

/// The result of a run.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    hash: u64,
    events: u64,
    acknowledged: usize,
    slowest: u64,
    counts: BTreeMap<&'static str, u64>,
}

/// Seed, and the script if the seed does not select one.
type Case = (u64, Option<Scenario>);

fn run((seed, script): Case, print: bool) -> Outcome {
    let mut world = World::new(seed, script, print);
    world.run();
    Outcome {
        hash: world.trace.hash(),
        events: world.trace.events(),
        acknowledged: world.laws.acknowledged.count(),
        slowest: world.slowest,
        counts: world.counts,
    }
}

/// Runs a case, and some cases twice. The error is a message.
fn run_case(case: Case) -> Result<Outcome, String> {
    let once = || {
        catch_unwind(AssertUnwindSafe(|| run(case, false))).map_err(|panic| {
            panic
                .downcast_ref::<String>()
                .cloned()
                .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
                .unwrap_or_else(|| "a panic without a message".to_owned())
        })
    };
    let first = once()?;
    if case.0.is_multiple_of(REPEAT_EVERY) {
        let second = once()?;
        if first != second {
            return Err(format!("two runs differ: {first:?} and {second:?}"));
        }
    }
    Ok(first)
}

#[derive(Default)]
struct Score {
    passed: AtomicU64,
    events: AtomicU64,
    acknowledged: AtomicU64,
    slowest: AtomicU64,
    counts: Mutex<BTreeMap<&'static str, u64>>,
    failed: Mutex<Vec<(Case, String)>>,
}

impl Score {
    fn note(&self, case: Case, result: Result<Outcome, String>) {
        match result {
            Ok(outcome) => {
                let passed = self.passed.fetch_add(1, Ordering::Relaxed) + 1;
                if passed.is_multiple_of(PROGRESS_EVERY) {
                    println!("{passed} passed so far");
                }
                self.events.fetch_add(outcome.events, Ordering::Relaxed);
                self.acknowledged
                    .fetch_add(outcome.acknowledged as u64, Ordering::Relaxed);
                self.slowest.fetch_max(outcome.slowest, Ordering::Relaxed);
                let mut counts = self.counts.lock().expect("no panic inside");
                for (what, count) in outcome.counts {
                    *counts.entry(what).or_default() += count;
                }
            }
            Err(why) => {
                let (seed, script) = case;
                let script = script.map_or("", Scenario::name);
                eprintln!("seed {seed} {script} failed: {why}");
                eprintln!("  again with its trace: make sim SEED={seed}");
                let mut failed = self.failed.lock().expect("no panic inside");
                failed.push((case, why));
            }
        }
    }
}

impl Score {
    /// Number of failures. With `all`, an event that never occurred is a failure, too.
    fn failed(&self, all: bool) -> usize {
        let counts = self.counts.lock().expect("the workers are done");
        for (what, count) in counts.iter() {
            println!("{count:>8} {what}");
        }
        let missing = EXPECTED_EVENTS
            .iter()
            .filter(|what| all && !counts.contains_key(*what));
        let missing = missing
            .inspect(|what| println!("never occurred: {what}"))
            .count();
        missing + self.failed.lock().expect("the workers are done").len()
    }
}

/// Runs cases on two threads until there are none left.
fn campaign(next: impl Fn() -> Option<Case> + Sync) -> Score {
    // The error contains the broken law; a backtrace of each panic would hide it.
    std::panic::set_hook(Box::new(|_| {}));
    let score = Score::default();
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while let Some(case) = next() {
                    score.note(case, run_case(case));
                }
            });
        }
    });
    score
}

fn commit() -> String {
    let output = std::process::Command::new("git")
        .args(["rev-parse", "--short", "HEAD"])
        .output();
    match output {
        Ok(output) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).trim().to_owned()
        }
        Ok(_) | Err(_) => "unknown".to_owned(),
    }
}

fn main() -> ExitCode {
    let args = match Args::parse() {
        Ok(args) => args,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::from(2);
        }
    };
    if args.is_other_test {
        println!("0 passed, 0 failed");
        return ExitCode::SUCCESS;
    }
    if args.seed.is_some() || args.script.is_some() {
        let case = (args.seed.unwrap_or(1), args.script);
        println!("{case:?} commit={}", commit());
        let outcome = run(case, true);
        println!("{outcome:?}\n1 passed, 0 failed");
        return ExitCode::SUCCESS;
    }
    let began = Instant::now();
    let score = match (args.seconds, args.seeds) {
        (Some(seconds), _) => random_seeds(args.from, Duration::from_secs(seconds)),
        (None, Some(seeds)) => some_seeds(args.from.unwrap_or(1), seeds),
        (None, None) => fixed_seeds(),
    };
    println!(
        "{} events, {} records acknowledged, progress within {} virtual ms, {:.1} s",
        score.events.load(Ordering::Relaxed),
        score.acknowledged.load(Ordering::Relaxed),
        score.slowest.load(Ordering::Relaxed),
        began.elapsed().as_secs_f64()
    );
    let failed = score.failed(args.seconds.is_none() && args.seeds.is_none());
    let passed = score.passed.load(Ordering::Relaxed);
    println!("{passed} passed, {failed} failed");
    match failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn fixed_seeds() -> Score {
    let scripts = Scenario::ALL.iter();
    let scripts =
        scripts.flat_map(|script| (1..=SEEDS_PER_SCRIPT).map(|seed| (seed, Some(*script))));
    let seeds = failed_before().chain(1..=SEEDS).map(|seed| (seed, None));
    let cases: Vec<Case> = seeds.chain(scripts).collect();
    println!("{} fixed seeds, commit={}", cases.len(), commit());
    let next = AtomicU64::new(0);
    let score = campaign(|| {
        let at = next.fetch_add(1, Ordering::Relaxed) as usize;
        cases.get(at).copied()
    });
    let examples = Scenario::ALL.iter().copied();
    let examples = examples.filter(|it| matches!(it, Scenario::Recovery(_)));
    for script in examples.map(Some).chain([None]) {
        let seeds = script.map_or(SEEDS, |_| 40 * SEEDS_PER_SCRIPT);
        if !(1..=seeds).any(|seed| is_unsafe_without_recovery((seed, script))) {
            score.note(
                (1, script),
                Err("no law breaks without recovery".to_owned()),
            );
        }
    }
    score
}

/// Whether a law other than liveness breaks if the nodes ignore their losses.
fn is_unsafe_without_recovery((seed, script): Case) -> bool {
    let mut world = World::new(seed, script, false);
    world.config.ignores_losses = true;
    if script.is_none() && world.config.kind != config::Kind::Random {
        return false;
    }
    let Err(panic) = catch_unwind(AssertUnwindSafe(|| world.run())) else {
        return false;
    };
    let why = panic.downcast_ref::<String>();
    let name = script.map_or("random faults", Scenario::name);
    why.filter(|why| !why.contains("not in time"))
        .inspect(|why| println!("without recovery, as expected: {name}, seed {seed}: {why}"))
        .is_some()
}

fn some_seeds(from: u64, count: u64) -> Score {
    println!("{count} seeds from {from}, commit={}", commit());
    let next = AtomicU64::new(0);
    campaign(|| {
        let at = next.fetch_add(1, Ordering::Relaxed);
        (at < count).then_some((from + at, None))
    })
}

fn random_seeds(from: Option<u64>, limit: Duration) -> Score {
    let clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let from = from.unwrap_or_else(|| clock.map_or(1, |now| now.as_nanos() as u64 >> 10));
    let seconds = limit.as_secs();
    println!("seeds from {from} for {seconds} s, commit={}", commit());
    let (began, next) = (Instant::now(), AtomicU64::new(from));
    campaign(|| (began.elapsed() < limit).then(|| (next.fetch_add(1, Ordering::Relaxed), None)))
}

fn failed_before() -> impl Iterator<Item = u64> {
    FAILED_SEEDS
        .lines()
        .filter(|line| !line.starts_with('#') && !line.trim().is_empty())
        .map(|line| {
            let seed = line.split_whitespace().next().unwrap_or_default();
            seed.parse().expect("seeds.txt: a seed first on the line")
        })
}
