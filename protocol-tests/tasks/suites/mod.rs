//! What the table of suites says about each suite. The table itself is in `table.rs`.

mod table;
#[cfg(test)]
mod tests;

pub(crate) use table::{SOLITARY_TESTS, SUITES, TESTS_WITH_EXAMPLES};

/// The first seed of the random tests in CI. It replaces `{seed}` in the variables of a run.
const FRESH_SEED: &str = include_str!("../../../.ci/seed");

pub(crate) struct Suite {
    pub(crate) name: &'static str,
    pub(crate) program: Program,
    /// Names from `prerequisites.mk`, beyond those of the target that runs the suite.
    pub(crate) needs: &'static [&'static str],
    pub(crate) in_ci: InCi,
    /// What `make test-all` runs.
    pub(crate) for_release: &'static [Run],
    pub(crate) namespace: Namespace,
    pub(crate) settings: Settings,
}

pub(crate) enum Program {
    /// The module of this name in the program `compat`. `make system-tests S=NAME` runs it.
    Compat,
    /// A bash script. `make system-tests S=NAME` runs it, and the script reads `T` itself.
    Script(&'static str),
    /// The target of this name in the Makefile, which also checks its needs.
    Target,
}

/// How much of a suite `make test` and `make ci` run. The Makefile has their order.
pub(crate) enum InCi {
    AllTests,
    /// The tests of the groups `test`, `ci` and `promises`.
    Groups,
    /// A smaller form, which this stage runs.
    Stage(&'static str),
    /// A smaller form, which this script runs for `GROUP=ci`.
    Script(&'static str),
    Nothing,
}

/// The namespaces that a suite gets, and in which it is root.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Namespace {
    None,
    /// Its tests mount file systems.
    Mounts,
    /// Its tests make networks of their own. They do not run beside other tests, which could not
    /// see the ports that they have reserved.
    Networks,
    /// This script prepares a namespace for the tests of the group `suite`, and then starts them.
    Prepared(&'static str),
}

/// How the tests of the group `suite` run. No other suite runs beside them.
pub(crate) struct Settings {
    /// The tests that run at once. A test that judges time runs alone.
    pub(crate) threads: usize,
    /// The tests play tables of scenarios, whose rows `T` can select.
    pub(crate) has_tables: bool,
    /// The logs of the servers stay in `target/NAME`, because no run repeats another exactly.
    pub(crate) keeps_logs: bool,
    /// Variables with the values that they have unless the user sets them.
    pub(crate) defaults: &'static [(&'static str, &'static str)],
}

/// One stage of `make test-all`.
pub(crate) struct Run {
    pub(crate) part: u32,
    /// On two cores, with the builds that the stages before it in its part have not done.
    pub(crate) minutes: u64,
    /// No run of this size has been timed.
    pub(crate) is_estimate: bool,
    /// Separated by spaces, so a list needs commas.
    pub(crate) variables: &'static str,
}

impl Suite {
    /// The arguments of `make` for one of its runs.
    pub(crate) fn stage(&self, run: &Run) -> String {
        let target = match self.program {
            Program::Compat | Program::Script(_) => format!("system-tests S={}", self.name),
            Program::Target => self.name.to_owned(),
        };
        let variables = run.variables.replace("{seed}", FRESH_SEED.trim());
        format!("{target} {variables}").trim_end().to_owned()
    }

    /// What `make system-tests` runs for these groups, if the suite is a script.
    pub(crate) fn script(&self, groups: &[&str]) -> Option<&'static str> {
        match (&self.program, &self.in_ci) {
            (_, InCi::Script(short_form)) if groups.contains(&"ci") => Some(short_form),
            (Program::Script(script), _) => Some(script),
            _ => None,
        }
    }
}

/// The suites that `S` can name.
pub(crate) fn system_suites() -> impl Iterator<Item = &'static Suite> {
    SUITES
        .iter()
        .filter(|suite| !matches!(suite.program, Program::Target))
}

pub(crate) fn system_suite(name: &str) -> Option<&'static Suite> {
    system_suites().find(|suite| suite.name == name)
}
