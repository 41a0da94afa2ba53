//! Runs every stage of `make quick`, `make test` or `make ci`, also after a failure.
//!
//! A plan has phases, which the word `then` separates. Each other argument is a lane. The lanes of
//! a phase run at the same time, and the stages of a lane, separated by `;`, one after the other.

use std::path::Path;
use std::time::Instant;
use std::{fs, thread};

use crate::commands::{Outcome, variable};
use crate::stage::{self, StageResult, failure_list};

/// `.ci/run` prints the lists in this folder again at its end.
const FAILURE_LISTS: &str = "target/failures";

pub(crate) fn run(name: &str, plan: &[&str]) -> Outcome {
    let list_file = Path::new(FAILURE_LISTS).join(name);
    fs::create_dir_all(FAILURE_LISTS)?;
    fs::write(&list_file, "")?;

    let start = Instant::now();
    let results = run_plan(plan, |stage| {
        stage::run_among_others(stage).unwrap_or_else(|error| not_started(stage, &*error))
    });

    println!();
    let mut failures = Vec::new();
    for (stage, result) in &results {
        println!("{} {:5} s  make {stage}", result.verdict(), result.seconds);
        failures.extend_from_slice(&result.failures);
    }
    println!("make {name} took {} s\n", start.elapsed().as_secs());

    if !failures.is_empty() {
        let list = failure_list(name, &failures);
        fs::write(list_file, &list)?;
        return Err(list.into());
    }
    if results.iter().all(|(_, result)| result.test_count == 0) {
        return Err(format!("T={} selects no test of make {name}.", variable("T")).into());
    }
    Ok(())
}

fn not_started(stage: &str, error: &dyn std::error::Error) -> StageResult {
    eprintln!("Cannot run make {stage}: {error}");
    StageResult {
        seconds: 0,
        test_count: 0,
        failures: vec![format!("make {stage}")],
    }
}

/// Returns each stage with its result, in the order of the plan.
fn run_plan<'a, R: Send>(
    plan: &[&'a str],
    run_stage: impl Fn(&str) -> R + Sync,
) -> Vec<(&'a str, R)> {
    let run_lane = |lane: &'a str| {
        let mut results = Vec::new();
        // The Makefile leaves out some stages when it has a filter.
        for stage in lane
            .split(';')
            .map(str::trim)
            .filter(|stage| !stage.is_empty())
        {
            results.push((stage, run_stage(stage)));
        }
        results
    };

    let mut results = Vec::new();
    for lanes in plan.split(|word| *word == "then") {
        thread::scope(|scope| {
            let start = |lane: &&'a str| {
                let lane = *lane;
                scope.spawn(move || run_lane(lane))
            };
            for running in Vec::from_iter(lanes.iter().map(start)) {
                results.extend(running.join().expect("a stage returns its errors"));
            }
        });
    }
    results
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, Mutex};

    use super::*;

    #[test]
    fn lanes_run_together_and_phases_in_turn() {
        let both_lanes = Barrier::new(2);
        let started = Mutex::new(Vec::new());

        let results = run_plan(&["jars", "; build; lint", "then", "unit"], |stage| {
            started.lock().unwrap().push(stage.to_owned());
            if ["jars", "lint"].contains(&stage) {
                both_lanes.wait();
            }
        });

        let stages = Vec::from_iter(results.into_iter().map(|(stage, ())| stage));
        assert_eq!(stages, ["jars", "build", "lint", "unit"]);
        assert_eq!(started.lock().unwrap()[3], "unit");
    }
}
