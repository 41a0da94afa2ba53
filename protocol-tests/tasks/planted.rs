//! Switches on each bug of `planted.patch` in turn, and requires a test to find it.
//!
//! The patch puts each bug behind a switch, so one build serves all. The last column of the table
//! in `BUGS.md` names the seed, the script or the test that has found the bug before.

use std::collections::BTreeSet;
use std::path::Path;
use std::{env, fs};

use crate::commands::{Outcome, command, copy_tree, executables, output};

const PATCH: &str = "protocol-tests/sim/planted.patch";
const TABLE: &str = "protocol-tests/sim/BUGS.md";
const TREE: &str = "target/planted";
const NO_BUG: u32 = 0;
const FIXED_SEEDS: &str = "sim --first --fixed";

/// The bugs that change the records of an election, and logs of Java with such elections.
const ELECTION_BUGS: [u32; 6] = [10, 11, 47, 51, 52, 61];
const REHEARSED: [&str; 3] = [
    "fixtures/4.4.0/full/dynamic-killed",
    "fixtures/4.4.0/answers/elections.log",
    "fixtures/4.4.0/answers/disks.log",
];

pub(crate) fn search(named: &[&str]) -> Outcome {
    let all = BTreeSet::from_iter(numbers_after("bug(", &fs::read_to_string(PATCH)?));
    let bugs = match named {
        [] => all.clone(),
        _ => named
            .iter()
            .map(|bug| bug.parse())
            .collect::<Result<_, _>>()?,
    };
    if let Some(unknown) = bugs.difference(&all).next() {
        return Err(format!("{PATCH} has no bug {unknown}.").into());
    }
    build()?;
    let (table, mut missed) = (fs::read_to_string(TABLE)?, Vec::new());
    let (mut checked_runs, mut false_alarms) = (BTreeSet::new(), String::new());
    for bug in bugs {
        if ELECTION_BUGS.contains(&bug) && differences(bug)? == differences(NO_BUG)? {
            missed.push(format!("{bug} (by the rehearsal)"));
        }
        let mut run = known_run(&table, bug);
        let mut found = failure(bug, &run)?;
        if found.is_none() {
            run = FIXED_SEEDS.to_owned();
            found = failure(bug, &run)?;
        }
        let Some(found) = found else {
            missed.push(bug.to_string());
            continue;
        };
        if checked_runs.insert(run.clone())
            && let Some(found) = failure(NO_BUG, &run)?
        {
            false_alarms += &format!("`{run}` also fails without a bug: {found}\n");
        }
        println!("bug {bug}: {found}");
    }

    let mut problems = false_alarms;
    if !missed.is_empty() {
        problems += &format!("These bugs are not found: {}", missed.join(" "));
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(problems.into())
    }
}

fn numbers_after(start: &str, text: &str) -> Vec<u32> {
    let number = |rest: &str| {
        rest.split(|sign: char| !sign.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    };
    Vec::from_iter(text.split(start).skip(1).filter_map(number))
}

/// Builds the patched tree, and copies its programs there. The build shares the libraries, and its
/// own level of optimisation keeps its files apart from those of the other builds.
fn build() -> Outcome {
    copy_tree(Path::new("."), Path::new(TREE))?;
    output(
        command("patch --quiet --fuzz=0 -p1 -i")
            .arg(PATCH)
            .current_dir(TREE),
        &[0],
    )?;
    let target = env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "..".into());
    let mut cargo = command(&env::var("PLANTING")?);
    cargo.args(["test", "--no-run", "--test=sim", "--test=protocol"]);
    cargo.arg("--message-format=json-render-diagnostics");
    let messages = output(
        cargo.env("CARGO_TARGET_DIR", target).current_dir(TREE),
        &[0],
    )?;
    for path in executables(&messages) {
        let file = path.rsplit('/').next().unwrap_or_default();
        let name = file.split('-').next().unwrap_or_default();
        fs::copy(path, Path::new(TREE).join(name))?;
    }
    Ok(())
}

/// The program and its arguments for the last column of the bug's row.
fn known_run(table: &str, bug: u32) -> String {
    let row = table
        .lines()
        .rfind(|row| row.starts_with(&format!("| {bug} | ")));
    let cell = row
        .and_then(|row| row.rsplit('|').nth(1))
        .unwrap_or_default();
    match Vec::from_iter(cell.split_whitespace())[..] {
        ["test", name] => format!("protocol {}", name.trim_matches('`')),
        ["script", script] => format!("sim --first --script {script} --seeds 30"),
        [seed, "of", "script", script] => {
            format!("sim --first --script {script} --from {seed} --seeds 1")
        }
        [seed] => format!("sim --first --from {seed} --seeds 1"),
        _ => FIXED_SEEDS.to_owned(),
    }
}

/// The first seed or test that fails in this run.
fn failure(bug: u32, run: &str) -> Outcome<Option<String>> {
    let ended = command(&format!("{TREE}/{run}"))
        .env("PLANTED", bug.to_string())
        .output()?;
    let text = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
    fs::write(Path::new(TREE).join("output"), &text)?;
    let is_failure = |line: &&str| {
        (line.contains("SEED=") && line.contains(" fails:")) || line.ends_with("... FAILED")
    };
    Ok(text
        .lines()
        .find(is_failure)
        .map(|line| line.chars().take(130).collect()))
}

/// How many of Java's decisions `kraftd rehearse` would make differently.
fn differences(bug: u32) -> Outcome<Vec<u32>> {
    let mut counts = Vec::new();
    for log in REHEARSED {
        let mut rehearse = command(&format!("{TREE}/kraftd rehearse --json {log}"));
        let report = output(rehearse.env("PLANTED", bug.to_string()), &[0, 2])?;
        counts.extend(numbers_after(r#""different":"#, &report));
    }
    Ok(counts)
}
