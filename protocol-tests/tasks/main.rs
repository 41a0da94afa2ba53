//! The programs behind some targets of the Makefile. They need only `std`, so `rustc` builds them
//! before anything else is built.
//!
//! ```text
//! tasks stages NAME PLAN...       every stage of the plan, and then a list of all failures
//! tasks test-all                  each stage for a release that has not passed yet
//! tasks filtered COMMAND...       a `cargo test` that fails if its filter selects no test
//! tasks system-tests              the system tests that S, GROUP and T select
//! tasks planted [BUG...]          whether the tests find the planted bugs
//! tasks mutants COUNT [SEED]      the share of random mutants that the tests catch
//! ```

#![allow(
    clippy::disallowed_methods,
    reason = "the stages report their real time"
)]

mod commands;
mod mutants;
mod planted;
mod release;
mod stage;
mod stages;
mod suites;
mod system;
mod transcript;

use std::process::ExitCode;

use commands::Outcome;

fn dispatch(words: &[&str]) -> Outcome {
    match words {
        ["stages", name, plan @ ..] => stages::run(name, plan),
        ["test-all"] => release::run(),
        ["filtered", program, arguments @ ..] => stage::run_filtered(program, arguments),
        ["system-tests"] => system::run(),
        ["planted", bugs @ ..] => planted::search(bugs),
        ["mutants", count] => mutants::sample(count.parse()?, std::process::id()),
        ["mutants", count, seed] => mutants::sample(count.parse()?, seed.parse()?),
        _ => Err("Unknown task: the Makefile calls this program.".into()),
    }
}

fn main() -> ExitCode {
    let words = Vec::from_iter(std::env::args().skip(1));
    match dispatch(&Vec::from_iter(words.iter().map(String::as_str))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}
