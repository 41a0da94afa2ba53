//! `make test-all`: runs each suite in its size for a release, and continues a run that has failed
//! or was interrupted.

use std::fs;
use std::path::{Path, PathBuf};

use crate::commands::{Outcome, command, variable, words_of};
use crate::stage::{self, PASSED, failure_list};
use crate::suites::{InCi, Run, SUITES};

/// Has a file for each stage that has run, until all stages of all parts have passed.
const RESULTS: &str = "target/test-all";
/// The last report, which also stays after that.
const REPORT: &str = "target/test-all.txt";

struct ReleaseStage {
    /// The arguments of `make`.
    arguments: String,
    run: &'static Run,
}

impl ReleaseStage {
    fn result_file(&self) -> PathBuf {
        Path::new(RESULTS).join(self.arguments.replace('/', "-"))
    }

    /// The verdict, the time and the commit of the last attempt.
    fn result(&self) -> String {
        fs::read_to_string(self.result_file()).unwrap_or_else(|_| "not run".to_owned())
    }

    fn has_passed(&self) -> bool {
        self.result().starts_with(PASSED)
    }

    /// Returns a command for each failure.
    fn run_and_record(&self) -> Outcome<Vec<String>> {
        let described = command("git describe --always --dirty").output();
        let commit = String::from_utf8(described.map(|git| git.stdout).unwrap_or_default())?;

        let result = stage::run_alone(&self.arguments)?;

        let (verdict, seconds) = (result.verdict(), result.seconds);
        let line = format!("{verdict} {seconds:5} s  {}", commit.trim());
        fs::write(self.result_file(), line)?;
        Ok(result.failures)
    }
}

pub(crate) fn run() -> Outcome {
    let all_stages = all_stages();
    let chosen = choose_parts(&all_stages, &variable("PART"))?;
    if !variable("LIST").is_empty() {
        print!("{}\n{}", sizes_in_ci(), report(&all_stages));
        return Ok(());
    }

    fs::create_dir_all(RESULTS)?;
    if !variable("FRESH").is_empty() {
        for stage in chosen.iter().filter(|stage| stage.result_file().exists()) {
            fs::remove_file(stage.result_file())?;
        }
    }

    let mut failures = Vec::new();
    for stage in chosen.iter().filter(|stage| !stage.has_passed()) {
        failures.extend(stage.run_and_record()?);
    }

    let text = report(&all_stages);
    print!("\n{text}");
    fs::write(REPORT, text)?;

    if !failures.is_empty() {
        let list = failure_list("test-all", &failures);
        return Err(format!("{list}The next run skips the stages that have passed.").into());
    }

    // The next release must not inherit these results.
    if all_stages.iter().all(ReleaseStage::has_passed) {
        fs::remove_dir_all(RESULTS)?;
    }
    Ok(())
}

/// By part, and within a part in the order of the table.
fn all_stages() -> Vec<ReleaseStage> {
    let mut stages = Vec::new();
    for suite in SUITES {
        for run in suite.for_release {
            let arguments = suite.stage(run);
            stages.push(ReleaseStage { arguments, run });
        }
    }
    stages.sort_by_key(|stage| stage.run.part);
    stages
}

/// The stages of the parts that `PART` names, or else all.
fn choose_parts<'a>(stages: &'a [ReleaseStage], parts: &str) -> Outcome<Vec<&'a ReleaseStage>> {
    if parts.is_empty() {
        return Ok(Vec::from_iter(stages));
    }

    let mut chosen = Vec::new();
    for part in words_of(parts) {
        let is_in_part = |stage: &&ReleaseStage| stage.run.part.to_string() == part;
        if !stages.iter().any(|stage| is_in_part(&stage)) {
            return Err(format!("There is no part {part}: LIST=1 lists the parts.").into());
        }
        chosen.extend(stages.iter().filter(is_in_part));
    }
    Ok(chosen)
}

fn sizes_in_ci() -> String {
    let mut text = String::from("In CI\n");
    for suite in SUITES {
        let size = match suite.in_ci {
            InCi::AllTests => "all tests".to_owned(),
            InCi::Groups => "the groups test, ci and promises".to_owned(),
            InCi::Stage(stage) => format!("a small form, in make {stage}"),
            InCi::Script(_) => "a selection, with GROUP=ci".to_owned(),
            InCi::Nothing => continue,
        };
        text += &format!("  {:18}{size}\n", suite.name);
    }
    text
}

/// Each part with its stages, their expected minutes, and their results so far.
fn report(stages: &[ReleaseStage]) -> String {
    let mut text = String::new();
    for part in stages.chunk_by(|left, right| left.run.part == right.run.part) {
        let minutes: u64 = part.iter().map(|stage| stage.run.minutes).sum();
        text += &format!("Part {}: about {minutes} minutes\n", part[0].run.part);

        for stage in part {
            let mark = if stage.run.is_estimate { "~" } else { "" };
            let expected = format!("{mark}{} min", stage.run.minutes);
            let (result, arguments) = (stage.result(), &stage.arguments);
            text += &format!("  {expected:>7}  {result:24}  make {arguments}\n");
        }
    }
    text + "~ marks an estimate.\n"
}
