//! A stage is a target of the Makefile with its variables, such as `system-tests S=secure
//! KAFKA=3.9.2`.

use std::process::Command;
use std::time::Instant;

use crate::commands::{Outcome, command, variable};
use crate::transcript::{Failure, Transcript};

/// Set for the targets that run as a stage. One filter serves all stages of a run, so it need not
/// select a test in each.
const IN_STAGE: &str = "IN_STAGE";
/// These variables select stages of `make test-all`, and mean nothing to one stage.
const STAGE_SELECTORS: [&str; 2] = ["PART", "FRESH"];

pub(crate) const PASSED: &str = "passed";

pub(crate) struct StageResult {
    pub(crate) seconds: u64,
    pub(crate) test_count: usize,
    /// For each failure, the command that repeats it.
    pub(crate) failures: Vec<String>,
}

impl StageResult {
    pub(crate) fn verdict(&self) -> &'static str {
        if self.failures.is_empty() {
            PASSED
        } else {
            "FAILED"
        }
    }
}

/// Runs a stage whose filter, if it has one, must select a test.
pub(crate) fn run_alone(stage: &str) -> Outcome<StageResult> {
    run(command(&variable("MAKE")), stage)
}

/// Runs a stage that shares the filter with others.
pub(crate) fn run_among_others(stage: &str) -> Outcome<StageResult> {
    let mut make = command(&variable("MAKE"));
    make.env(IN_STAGE, "1");
    run(make, stage)
}

fn run(mut make: Command, stage: &str) -> Outcome<StageResult> {
    make.args(["--no-print-directory", "-j1"]);
    make.args(stage.split_whitespace());

    let start = Instant::now();
    let transcript = Transcript::of(&mut make)?;

    Ok(StageResult {
        seconds: start.elapsed().as_secs(),
        test_count: transcript.test_count,
        failures: repeating_commands(stage, &variable("MAKEFLAGS"), &transcript),
    })
}

/// `make_flags` has the variables of the command line, such as `KAFKA=3.9.2`, after a `--`.
fn repeating_commands(stage: &str, make_flags: &str, transcript: &Transcript) -> Vec<String> {
    if transcript.has_passed {
        return Vec::new();
    }

    let (_, inherited) = make_flags.split_once("-- ").unwrap_or_default();
    let inherited = inherited.replace("\\ ", ",");
    let mut words = Vec::from_iter(stage.split_whitespace());
    for assignment in inherited.split_whitespace() {
        let name = assignment.split('=').next().unwrap_or_default();
        if !stage.contains(&format!(" {name}=")) && !STAGE_SELECTORS.contains(&name) {
            words.push(assignment);
        }
    }

    // A compiler, a linter or a crashed test program names no test.
    if transcript.failures.is_empty() {
        return vec![format!("make {}", words.join(" "))];
    }

    words.retain(|word| !word.starts_with("T="));
    let mut commands = Vec::new();
    for failure in &transcript.failures {
        let command = match failure {
            Failure::Named(name) => format!("make {} T={name}", words.join(" ")),
            Failure::Command(command) => command.clone(),
        };
        // A suite can print a failure again in its summary.
        if !commands.contains(&command) {
            commands.push(command);
        }
    }
    commands
}

/// The failures of a run as a list for people.
pub(crate) fn failure_list(name: &str, commands: &[String]) -> String {
    let lines = commands.iter().map(|command| format!("  {command}\n"));
    format!(
        "make {name} has failed. Each of these commands repeats one failure:\n{}",
        String::from_iter(lines)
    )
}

/// Fails, unless other stages can still find a test for the filter.
pub(crate) fn reject_empty_selection(selection: &str) -> Outcome {
    if variable(IN_STAGE).is_empty() {
        return Err(format!("{selection} selects no test.").into());
    }
    Ok(())
}

/// Runs `cargo test`, which would pass if its filter selects nothing.
pub(crate) fn run_filtered(program: &str, arguments: &[&str]) -> Outcome {
    let transcript = Transcript::of(Command::new(program).args(arguments))?;

    if !transcript.has_passed {
        return Err("The tests have failed.".into());
    }
    if transcript.test_count == 0 {
        return reject_empty_selection(&format!("T={}", variable("T")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(stage: &str, make_flags: &str, failed: &[&str]) -> Vec<String> {
        let mut transcript = Transcript::default();
        for name in failed {
            transcript.failures.push(Failure::Named((*name).to_owned()));
        }
        repeating_commands(stage, make_flags, &transcript)
    }

    #[test]
    fn failed_test_is_repeated_alone_with_the_variables_of_the_run() {
        let flags = r"s -- KAFKA=3.9.2 T=a\ b GROUP=long PART=1";

        let found = commands(
            "system-tests GROUP=ci",
            flags,
            &["a::one", "b::two", "a::one"],
        );

        let expected = [
            "make system-tests GROUP=ci KAFKA=3.9.2 T=a::one",
            "make system-tests GROUP=ci KAFKA=3.9.2 T=b::two",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn stage_that_names_no_test_is_repeated_whole() {
        assert_eq!(commands("lint", "", &[]), ["make lint"]);
        assert_eq!(commands("unit", " -- T=raft", &[]), ["make unit T=raft"]);
    }
}
