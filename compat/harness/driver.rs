//! The helper JVM that does the jobs of many tools: see `Driver.java` in
//! `compat/java/src/kraftd/compat`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use super::java::{JAVA_OPTIONS, java, main_class, release};
use super::namespace::current_network;
use super::process::STEP_MAX;

/// Helper JVMs that no test uses now.
static IDLE: Mutex<Vec<Jvm>> = Mutex::new(Vec::new());

/// It ends when its stdin does, so also with the test process.
struct Jvm {
    release: &'static str,
    options: String,
    network: Option<PathBuf>,
    child: Child,
    stdin: ChildStdin,
    /// The lock lets threads share a cluster.
    stdout: Mutex<Receiver<String>>,
}

/// A helper JVM that one test has to itself. A later test gets it if no client is left in it.
pub(crate) struct Driver {
    release: &'static str,
    options: String,
    /// The file with which its clients log in.
    login: Option<String>,
    /// `None` until it is needed.
    jvm: Option<Jvm>,
    /// The running job.
    job: Option<String>,
}

/// The result of a command line tool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ToolOutput {
    pub(crate) out: Vec<String>,
    pub(crate) err: Vec<String>,
    pub(crate) code: i32,
}

impl Jvm {
    fn spawn(release: &'static str, options: &str) -> Self {
        let mut child = java(release, "tools", "kraftd.compat.Driver")
            .env(JAVA_OPTIONS, options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Discard the clients' warnings about unavailable servers, which the tests cause.
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|e| panic!("the helper JVM does not start: {e}"));
        let stdin = child.stdin.take().expect("piped");
        let stdout = BufReader::new(child.stdout.take().expect("piped"));
        let (sender, lines) = channel();
        thread::spawn(move || {
            let lines = stdout.lines().map(|line| line.expect("UTF-8"));
            // The thread ends with the receiver.
            lines
                .map_while(|line| sender.send(line).ok())
                .for_each(drop);
        });
        Self {
            release,
            options: options.to_owned(),
            network: current_network(),
            child,
            stdin,
            stdout: Mutex::new(lines),
        }
    }
}

impl Driver {
    pub(crate) fn start() -> Self {
        Self::start_on(release(), "")
    }

    /// With more options for the JVM. Jobs may use only the APIs of this release.
    pub(crate) fn start_on(release: &'static str, options: &str) -> Self {
        let mut driver = Self::on_demand(release, options, None);
        driver.jvm = Some(driver.find_jvm());
        driver
    }

    /// The same, but only the first job takes a JVM.
    pub(crate) fn on_demand(release: &'static str, options: &str, login: Option<String>) -> Self {
        Self {
            release,
            options: options.to_owned(),
            login,
            jvm: None,
            job: None,
        }
    }

    fn find_jvm(&self) -> Jvm {
        let wanted = (self.release, &self.options, &current_network());
        let fits = |jvm: &mut Jvm| (jvm.release, &jvm.options, &jvm.network) == wanted;
        let idle = IDLE.lock().expect("no panic").extract_if(.., fits).next();
        idle.unwrap_or_else(|| Jvm::spawn(self.release, &self.options))
    }

    /// Starts a job; its lines are read by [`Self::next_line`] or [`Self::finish`].
    pub(crate) fn begin(&mut self, words: &[&str]) {
        if self.jvm.is_none() {
            self.jvm = Some(self.find_jvm());
        }
        if let Some(file) = self.login.take() {
            self.job(&["clients", &file]);
        }
        let job = self.job.insert(words.join("\t"));
        let stdin = &mut self.jvm.as_mut().expect("in use").stdin;
        writeln!(stdin, "{job}").expect("the helper JVM runs");
    }

    /// The next line of the running job; none when it is done, an error when it failed.
    pub(crate) fn next_line(&mut self) -> Result<Option<String>, String> {
        let stdout = &self.jvm.as_ref().expect("in use").stdout;
        let line = stdout.lock().expect("no panic").recv_timeout(STEP_MAX);
        let line = line.unwrap_or_else(|e| panic!("no line of {:?}: {e}", self.job));
        if let Some(text) = line.strip_prefix("| ") {
            return Ok(Some(text.to_owned()));
        }
        self.job = None;
        if line == "ok" {
            return Ok(None);
        }
        Err(line.strip_prefix("failed ").unwrap_or(&line).to_owned())
    }

    /// The rest of the running job's lines.
    pub(crate) fn finish(&mut self) -> Result<Vec<String>, String> {
        let mut lines = Vec::new();
        while let Some(line) = self.next_line()? {
            lines.push(line);
        }
        Ok(lines)
    }

    /// Runs a job to completion.
    pub(crate) fn try_job(&mut self, words: &[&str]) -> Result<Vec<String>, String> {
        self.begin(words);
        self.finish()
    }

    /// Runs a job that must succeed.
    #[track_caller]
    pub(crate) fn job(&mut self, words: &[&str]) -> Vec<String> {
        self.try_job(words)
            .unwrap_or_else(|e| panic!("{words:?}: {e}"))
    }

    /// Runs the main class behind a Kafka script.
    #[track_caller]
    pub(crate) fn tool(&mut self, main: &str, args: &[&str]) -> ToolOutput {
        self.tool_reading(main, None, args)
    }

    /// The same with a file as its stdin.
    #[track_caller]
    pub(crate) fn tool_reading(
        &mut self,
        main: &str,
        stdin: Option<&Path>,
        args: &[&str],
    ) -> ToolOutput {
        let stdin = stdin
            .map(|path| path.display().to_string())
            .unwrap_or_default();
        let main = main_class(self.release, main);
        let words = [&["tool", main, &stdin], args].concat();
        let mut output = ToolOutput {
            out: Vec::new(),
            err: Vec::new(),
            code: -1,
        };
        for line in self.job(&words) {
            match line.split_once(' ') {
                Some(("out", text)) => output.out.push(text.to_owned()),
                Some(("err", text)) => output.err.push(text.to_owned()),
                Some(("exit", code)) => output.code = code.parse().expect("a number"),
                _ => panic!("not a tool's line: {line}"),
            }
        }
        output
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if self.jvm.is_none() {
            return;
        }
        let is_clean =
            !thread::panicking() && self.job.is_none() && self.try_job(&["reset"]).is_ok();
        let mut jvm = self.jvm.take().expect("in use");
        // Options name the files of one test.
        if is_clean && jvm.options.is_empty() {
            IDLE.lock().expect("no panic").push(jvm);
        } else {
            let _ = (jvm.child.kill(), jvm.child.wait());
        }
    }
}
