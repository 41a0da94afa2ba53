//! `make system-tests`: selects tests of the program `compat`, and runs each with what it needs.
//!
//! A test's name begins with its suite, which is its folder, and ends with its group, as in
//! `quorum::faults::quorum_survives_leader_faults::test`. `protocol-tests/runs/` adds the group.

use std::collections::BTreeSet;
use std::path::absolute;
use std::process::Command;

use crate::commands::{Outcome, command, empty_dir, executables, output, variable, words_of};
use crate::stage::reject_empty_selection;
use crate::suites::{MOUNTING_SUITE, NETWORK_SUITE, ONLY_START, SUITES, Suite, suite_named};

/// The tests of this group run with the settings of their suite.
const SUITE_GROUP: &str = "suite";
/// Without `GROUP`, all groups but the benchmarks.
const DEFAULT_GROUPS: [&str; 5] = ["test", "ci", "promises", "long", SUITE_GROUP];
/// The other tests mostly wait for Java servers, so two cores serve three of them.
const SHARED_THREADS: &str = "3";

/// The values of `S`, `GROUP` and `T`.
struct Filter<'a> {
    suites: Vec<&'a str>,
    groups: Vec<&'a str>,
    words: Vec<&'a str>,
}

#[derive(Debug, Default, PartialEq)]
struct Selection<'a> {
    tests: Vec<&'a str>,
    /// The words that are in no test's name. They select rows of the suite's tables.
    rows: Vec<&'a str>,
    /// The words that can select neither a test nor a row.
    unknown_words: Vec<&'a str>,
}

fn suite_of(test: &str) -> &str {
    test.split("::").next().unwrap_or_default()
}

fn group_of(test: &str) -> &str {
    test.rsplit("::").next().unwrap_or_default()
}

fn plays_table(test: &str) -> bool {
    let has_tables = suite_named(suite_of(test)).is_some_and(|suite| suite.has_tables);
    has_tables && group_of(test) == SUITE_GROUP
}

