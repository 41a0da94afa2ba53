//! Finds the commands in the pages of the guide, and runs them as they stand.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fmt, fs, thread};

use super::driver::Driver;
use super::java::{shell, tool_script};
use super::machine::Machine;
use super::process::{Ended, Server, run};

const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guide");
const SECTION_START: &str = "\n## ";

/// Runs the script in the shell's next argument, and ends it in time: the guide's commands can
/// wait for ever.
const LIMITED: &str = r#"exec timeout 240 sh -euc "$0""#;

/// A code block of the guide.
#[derive(Clone, Copy)]
pub(crate) struct Block {
    page: &'static str,
    heading: &'static str,
    /// Among the blocks of its language below the heading, from 0.
    position: usize,
}

pub(crate) const fn block(page: &'static str, heading: &'static str, position: usize) -> Block {
    Block {
        page,
        heading,
        position,
    }
}

impl Block {
    /// The commands of an `sh` block.
    pub(crate) fn text(self) -> String {
        self.code("sh")
    }

    /// The lines of a `properties` block.
    pub(crate) fn properties(self) -> String {
        self.code("properties")
    }

    fn code(self, language: &str) -> String {
        let page = fs::read_to_string(Path::new(GUIDE).join(self.page)).expect("a page");
        let mut sections = page.split(SECTION_START);
        let section = sections.find(|section| section.lines().next() == Some(self.heading));
        let fence = format!("```{language}\n");
        let rest = section.and_then(|section| section.split(&fence).nth(self.position + 1));
        let text = rest.and_then(|rest| rest.split("```").next());
        let (heading, position) = (self.heading, self.position);
        let text = text.unwrap_or_else(|| panic!("\"{heading}\" has no block {position}"));
        text.to_owned()
    }

    /// The places of all `sh` blocks of the guide but these, each as `PAGE: HEADING (POSITION)`.
    pub(crate) fn places_except(known: &[Self]) -> Vec<String> {
        let mut places = Vec::new();
        for entry in fs::read_dir(GUIDE).expect("the guide") {
            let entry = entry.expect("an entry");
            let page = entry.file_name().to_string_lossy().into_owned();
            let text = fs::read_to_string(entry.path()).expect("a page");
            for section in text.split(SECTION_START) {
                let heading = section.lines().next().unwrap_or_default();
                let positions = 0..section.matches("```sh\n").count();
                places.extend(positions.map(|position| place(&page, heading, position)));
            }
        }

        let known = Vec::from_iter(known.iter().map(Self::to_string));
        places.retain(|place| !known.contains(place));
        places
    }
}

impl fmt::Display for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&place(self.page, self.heading, self.position))
    }
}

fn place(page: &str, heading: &str, position: usize) -> String {
    format!("{page}: {heading} ({position})")
}

/// An operator's shell, which finds `kraftd` and Kafka's scripts, and has the guide's variables.
pub(crate) struct GuideShell {
    dir: PathBuf,
    variables: BTreeMap<String, OsString>,
}

impl GuideShell {
    /// A shell in `dir` for a cluster at these addresses. Its client configs are empty.
    pub(crate) fn new(dir: &Path, controllers: &str, brokers: &str) -> Self {
        let shell = Self {
            dir: dir.to_owned(),
            variables: BTreeMap::new(),
        };
        shell.with_all(&[
            ("CONTROLLERS", controllers),
            ("BROKER", brokers),
            ("CONTROLLER_CLIENT_CONFIG", "/dev/null"),
            ("BROKER_CLIENT_CONFIG", "/dev/null"),
        ])
    }

    /// Sets a variable, or replaces its value.
    pub(crate) fn with(mut self, name: &str, value: impl Into<OsString>) -> Self {
        self.variables.insert(name.to_owned(), value.into());
        self
    }

    pub(crate) fn with_all(self, variables: &[(&str, &str)]) -> Self {
        variables
            .iter()
            .fold(self, |shell, (name, value)| shell.with(name, *value))
    }

    /// Runs all commands on this machine.
    pub(crate) fn on(self, machine: &Machine) -> Self {
        let variables = machine.variables().into_iter();
        variables.fold(self, |shell, (name, value)| shell.with(name, value))
    }

    /// A script with a time limit, which fails at the first error or unset variable.
    pub(crate) fn command(&self, script: &str) -> Command {
        let mut command = self.shell(tool_script);
        command.args([LIMITED, script]);
        command
    }

    #[track_caller]
    pub(crate) fn run(&self, script: &str) -> Ended {
        run(&mut self.command(script))
    }

    /// Starts a command that runs until the test stops it.
    pub(crate) fn start(&self, name: &str, command: &str) -> Server {
        Server::start(name, self.shell(tool_script).arg(format!("exec {command}")))
    }

    /// Runs a script that calls Kafka's tools dozens of times. The driver's JVM executes those
    /// calls, which saves the start of a JVM for each.
    pub(crate) fn run_with_driver(&self, driver: &mut Driver, script: &str) -> Ended {
        let calls = self.dir.join("calls");
        fs::create_dir(&calls).expect("a writable directory");
        let mut shell = self.shell(relay_script);
        shell.arg(script);

        let running = thread::spawn(move || run(&mut shell));
        while !running.is_finished() {
            for call in fs::read_dir(&calls).expect("a directory") {
                execute_call(driver, &call.expect("an entry").path());
            }
            thread::park_timeout(Duration::from_millis(100));
        }

        fs::remove_dir_all(calls).expect("a directory");
        running.join().expect("the shell ends")
    }

    fn shell(&self, script_body: fn(&str) -> String) -> Command {
        let mut shell = shell(&self.dir, script_body);
        shell.envs(&self.variables);
        shell
    }
}

/// The body of a tool's script that writes its arguments into a new folder of `calls`, and waits
/// there for the result.
fn relay_script(main: &str) -> String {
    format!(
        "cd \"$(mktemp -d calls/XXXXXX)\"; mkfifo code; printf '%s\\n' {main} \"$@\" > part; \
         mv part words; read -r code < code; cat out; cat err >&2; exit \"$code\""
    )
}

/// Runs the tool that a [`relay_script`] asks for in this folder, if one waits.
fn execute_call(driver: &mut Driver, call: &Path) {
    let Ok(text) = fs::read_to_string(call.join("words")) else {
        return;
    };
    fs::remove_file(call.join("words")).expect("a file");

    let words = Vec::from_iter(text.lines());
    let output = driver.tool(words[0], &words[1..]);

    // The exit code comes last, because it wakes the script.
    let code = vec![output.code.to_string()];
    for (name, lines) in [("out", output.out), ("err", output.err), ("code", code)] {
        let text = String::from_iter(lines.into_iter().map(|line| line + "\n"));
        fs::write(call.join(name), text).expect("a writable directory");
    }
}
