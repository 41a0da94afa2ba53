//! The power cuts, with the tests for which CI has no time: `make power`.

#![allow(clippy::unwrap_used, reason = "a test's helpers unwrap as tests do")]

mod power;

#[test]
fn each_sync_is_needed() {
    power::syncs::expect_each_sync_needed();
}
