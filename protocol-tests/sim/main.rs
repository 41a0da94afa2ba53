//! Deterministic simulation of whole clusters: the real node, controller, image and storage, with
//! model brokers, clients and an operator. A seed determines the whole run.
//!
//! ```text
//! cargo test --test sim                      30 seeds
//! cargo test --test sim -- --fixed           the fixed seeds and the scripts
//! cargo test --test sim -- --seed 7          one seed with its full trace
//! cargo test --test sim -- --script 3        one script with its full trace (with --seed N)
//! cargo test --test sim -- --seconds 60      random seeds for a while; --from N: these on from N
//! cargo test --test sim -- --seeds 5000 --from 1000      from there on; also of a --script
//! cargo test --test sim -- --per-script 50   the fixed run, with so many seeds of each script
//! cargo test --test sim -- --short           a part of the fixed run, and no check of events
//! cargo test --test sim -- --first           end at the first failure
//! cargo test --test sim -- --hashes          also print the hash of each trace
//! ```
//!
//! Each seed selects its own mix of faults (`config.rs`, `cluster.rs`). The faults last for some
//! virtual seconds (`world/`). The invariants (`invariants/`) are checked after every event. Then
//! all faults end, and the cluster must heal. Some runs are repeated and must have the same trace
//! hash and the same files, so a run cannot depend on anything but the seed. `BUGS.md` lists the
//! bugs that the simulation found.

#![expect(
    clippy::disallowed_methods,
    reason = "the duration of a campaign and its first random seed are real time; the runs are not"
)]

/// Ends the run if an invariant is broken.
macro_rules! invariant {
    ($holds:expr, $($text:tt)+) => {
        if !$holds {
            panic!("invariant violated: {}: {}", module_path!(), format_args!($($text)+));
        }
    };
}

mod brokers;
mod campaign;
mod chance;
mod clients;
mod cluster;
mod config;
mod describe;
mod disk;
mod edges;
mod histories;
mod host;
mod hostile;
mod invariants;
mod journal;
mod log;
mod mishaps;
mod payloads;
mod process;
mod proofs;
mod scenarios;
mod studies;
mod world;

use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};

use campaign::{Case, Score, campaign};
use scenarios::Scenario;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Number of seeds without an option, as in plain `cargo test`.
const QUICK_SEEDS: u64 = 30;

/// Number of seeds in the fixed run, from 1.
const SEEDS: u64 = 200;

/// Number of further seeds, with audit records and the shutdown guard.
const AUDITED_SEEDS: usize = 40;

/// Number of further seeds, with sick brokers.
const AILING_SEEDS: usize = 20;

/// Number of seeds for each script.
const SEEDS_PER_SCRIPT: u64 = 2;

/// So many other seeds must show every expected event, too.
const SEEDS_FOR_EVENTS: u64 = 10 * SEEDS;

/// Command line arguments.
#[derive(Debug, Default)]
struct Args {
    seed: Option<u64>,
    script: Option<Scenario>,
    seconds: Option<u64>,
    seeds: Option<u64>,
    from: Option<u64>,
    per_script: Option<u64>,
    ends_at_failure: bool,
    is_short: bool,
    prints_hashes: bool,
    /// `cargo test` only lists the tests, or has a filter for another one.
    is_other_test: bool,
}

impl Args {
    fn parse() -> Result<Self, String> {
        let mut args = Self::default();
        let mut is_fixed = false;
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
                    let script = Scenario::all().nth(at.wrapping_sub(1));
                    args.script = Some(script.ok_or_else(list_of_scripts)?);
                }
                "--from" => args.from = Some(number()?),
                "--per-script" => args.per_script = Some(number()?),
                "--fixed" => is_fixed = true,
                "--list" => args.is_other_test = true,
                "--short" => args.is_short = true,
                "--hashes" => args.prints_hashes = true,
                "--first" => args.ends_at_failure = true,
                filter if !filter.starts_with('-') => args.is_other_test = !"sim".contains(filter),
                // Options of `cargo test` for all test binaries.
                _ => {}
            }
        }
        let has_extent = args.seconds.or(args.per_script).is_some() || args.script.is_some();
        if !(has_extent || is_fixed || args.is_short) {
            args.seeds.get_or_insert(QUICK_SEEDS);
        }
        Ok(args)
    }
}

