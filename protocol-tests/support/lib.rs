//! What the unit tests of all crates share. It uses no crate of the product, so each can use it.

mod seeded;

use std::io::Write as _;

pub use seeded::seeded_config;

/// Says that the running test lacks `what`. The test harness would capture a `println!`.
pub fn skip_test(what: &str) {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let mut stderr = std::io::stderr();
    writeln!(stderr, "{test} is skipped: this machine has no {what}.").expect("stderr is open");
}

/// Decodes hexadecimal digits and ignores all other characters.
pub fn hex(text: &str) -> Vec<u8> {
    let digits = Vec::from_iter(text.chars().filter_map(|digit| digit.to_digit(16)));
    Vec::from_iter(digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8))
}
