//! What unit tests share with each other and with the test programs. It uses no crate of the
//! product, so each of them can use it. What no unit test needs belongs in `kraftd_harness`.

pub mod golden;
mod hex;
mod paths;
pub mod recording;
mod seeded;

use std::io::Write as _;

pub use hex::hex;
pub use paths::{fixtures, root};
pub use seeded::seeded_config;

/// Says that the running test lacks `what`. The test harness would capture a `println!`.
pub fn skip_test(what: &str) {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let mut stderr = std::io::stderr();
    writeln!(stderr, "{test} is skipped: this machine has no {what}.").expect("stderr is open");
}
