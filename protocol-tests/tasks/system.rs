//! `make system-tests`: selects system tests, and runs each with what its suite needs.
//!
//! A test's name begins with its suite, which is its folder, and ends with its group, as in
//! `quorum::faults::quorum_survives_leader_faults::test`. `protocol-tests/runs/` adds the group.

use std::collections::{BTreeMap, BTreeSet};
use std::path::absolute;
use std::process::Command;

use crate::commands::{Outcome, command, empty_dir, executables, output, variable, words_of};
use crate::stage::reject_empty_selection;
use crate::suites::{
    Namespace, SOLITARY_TESTS, Suite, TESTS_WITH_EXAMPLES, system_suite, system_suites,
};

/// The tests of this group run with the settings of their suite.
const SUITE_GROUP: &str = "suite";
/// Without `GROUP`, all groups but the benchmarks.
const DEFAULT_GROUPS: [&str; 5] = ["test", "ci", "promises", "long", SUITE_GROUP];
/// The other tests mostly wait for Java servers, so two cores serve three of them.
const SHARED_THREADS: &str = "3";
/// The script for a namespace that needs no preparation.
const ONLY_START: &str = r#"exec "$@""#;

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

/// The tests of a batch run in one process, and the batches in this order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Batch<'a> {
    Shared,
    /// The test of this name.
    Solitary(&'a str),
    OwnNetworks,
    /// The tests of the group `suite` in the suite of this name.
    Suite(&'static str),
}

impl<'a> Batch<'a> {
    fn of(test: &'a str, suite: &Suite) -> Self {
        if group_of(test) == SUITE_GROUP {
            Self::Suite(suite.name)
        } else if SOLITARY_TESTS.iter().any(|start| test.starts_with(start)) {
            Self::Solitary(test)
        } else if suite.namespace == Namespace::Networks {
            Self::OwnNetworks
        } else {
            Self::Shared
        }
    }
}

fn suite_of(test: &str) -> &str {
    test.split("::").next().unwrap_or_default()
}

fn group_of(test: &str) -> &str {
    test.rsplit("::").next().unwrap_or_default()
}

fn row_of(test: &str) -> Outcome<&'static Suite> {
    let row = system_suite(suite_of(test));
    row.ok_or_else(|| format!("The suite of {test} has no row in suites/table.rs.").into())
}

fn plays_table(test: &str) -> bool {
    let has_tables = system_suite(suite_of(test)).is_some_and(|suite| suite.settings.has_tables);
    has_tables && group_of(test) == SUITE_GROUP
}

impl<'a> Filter<'a> {
    /// The suites that are scripts, each with its script. Only `S` selects them.
    fn scripts(&self) -> Vec<(&'static Suite, &'static str)> {
        let named = self.suites.iter().filter_map(|name| system_suite(name));
        Vec::from_iter(named.filter_map(|suite| Some((suite, suite.script(&self.groups)?))))
    }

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

    check_names("S", &filter.suites, system_suites().map(|suite| suite.name))?;
    check_names("GROUP", &filter.groups, all_groups())?;

    // Scripts alone need no build of the test program.
    let scripts = filter.scripts();
    let (mut program, mut listing) = (String::new(), String::new());
    if filter.suites.is_empty() || scripts.len() < filter.suites.len() {
        program = build_program()?;
        listing = output(Command::new(&program).arg("--list"), &[0])?;
    }

    // Only a script knows the names of its tests, so any word may be meant for it.
    let selection = filter.select(&system_tests_in(&listing));
    if scripts.is_empty() {
        if !selection.unknown_words.is_empty() {
            reject_empty_selection(&format!("T={}", selection.unknown_words.join(",")))?;
        }
        if selection.tests.is_empty() {
            return reject_empty_selection(&format!("S={suites} with GROUP={groups}"));
        }
    }

    if !variable("LIST").is_empty() {
        selection.tests.iter().for_each(|test| println!("{test}"));
        for (suite, script) in scripts {
            println!("{}: {script}", suite.name);
        }
        return Ok(());
    }

