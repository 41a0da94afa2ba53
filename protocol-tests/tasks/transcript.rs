//! Passes the output of a command on, and notes the tests that it has run and those that failed.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use crate::commands::Outcome;

/// A server that a failed test has left behind can keep the pipe open. So the output also ends
/// when the command has exited, and no line has come for this long.
const SILENCE: Duration = Duration::from_secs(2);

#[derive(Debug, PartialEq)]
pub(crate) enum Failure {
    /// A test, or a row of a table of scenarios. `T=name` selects it.
    Named(String),
    /// The simulation prints the command that repeats a seed.
    Command(String),
}

#[derive(Default)]
pub(crate) struct Transcript {
    pub(crate) has_passed: bool,
    /// The number of Rust tests that have started.
    pub(crate) test_count: usize,
    pub(crate) failures: Vec<Failure>,
    /// The indented lines since the last `failures:`, if no other line has interrupted them.
    listed_names: Option<Vec<String>>,
}

impl Transcript {
    pub(crate) fn of(command: &mut Command) -> Outcome<Self> {
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        let pipe = BufReader::new(child.stdout.take().ok_or("the command has no output")?);
        let (sender, lines) = channel();
        thread::spawn(move || {
            let mut lines = pipe.split(b'\n').map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });

        let mut transcript = Self::default();
        loop {
            // Asked before the wait, so that the wait still finds the command's last lines.
            let has_exited = child.try_wait()?.is_some();
            match lines.recv_timeout(SILENCE) {
                Ok(bytes) => {
                    let line = String::from_utf8_lossy(&bytes);
                    println!("{line}");
                    transcript.read(&line);
                }
                Err(RecvTimeoutError::Timeout) if !has_exited => {}
                Err(_) => break,
            }
        }

        transcript.has_passed = child.wait()?.success();
        Ok(transcript)
    }

    fn read(&mut self, line: &str) {
        self.test_count += announced_tests(line).unwrap_or_default();
        self.failures.extend(failure_in(line));

        // A test program prints `failures:` twice: before the output of the failed tests, and
        // before their names. Only the second list is followed by the result.
        if line == "failures:" {
            self.listed_names = Some(Vec::new());
        } else if line.starts_with("test result: FAILED") {
            let names = self.listed_names.take().unwrap_or_default();
            self.failures.extend(names.into_iter().map(Failure::Named));
        } else if let Some(names) = &mut self.listed_names
            && let Some(name) = line.strip_prefix("    ")
        {
            names.push(name.to_owned());
        } else if !line.is_empty() {
            self.listed_names = None;
        }
    }
}

/// The number in `running 12 tests`.
fn announced_tests(line: &str) -> Option<usize> {
    match Vec::from_iter(line.split(' '))[..] {
        ["running", count, "test" | "tests"] => count.parse().ok(),
        _ => None,
    }
}

/// The failures that have a line of their own.
fn failure_in(line: &str) -> Option<Failure> {
    // A row of a table of scenarios. The name of its test can stand before it.
    if let Some((start, _)) = line.split_once(": FAILED after ") {
        let row = start.rsplit(' ').next()?;
        return Some(Failure::Named(row.to_owned()));
    }

    // A method or a class of Kafka's own integration tests.
    if let Some((name, _)) = line.split_once(" failed: ")
        && ["kafka.", "org.apache."]
            .iter()
            .any(|package| name.starts_with(package))
    {
        return Some(Failure::Named(name.to_owned()));
    }

    let start = line.find("make sim SEED=")?;
    let (command, _) = line[start..].split_once(" fails:")?;
    Some(Failure::Command(command.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "
running 3 tests
test procedure_errors::table ... move/run-twice: FAILED after 41s (load 2.1)
failures:

---- raft::votes stdout ----
    an indented line of the test's output

failures:
    raft::votes
    procedure_errors::table

test result: FAILED. 1 passed; 2 failed
running 1 test
test result: ok. 1 passed; 0 failed
kafka.api.AclTest#testDeny failed: expected 1
make sim SEED=7 SCRIPT=3 fails: invariant violated";

    #[test]
    fn failures_of_each_kind_of_suite_are_found() {
        let mut transcript = Transcript::default();

        OUTPUT.lines().for_each(|line| transcript.read(line));

        let named = |name: &str| Failure::Named(name.to_owned());
        let expected = [
            named("move/run-twice"),
            named("raft::votes"),
            named("procedure_errors::table"),
            named("kafka.api.AclTest#testDeny"),
            Failure::Command("make sim SEED=7 SCRIPT=3".to_owned()),
        ];
        assert_eq!(transcript.failures, expected);
        assert_eq!(transcript.test_count, 4);
    }
}
