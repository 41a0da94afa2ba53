//! Runs the stages of `make test-all` or `make soak`, which take hours, and continues a run that
//! has failed or was interrupted.

use std::fs;
use std::path::Path;

use crate::commands::{Outcome, command, empty_dir, variable};
use crate::stage::{self, failure_list};

const PASSED: &str = "passed";

/// The results stay in `target/NAME` until all stages have passed, or `FRESH` is set. The last
/// table stays in `target/NAME.txt`.
pub(crate) fn run(name: &str, stages: &[&str]) -> Outcome {
    let results = Path::new("target").join(name);
    if !results.exists() || !variable("FRESH").is_empty() {
        empty_dir(&results)?;
    }
    let described = command("git describe --always --dirty").output();
    let commit = String::from_utf8(described.map(|git| git.stdout).unwrap_or_default())?;

    let mut table = Vec::new();
    let mut failures = Vec::new();
    for stage in stages {
        let file = results.join(stage.replace('/', "-"));
        let mut row = fs::read_to_string(&file).unwrap_or_default();
        if !row.starts_with(PASSED) {
            let result = stage::run_alone(stage)?;
            let verdict = if result.failures.is_empty() {
                PASSED
            } else {
                "FAILED"
            };
            row = format!(
                "{verdict} {:5} s  {}  make {stage}\n",
                result.seconds,
                commit.trim()
            );
            fs::write(file, &row)?;
            failures.extend(result.failures);
        }
        table.push(row);
    }

    let seconds: u64 = table.iter().filter_map(|row| seconds_in(row)).sum();
    let text = format!("{}{} minutes in all\n", table.concat(), seconds / 60);
    print!("\n{text}");
    fs::write(results.with_extension("txt"), text)?;

    if !failures.is_empty() {
        let list = failure_list(name, &failures);
        return Err(
            format!("{list}`make {name}` repeats only the stages that have failed.").into(),
        );
    }
    Ok(fs::remove_dir_all(results)?)
}

fn seconds_in(row: &str) -> Option<u64> {
    row.split_whitespace().nth(1)?.parse().ok()
}