    // All system tests together would take hours, so nobody asks for them by leaving the filters
    // out.
    if suites.is_empty() && groups.is_empty() && words.is_empty() {
        let advice = "Select system tests with S=suite, GROUP=group or T=word. LIST=1 lists them.";
        return Err(advice.into());
    }

    run_selection(&program, &selection, &scripts)
}

fn all_groups() -> impl Iterator<Item = &'static str> {
    DEFAULT_GROUPS.into_iter().chain(["bench"])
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
    let has_group = |test: &&str| all_groups().any(|group| group == group_of(test));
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

/// Checks all needs first, and then runs each batch and each script, also after a failure.
fn run_selection(program: &str, selection: &Selection<'_>, scripts: &[(&Suite, &str)]) -> Outcome {
    let mut batches = BTreeMap::<Batch<'_>, Vec<&str>>::new();
    let mut needs = BTreeSet::new();
    for test in &selection.tests {
        let suite = row_of(test)?;
        needs.extend(suite.needs);
        batches
            .entry(Batch::of(test, suite))
            .or_default()
            .push(test);
    }
    needs.extend(scripts.iter().flat_map(|(suite, _)| suite.needs));
    check_prerequisites(needs)?;

    let uses_examples = |test: &&str| {
        TESTS_WITH_EXAMPLES
            .iter()
            .any(|start| test.starts_with(start))
    };
    if selection.tests.iter().any(uses_examples) {
        let mut build = command("cargo build --example generate --example crowd");
        output(&mut build, &[0])?;
    }

    let mut commands = Vec::new();
    for (batch, tests) in batches {
        commands.push(match batch {
            Batch::Suite(_) => suite_batch(program, &tests, &selection.rows)?,
            _ => shared_batch(program, &tests),
        });
    }
    for (_, script) in scripts {
        let mut bash = command("bash -ec");
        bash.arg(script);
        commands.push(bash);
    }

    let mut has_passed = true;
    for mut command in commands {
        has_passed &= command.status()?.success();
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

fn shared_batch(program: &str, tests: &[&str]) -> Command {
    let mut suites = tests.iter().filter_map(|test| system_suite(suite_of(test)));
    let is_root =
        suites.any(|suite| matches!(suite.namespace, Namespace::Mounts | Namespace::Networks));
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

fn suite_batch(program: &str, tests: &[&str], rows: &[&str]) -> Outcome<Command> {
    let suite = row_of(tests[0])?;
    let in_namespace = match suite.namespace {
        Namespace::None => None,
        Namespace::Mounts | Namespace::Networks => Some(ONLY_START),
        Namespace::Prepared(script) => Some(script),
    };

    let mut batch = test_command(program, tests, in_namespace);
    batch.arg("--nocapture");
    batch.arg(format!("--test-threads={}", suite.settings.threads));
    batch.env("SCENARIOS", rows.join(" "));

    for (name, default) in suite.settings.defaults {
        if variable(name).is_empty() {
            batch.env(name, default);
        }
    }
    if suite.settings.keeps_logs && variable("COMPAT_LOGS").is_empty() {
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
    fn scripts_combine_with_other_suites_but_no_group_selects_them() {
        let scripts = |suites, groups| {
            let filter = Filter {
                suites: words_of(suites),
                groups: words_of(groups),
                words: Vec::new(),
            };
            Vec::from_iter(filter.scripts().into_iter().map(|(_, script)| script))
        };

        assert_eq!(select("brokers,kerberos", "", "").tests, [LIFE, LADDER]);
        assert_eq!(scripts("brokers,kerberos,prometheus", "").len(), 2);
        assert!(scripts("", "ci").is_empty());
        assert!(scripts("kafka-suite", "ci")[0].ends_with("quick.txt"));
        assert!(scripts("kafka-suite", "")[0].ends_with("handed.txt"));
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