impl<'a> Filter<'a> {
    fn select(&self, all_tests: &[&'a str]) -> Selection<'a> {
        let groups = if self.groups.is_empty() {
            &DEFAULT_GROUPS[..]
        } else {
            &self.groups
        };
        let mut tests = all_tests.to_vec();
        tests.retain(|test| groups.contains(&group_of(test)));
        tests.retain(|test| self.suites.is_empty() || self.suites.contains(&suite_of(test)));

        let mut selection = Selection::default();
        if self.words.is_empty() {
            selection.tests = tests;
            return selection;
        }

        // Only the test that plays a table knows its rows, and it fails if a word selects none.
        // So a word goes to the tables only if it is meant for one suite.
        let has_tables = self.suites.len() == 1 && tests.iter().any(|test| plays_table(test));
        for word in &self.words {
            if tests.iter().any(|test| test.contains(word)) {
                continue;
            }
            if has_tables {
                selection.rows.push(word);
            } else {
                selection.unknown_words.push(word);
            }
        }

        for test in tests {
            let is_named = self.words.iter().any(|word| test.contains(word));
            if is_named || (plays_table(test) && !selection.rows.is_empty()) {
                selection.tests.push(test);
            }
        }
        selection
    }
}

pub(crate) fn run() -> Outcome {
    let [suites, groups, words] = ["S", "GROUP", "T"].map(variable);
    let filter = Filter {
        suites: words_of(&suites),
        groups: words_of(&groups),
        words: words_of(&words),
    };

    let program = build_program()?;
    let listing = output(Command::new(&program).arg("--list"), &[0])?;
    let all_tests = system_tests_in(&listing);
    check_names(
        "S",
        &filter.suites,
        all_tests.iter().map(|test| suite_of(test)),
    )?;
    check_names(
        "GROUP",
        &filter.groups,
        all_tests.iter().map(|test| group_of(test)),
    )?;

    let selection = filter.select(&all_tests);
    if !selection.unknown_words.is_empty() {
        reject_empty_selection(&format!("T={}", selection.unknown_words.join(",")))?;
    }
    if selection.tests.is_empty() {
        return reject_empty_selection(&format!("S={suites} with GROUP={groups}"));
    }

    if !variable("LIST").is_empty() {
        selection.tests.iter().for_each(|test| println!("{test}"));
        return Ok(());
    }

    // All system tests together would take hours, so nobody asks for them by leaving the filters
    // out.
    if suites.is_empty() && groups.is_empty() && words.is_empty() {
        let advice = "Select system tests with S=suite, GROUP=group or T=word. LIST=1 lists them.";
        return Err(advice.into());
    }

    run_selection(&program, &selection)
}

/// Returns the path of the test program.
fn build_program() -> Outcome<String> {
    let mut cargo = command("cargo test --no-run --test compat");
    cargo.arg("--message-format=json-render-diagnostics");
    let messages = output(&mut cargo, &[0])?;

    let program = executables(&messages).find(|path| path.contains("/compat-"));
    Ok(program
        .ok_or("Cargo has built no program compat.")?
        .to_owned())
}

/// Leaves out the unit tests of the files that `protocol-tests/` shares: that program runs them.
fn system_tests_in(listing: &str) -> Vec<&str> {
    let tests = listing
        .lines()
        .filter_map(|line| line.strip_suffix(": test"));
    let has_group =
        |test: &&str| group_of(test) == "bench" || DEFAULT_GROUPS.contains(&group_of(test));
    tests.filter(has_group).collect()
}

fn check_names<'a>(name: &str, given: &[&str], known: impl Iterator<Item = &'a str>) -> Outcome {
    let known = BTreeSet::from_iter(known);
    match given.iter().find(|word| !known.contains(*word)) {
        Some(word) => {
            let choices = Vec::from_iter(known).join(", ");
            Err(format!("{name}={word} is not one of: {choices}.").into())
        }
        None => Ok(()),
    }
}

/// Runs the tests that can share the machine, and then each suite with its own settings.
fn run_selection(program: &str, selection: &Selection<'_>) -> Outcome {
    let (own_tests, shared_tests): (Vec<&str>, Vec<&str>) = selection
        .tests
        .iter()
        .partition(|test| group_of(test) == SUITE_GROUP);
    if let Some(test) = own_tests
        .iter()
        .find(|test| suite_named(suite_of(test)).is_none())
    {
        return Err(format!("The suite of {test} has no row in suites.rs.").into());
    }

    // This system test allows no election, and followers replace a leader that is silent for 500
    // ms. One step of an unoptimised leader takes that long if it has to share its core with other
    // system tests.
    let (solitary_tests, shared_tests): (Vec<&str>, Vec<&str>) = shared_tests
        .into_iter()
        .partition(|test| test.contains("whole_return"));

    // Other programs cannot see which ports a program has reserved in a network of its own.
    let (network_tests, shared_tests): (Vec<&str>, Vec<&str>) = shared_tests
        .into_iter()
        .partition(|test| suite_of(test) == NETWORK_SUITE);

    let mut batches = Vec::new();
    let mut needs = BTreeSet::new();
    if !shared_tests.is_empty() {
        let mounts = shared_tests
            .iter()
            .any(|test| suite_of(test) == MOUNTING_SUITE);
        if mounts {
            needs.extend(["glibc", "namespaces"]);
        }
        batches.push(shared_batch(program, &shared_tests, mounts));
    }
    if !solitary_tests.is_empty() {
        batches.push(shared_batch(program, &solitary_tests, false));
    }
    if !network_tests.is_empty() {
        needs.extend(["namespaces", "bridges"]);
        batches.push(shared_batch(program, &network_tests, true));
    }
    for suite in &SUITES {
        let mut tests = own_tests.clone();
        tests.retain(|test| suite_of(test) == suite.name);
        if !tests.is_empty() {
            needs.extend(suite.needs);
            batches.push(suite_batch(program, suite, &tests, &selection.rows)?);
        }
    }
    check_prerequisites(needs)?;

    // These system tests get their large cluster, and its mock brokers, from other programs.
    let measures_memory = shared_tests.iter().any(|test| suite_of(test) == "memory");
    if measures_memory || !solitary_tests.is_empty() {
        let mut build = command("cargo build --example generate --example crowd");
        output(&mut build, &[0])?;
    }

    let mut has_passed = true;
    for mut batch in batches {
        has_passed &= batch.status()?.success();
    }
    if !has_passed {
        return Err("Some system tests have failed.".into());
    }
    Ok(())
}

fn check_prerequisites(needs: BTreeSet<&str>) -> Outcome {
    if !needs.is_empty() {
        let target = format!("needs/{}", Vec::from_iter(needs).join("+"));
        output(command(&variable("MAKE")).args(["--silent", &target]), &[0])?;
    }
    Ok(())
}

fn test_command(program: &str, tests: &[&str], in_namespace: Option<&str>) -> Command {
    let mut batch = Command::new(program);
    if let Some(script) = in_namespace {
        batch = command("unshare --map-root-user --mount sh -ec");
        batch.args([script, "sh", program]);
    }
    batch.arg("--exact").args(tests);
    batch
}

fn shared_batch(program: &str, tests: &[&str], is_root: bool) -> Command {
    let mut batch = test_command(program, tests, is_root.then_some(ONLY_START));

    let chosen_threads = variable("COMPAT_THREADS");
    let threads = if chosen_threads.is_empty() {
        SHARED_THREADS
    } else {
        &chosen_threads
    };
    batch.arg(format!("--test-threads={threads}"));

    // Whoever asks for a suite wants its figures, also those of the tests that pass.
    if !variable("S").is_empty() {
        batch.arg("--show-output");
    }
    batch
}

fn suite_batch(program: &str, suite: &Suite, tests: &[&str], rows: &[&str]) -> Outcome<Command> {
    let mut batch = test_command(program, tests, suite.in_namespace);
    batch.arg("--nocapture");
    batch.arg(format!("--test-threads={}", suite.threads));
    batch.env("SCENARIOS", rows.join(" "));

    for (name, default) in suite.defaults {
        if variable(name).is_empty() {
            batch.env(name, default);
        }
    }
    if suite.keeps_logs && variable("COMPAT_LOGS").is_empty() {
        let logs = absolute("target")?.join(suite.name);
        empty_dir(&logs)?;
        batch.env("COMPAT_LOGS", logs);
    }
    Ok(batch)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFE: &str = "brokers::life::works::test";
    const LADDER: &str = "brokers::ladder::upgrades::long";
    const BENCH: &str = "brokers::bench::waits::bench";
    const SWITCH: &str = "procedure_errors::guide_switches::promises";
    const TABLE: &str = "procedure_errors::table::suite";

    fn select(
        suites: &'static str,
        groups: &'static str,
        words: &'static str,
    ) -> Selection<'static> {
        let filter = Filter {
            suites: words_of(suites),
            groups: words_of(groups),
            words: words_of(words),
        };
        filter.select(&[LIFE, LADDER, BENCH, SWITCH, TABLE])
    }

    #[test]
    fn suite_group_and_words_narrow_the_selection() {
        assert_eq!(select("brokers", "", "").tests, [LIFE, LADDER]);
        assert_eq!(select("", "test,promises", "").tests, [LIFE, SWITCH]);
        assert_eq!(select("", "", "ladder guide").tests, [LADDER, SWITCH]);
        assert_eq!(select("", "bench", "waits").tests, [BENCH]);
    }

    #[test]
    fn word_that_is_in_no_name_selects_rows_of_the_tables() {
        let selection = select("procedure_errors", "", "move/");

        assert_eq!(selection.tests, [TABLE]);
        assert_eq!(selection.rows, ["move/"]);
    }

    #[test]
    fn word_that_can_select_nothing_is_reported_beside_a_good_one() {
        assert_eq!(select("brokers", "", "life,lief").unknown_words, ["lief"]);
        assert_eq!(
            select("procedure_errors", "promises", "move/").unknown_words,
            ["move/"]
        );
        assert_eq!(select("", "", "move/").unknown_words, ["move/"]);
    }
}
