//! Real processes on machines that are sick, not dead. `make compat` skips `chaos` and `scenes`,
//! which have their own targets.

mod chaos;
mod clients;
mod fault;
mod judge;
mod plan;
mod scenes;

use std::time::Duration;

use crate::harness::{Quorum, now};

/// A number from the environment.
fn number(name: &str, default: u64) -> u64 {
    match std::env::var(name).unwrap_or_default().as_str() {
        "" => default,
        text => (text.parse().ok()).unwrap_or_else(|| panic!("{name}={text} is not a number")),
    }
}

/// Polls until the condition holds; false if it does not within the limit.
fn within(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let start = now();
    while !condition() {
        if start.elapsed() > limit {
            return false;
        }
        std::thread::park_timeout(Duration::from_millis(100));
    }
    true
}

/// The voters, with the leader first.
fn leader_first(quorum: &mut Quorum) -> Vec<i32> {
    let leader = quorum.until_led(&[]).leader;
    let mut ids = quorum.ids();
    let at = ids.iter().position(|id| *id == leader);
    ids.rotate_left(at.expect("a voter leads"));
    ids
}
