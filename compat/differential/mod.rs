//! The differential test: random requests from a seed, sent to Java's controller and to kraftd. All
//! responses and records must be equal, except for ids, times and random placement.
//!
//! With `SEED=n COUNT=n`, a test runs one seed with any number of requests; otherwise a few seeds
//! briefly. A difference is reported with its seed, its step and the command to repeat it.
//! `DIFF_TRACE=1` prints each request, and `COMPAT_LOGS=DIR` keeps the logs of both processes.
//! [`allowed`] lists accepted differences, and [`scripts`] has fixed sequences.

mod allowed;
mod exceptions;
pub(crate) mod generate;
mod kafka_3;
mod old_versions;
mod placement;
mod reminders;
pub(crate) mod run;
mod scripts;
pub(crate) mod side;
pub(crate) mod step;

use std::collections::BTreeSet;

use allowed::Allowed;
use run::{Outcome, Run};

/// The seeds of the tests, and the number of requests for each.
const SEEDS: [u64; 3] = [1, 2, 3];
const COUNT: usize = 400;
const COUNT_WITH_DEFAULTS: usize = 1_000;
/// If the average run is shorter, the exceptions excuse too much.
const STEPS_PER_RUN_MIN: u64 = 100;

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{name}={text} is not a number")),
    )
}

/// The APIs that are not sent at random, with the reason.
const NOT_RANDOM: [(i16, &str); 8] = [
    (1, "Fetch: each run reads both logs with it"),
    (17, "SaslHandshake: the listener is PLAINTEXT"),
    (18, "ApiVersions: each run sends it once"),
    (36, "SaslAuthenticate: the listener is PLAINTEXT"),
    (52, "Vote: sent by peers, see `quorum::`"),
    (53, "BeginQuorumEpoch: the same"),
    (54, "EndQuorumEpoch: the same"),
    (59, "FetchSnapshot: the same"),
];

fn run(seed: u64, count: usize, allowed: &mut Allowed) -> Outcome {
    let outcome = Run::start(seed).go(count, allowed);
    println!(
        "seed {seed}: {} requests, {} records, {:.1} s, {} differences",
        outcome.steps,
        outcome.records,
        outcome.took.as_secs_f64(),
        outcome.reports.len(),
    );
    outcome
}

#[runs::in_test]
fn random_requests_have_the_same_results_as_in_java() {
    let mut allowed = Allowed::random();
    let chosen = number("SEED");
    let seeds = chosen.map_or_else(|| SEEDS.to_vec(), |seed| vec![seed]);
    let count = number("COUNT").map_or(COUNT, |count| {
        usize::try_from(count).expect("a count of requests")
    });
    let mut reports = Vec::new();
    let mut requested: BTreeSet<i16> = NOT_RANDOM.iter().map(|(key, _)| *key).collect();
    let mut served = BTreeSet::new();
    for seed in seeds {
        let outcome = run(seed, count, &mut allowed);
        reports.extend(outcome.reports);
        requested.extend(outcome.requested);
        served.extend(outcome.served.into_iter().flatten());
    }
    for line in allowed.summary() {
        println!("accepted: {line}");
    }
    assert!(reports.is_empty(), "{}", reports.join("\n"));
    if chosen.is_none() {
        let unused = allowed.unused();
        assert!(unused.is_empty(), "no longer met: {unused:#?}");
        assert_eq!(requested, served, "requested and served APIs");
    }
}

/// After a listed exception the two states differ, so the next seed continues with a new pair of
/// controllers.
#[runs::in_promises]
fn random_requests_with_default_settings_differ_only_from_a_listed_exception_on() {
    let committed = include_str!("../../.ci/seed").trim().parse();
    let first = number("SEED").unwrap_or_else(|| committed.expect("a number"));
    let wanted = number("COUNT").map_or(COUNT_WITH_DEFAULTS, |count| count as usize);

    let mut compared = 0;
    for seed in first.. {
        let outcome = Run::with_defaults(seed).go(wanted - compared, &mut Allowed::random());
        println!("seed {seed} with the defaults: {} requests", outcome.steps);
        assert!(outcome.reports.is_empty(), "{}", outcome.reports.join("\n"));

        compared += outcome.steps;
        if compared == wanted {
            break;
        }
        let runs = seed - first + 1;
        assert!(
            runs < 5 || compared as u64 >= runs * STEPS_PER_RUN_MIN,
            "{runs} runs have met an exception within {compared} requests"
        );
    }
}

/// The versions that Kafka 4.0 has removed, and that a broker of 3.9 forwards.
const OLD_VERSIONS: usize = 8;
/// A short run with this seed requests them all. Other seeds need a long run for that.
const SEED_WITH_OLD_VERSIONS: u64 = 3_101;
const COUNT_WITH_OLD_VERSIONS: usize = 5_000;

#[runs::in_promises]
fn kafka_3_has_the_same_results_for_random_requests() {
    let seed = number("SEED").unwrap_or(SEED_WITH_OLD_VERSIONS);
    let count = number("COUNT").map_or(COUNT_WITH_DEFAULTS, |count| count as usize);
    let mut allowed = Allowed::kafka_3();

    let outcome = Run::with_kafka_3(seed).go(count, &mut allowed);

    println!(
        "seed {seed}: {} requests, {} records",
        outcome.steps, outcome.records
    );
    for line in allowed.summary() {
        println!("accepted: {line}");
    }
    assert!(outcome.reports.is_empty(), "{}", outcome.reports.join("\n"));
    let is_known_run = seed == SEED_WITH_OLD_VERSIONS && count >= COUNT_WITH_DEFAULTS;
    if is_known_run || count >= COUNT_WITH_OLD_VERSIONS {
        assert_eq!(
            outcome.old_versions.len(),
            OLD_VERSIONS,
            "{:?}",
            outcome.old_versions
        );
    }
}

/// Both share one pair of controllers, which saves a start of Java.
#[runs::in_ci]
fn scripted_reassignments_and_unusual_values_have_the_same_results_as_in_java() {
    let mut run = Run::start(5);
    scripts::reassignments(&mut run);
    let count = run.plan_unusual();
    let mut allowed = Allowed::unusual();
    let outcome = run.go(count, &mut allowed);
    assert_eq!(outcome.steps, count);
    assert!(outcome.reports.is_empty(), "{}", outcome.reports.join("\n"));
    let unused = allowed.unused();
    assert!(unused.is_empty(), "no longer met: {unused:#?}");
}

/// Only in the long form: it needs controllers of its own, whose sessions expire.
#[runs::in_long_form]
fn scripted_restarts_have_the_same_results_as_in_java() {
    scripts::restarts(&mut Run::with_session_timeout(5, scripts::SESSION));
}
