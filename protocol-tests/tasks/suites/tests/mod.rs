//! No test and no benchmark is left out: the table is compared with the sources.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::*;
use crate::commands::words_of;

const MAKEFILE: &str = include_str!("../../../../Makefile");
const PART_MINUTES_MAX: u64 = 90;

/// What stands between each `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> Vec<&'a str> {
    let rests = text.split(start).skip(1);
    Vec::from_iter(rests.filter_map(|rest| Some(rest.split_once(end)?.0)))
}

/// The text of each Rust file in this folder, by its path.
fn sources_below(folder: &Path) -> BTreeMap<String, String> {
    let mut sources = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources.extend(sources_below(&path));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            sources.insert(path.display().to_string(), text);
        }
    }
    sources
}

/// The files of a module of `compat`.
fn sources_of(suite: &Suite) -> BTreeMap<String, String> {
    let file = format!("compat/{}.rs", suite.name);
    match fs::read_to_string(&file) {
        Ok(text) => BTreeMap::from([(file, text)]),
        Err(_) => sources_below(&Path::new("compat").join(suite.name)),
    }
}

fn compat_suites() -> impl Iterator<Item = &'static Suite> {
    system_suites().filter(|suite| matches!(suite.program, Program::Compat))
}

impl Run {
    fn values(&self, name: &str) -> Vec<&'static str> {
        let mut assignments = self
            .variables
            .split(' ')
            .filter_map(|it| it.split_once('='));
        let found = assignments.find(|(variable, _)| *variable == name);
        found.map_or_else(Vec::new, |(_, values)| words_of(values))
    }

    /// Whether it plays all tests of its suite, with the newest Kafka.
    fn is_whole(&self) -> bool {
        let filters = ["T", "GROUP", "KAFKA"];
        filters.iter().all(|name| self.values(name).is_empty())
    }
}

#[test]
fn each_module_of_compat_has_a_row() {
    let modules = between(include_str!("../../../../compat/main.rs"), "\nmod ", ";");

    let rows = BTreeSet::from_iter(compat_suites().map(|suite| suite.name));

    assert_eq!(rows, BTreeSet::from_iter(modules));
}

#[test]
fn each_system_test_runs_in_ci_or_for_a_release() {
    for suite in compat_suites() {
        let text = String::from_iter(sources_of(suite).into_values());
        let has_tests_beyond_ci = ["#[runs::in_long_form]", "#[runs::with_suite]"]
            .iter()
            .any(|attribute| text.contains(attribute));
        // The harness only defines these functions, for the other suites.
        let asks_for_form = ["is_full()", " rows(&[", " last("]
            .iter()
            .any(|call| text.contains(call));
        let has_long_variants = asks_for_form && suite.name != "harness";

        let name = suite.name;
        assert!(
            !text.contains("#[test]"),
            "a test of {name} has no group, so nothing runs it"
        );
        if has_tests_beyond_ci || has_long_variants {
            let is_all_in_ci = matches!(suite.in_ci, InCi::AllTests);
            assert!(!is_all_in_ci, "CI does not run all of {name}");

            let runs_all = |run: &Run| {
                run.is_whole() && (!has_long_variants || run.values("COMPAT") == ["full"])
            };
            let advice = "needs a run without a filter, and COMPAT=full for long variants";
            assert!(suite.for_release.iter().any(runs_all), "{name} {advice}");
        }
    }
}

#[test]
fn each_script_runs_whole_in_ci_or_for_a_release() {
    for suite in system_suites().filter(|suite| suite.script(&[]).is_some()) {
        let stage = format!("system-tests S={}", suite.name);
        let is_covered = match suite.in_ci {
            InCi::AllTests => plans_of_ci().contains(&stage),
            _ => suite.for_release.iter().any(Run::is_whole),
        };
        assert!(is_covered, "{stage} is left out");
    }
}

/// The recipes of `make test` and `make ci`, with the variable that follows them.
fn plans_of_ci() -> String {
    let plans =
        ["\ntest: ", "\nci: ", "\nCI_MODELS :="].map(|start| between(MAKEFILE, start, "\n\n"));
    plans.concat().concat()
}

#[test]
fn each_suite_of_the_makefile_runs_in_ci_or_for_a_release() {
    let section = between(MAKEFILE, "##@ Other suites", "##@").concat();
    for target in between(&section, ".PHONY: ", "\n") {
        let has_runs = |suite: &Suite| suite.name == target && !suite.for_release.is_empty();
        let is_in_ci = plans_of_ci().contains(&format!("{target};"));
        assert!(is_in_ci || SUITES.iter().any(has_runs), "{target}");
    }
}

#[test]
fn table_names_only_what_exists() {
    let prerequisites = include_str!("../../prerequisites.mk");
    for suite in SUITES {
        if matches!(suite.program, Program::Target) {
            let rule = format!("\n{}:", suite.name);
            assert!(MAKEFILE.contains(&rule), "{rule}");
        }
        if let InCi::Stage(stage) = suite.in_ci {
            assert!(plans_of_ci().contains(stage), "{stage}");
        }
        for need in suite.needs {
            assert!(prerequisites.contains(&format!("\nhas.{need} =")), "{need}");
        }
    }
}

#[test]
fn each_benchmark_runs_for_a_release() {
    let java = include_str!("../../../../compat/bench/Bench.java");
    let mut benchmarks = between(java, "case \"", "\"");
    benchmarks.extend(between(MAKEFILE, "ifeq ($(WHAT),", ")"));

    let runs = SUITES.iter().flat_map(|suite| suite.for_release);
    let chosen = BTreeSet::from_iter(runs.flat_map(|run| run.values("WHAT")));

    assert_eq!(chosen, BTreeSet::from_iter(benchmarks));
}

#[test]
fn make_bench_reaches_each_benchmark_of_compat() {
    let filters = between(MAKEFILE, "$(BENCHMARKS) ", "::bench");
    for (path, text) in compat_suites().flat_map(sources_of) {
        if text.contains("#[runs::as_benchmark]") {
            let module = path.replace('/', "::");
            let is_reached = filters.iter().any(|filter| module.contains(filter));
            assert!(is_reached, "no value of WHAT runs {path}");
        }
    }
}

#[test]
fn no_part_is_too_long() {
    let mut minutes_by_part = BTreeMap::<u32, u64>::new();
    for run in SUITES.iter().flat_map(|suite| suite.for_release) {
        *minutes_by_part.entry(run.part).or_default() += run.minutes;
    }

    for (part, minutes) in minutes_by_part {
        assert!(
            minutes <= PART_MINUTES_MAX,
            "part {part}: {minutes} minutes"
        );
    }
}
