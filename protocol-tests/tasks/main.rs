//! The programs behind some targets of the Makefile. They need only `std`, so `rustc` builds them.
//!
//! ```text
//! tasks stages TARGET...          each target with its time, until one fails
//! tasks in-turn NAME TARGET...    each target that has not passed yet, and then a table
//! tasks planted [BUG...]          whether the tests find the planted bugs
//! tasks mutants COUNT [SEED]      the share of random mutants that the tests catch
//! ```

mod commands;
mod mutants;
mod planted;
mod targets;

use std::process::ExitCode;

use commands::Outcome;

fn dispatch(words: &[&str]) -> Outcome {
    match words {
        ["stages", targets @ ..] => targets::stages(targets),
        ["in-turn", name, targets @ ..] => targets::in_turn(name, targets),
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
