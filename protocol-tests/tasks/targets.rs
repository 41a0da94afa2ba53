//! Runs targets of the Makefile one after the other. A target has its variables after colons.

use std::path::Path;
use std::time::Instant;
use std::{env, fs};

use crate::commands::{Outcome, command, empty_dir};

const PASSED: &str = " passed ";

struct Run {
    has_passed: bool,
    seconds: u64,
}

#[expect(clippy::disallowed_methods, reason = "it reports the time of a target")]
fn make(target: &str) -> Outcome<Run> {
    let mut make = command(&env::var("MAKE")?);
    make.args(["--no-print-directory", "-j1"]);
    let start = Instant::now();
    Ok(Run {
        has_passed: make.args(target.split(':')).status()?.success(),
        seconds: start.elapsed().as_secs(),
    })
}

pub(crate) fn stages(targets: &[&str]) -> Outcome {
    for target in targets {
        let run = make(target)?;
        if !run.has_passed {
            return Err(format!("make {target} has failed").into());
        }
        println!("make {target} took {} s", run.seconds);
    }
    Ok(())
}

/// The results stay in `target/NAME` until all targets have passed, or `FRESH` is set. The last
/// table stays in `target/NAME.txt`.
pub(crate) fn in_turn(name: &str, targets: &[&str]) -> Outcome {
    let results = Path::new("target").join(name);
    if !results.exists() || env::var("FRESH").is_ok_and(|value| !value.is_empty()) {
        empty_dir(&results)?;
    }
    let described = command("git describe --always --dirty").output();
    let commit = String::from_utf8(described.map(|git| git.stdout).unwrap_or_default())?;
    let mut table = Vec::new();
    for target in targets {
        let file = results.join(target.replace('/', "-"));
        let mut row = fs::read_to_string(&file).unwrap_or_default();
        if !row.contains(PASSED) {
            let (run, shown) = (make(target)?, target.replace(':', " "));
            let result = if run.has_passed { PASSED } else { " FAILED " };
            row = format!("{shown:40}{result}{:5} s  {}\n", run.seconds, commit.trim());
            fs::write(file, &row)?;
        }
        table.push(row);
    }

    let seconds = table.iter().filter_map(|row| seconds_in(row));
    let text = format!(
        "{}{} minutes in all\n",
        table.concat(),
        seconds.sum::<u64>() / 60
    );
    print!("\n{text}");
    fs::write(results.with_extension("txt"), text)?;
    match table.iter().all(|row| row.contains(PASSED)) {
        true => Ok(fs::remove_dir_all(results)?),
        false => Err(format!("`make {name}` repeats only the targets that have failed.").into()),
    }
}

fn seconds_in(row: &str) -> Option<u64> {
    let (start, _) = row.rsplit_once(" s  ")?;
    start.rsplit(' ').next()?.parse().ok()
}
