//! The config of all property tests.

use proptest::test_runner::{Config, RngSeed};

/// Takes the seed from `.ci/seed`, so that each run of a commit tests the same cases, and a second
/// run cannot hide a failure. `proptest!` lets the variable `PROPTEST_RNG_SEED` replace it.
pub fn seeded_config() -> Config {
    let seed = include_str!("../../.ci/seed").trim().parse();
    Config {
        rng_seed: RngSeed::Fixed(seed.expect(".ci/seed has a number")),
        // The seed repeats a failure, so no file has to remember it.
        failure_persistence: None,
        ..Config::default()
    }
}
