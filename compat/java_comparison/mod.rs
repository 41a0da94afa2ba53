//! Twins: each scenario plays with Java brokers under Java's controller and under kraftd, with
//! default settings of the controllers. The outcomes are compared and printed, not the records.
//!
//! A new scenario is a list of [`Step`]s in `differences.rs` or `everyday.rs`.

mod boots;
mod cascade;
mod copies;
mod differences;
mod elections;
mod everyday;
mod job;
mod steps;
mod terms;
mod twin;

use std::time::Duration;

use self::steps::Step;
use self::terms::{Outcome, SESSION, TWINS};
use self::twin::Twin;
use crate::harness::Release;

/// Plays a scenario under both controllers. The brokers and `metadata.version` begin at `release`.
fn play(voters: usize, release: Release, steps: &[Step]) -> [Outcome; 2] {
    play_with_delay(Duration::ZERO, voters, release, steps)
}

/// Like [`play`], for a scenario in which docs/protection-rules.md lets kraftd elect `delay` later.
fn play_with_delay(
    delay: Duration,
    voters: usize,
    release: Release,
    steps: &[Step],
) -> [Outcome; 2] {
    println!();
    let [java, own] = TWINS.map(|kind| {
        let mut twin = Twin::launch(kind, voters, release, &[]);
        steps.iter().for_each(|step| step.play(&mut twin));
        twin.finish()
    });
    for waits in java.waits.iter().zip(&own.waits) {
        if let (Some(java), Some(own)) = waits {
            assert!(
                *own < *java + delay + SESSION,
                "leaders come a session later: {waits:?}"
            );
        }
    }
    assert!(own.lines < 2 * java.lines, "the brokers log twice as much");
    [java, own]
}