fn list_of_scripts() -> String {
    let lines = (1..).zip(Scenario::all());
    let lines = lines.map(|(number, script)| format!("\n{number:>3} {}", script.name()));
    format!(
        "--script needs one of these numbers:{}",
        String::from_iter(lines)
    )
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
    println!("commit={}", commit());
    if args.seed.is_some() || (args.script.is_some() && args.seeds.is_none()) {
        let log = tracing_subscriber::fmt().without_time().with_ansi(false);
        log.with_writer(std::io::stdout).init();
        let outcome = campaign::run((args.seed.unwrap_or(1), args.script), true);
        println!("{outcome:?}\n1 passed, 0 failed");
        return ExitCode::SUCCESS;
    }
    let is_fixed = args.seconds.is_none() && args.seeds.is_none() && !args.is_short;
    let began = Instant::now();
    let mut score = campaign(cases(&args, began), args.ends_at_failure);
    if args.prints_hashes {
        score.print_hashes();
    }
    if is_fixed && !args.ends_at_failure {
        check_without_recovery(&mut score);
    }
    if (is_fixed && !args.ends_at_failure)
        || (score.passed >= SEEDS_FOR_EVENTS && args.script.is_none())
    {
        score.expect_events();
    }
    // The short run is a part of the fixed one.
    if (is_fixed || args.is_short) && args.per_script.is_none() && !args.ends_at_failure {
        score.limit_excuses();
    }
    if score.passed + score.failed == 0 {
        score.fail("no seed has run");
    }
    score.print(began.elapsed());
    match score.failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn cases(args: &Args, began: Instant) -> Box<dyn Iterator<Item = Case> + Send> {
    let script = args.script;
    let random = move |seed| (seed, script);
    if let Some(seconds) = args.seconds {
        let clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let any = clock.map_or(1, |now| now.as_nanos() as u64 >> 10);
        let from = args.from.unwrap_or(any);
        println!("seeds from {from} for {seconds} s");
        let has_time = move |_: &u64| began.elapsed() < Duration::from_secs(seconds);
        return Box::new((from..).take_while(has_time).map(random));
    }
    if let Some(count) = args.seeds {
        let from = args.from.unwrap_or(1);
        println!("{count} seeds from {from}");
        return Box::new((from..from.saturating_add(count)).map(random));
    }
    let (scripts, count) = (Scenario::all(), args.per_script.unwrap_or(SEEDS_PER_SCRIPT));
    let scripts = scripts.flat_map(move |it| (1..=count).map(move |seed| (seed, Some(it))));
    let audited = (config::FIRST_AUDITED_SEED..).take(AUDITED_SEEDS);
    let ailing = (edges::FIRST_AILING_SEED..).take(AILING_SEEDS);
    let all = (1..=SEEDS)
        .chain(audited)
        .chain(ailing)
        .map(random)
        .chain(scripts);
    let is_short = args.is_short;
    Box::new(all.filter(move |(seed, _)| !is_short || seed % 6 == 2))
}

/// The counterexamples of recovery, and random faults, must break an invariant if nodes ignore
/// losses.
fn check_without_recovery(score: &mut Score) {
    let examples = Scenario::all().filter(|it| matches!(it, Scenario::Recovery(_)));
    for script in examples.map(Some).chain([None]) {
        let name = script.map_or("random faults", Scenario::name);
        let broken = |seed| Some((seed, campaign::invariant_without_recovery((seed, script))?));
        match (1..=600).find_map(broken) {
            Some((seed, why)) => {
                println!("without recovery, as expected: {name}, seed {seed}: {why}")
            }
            None => score.fail(&format!("no invariant breaks without recovery: {name}")),
        }
    }
}
