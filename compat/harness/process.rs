//! One process under test: its output is read as it comes, and it is killed when dropped.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use super::wait::{now, until};

/// Lines kept for a failure's report and for waits.
const LINES_MAX: usize = 50_000;
/// The timeout of a command or of a step in the helper JVM. Maven may have to download jars.
pub(crate) const STEP_MAX: Duration = Duration::from_secs(900);
/// Lines shown of each process when a test fails.
const LINES_SHOWN: usize = 40;

/// The output of a process so far.
#[derive(Default)]
struct Output {
    lines: Mutex<VecDeque<String>>,
    more: Condvar,
}

impl Output {
    fn read(self: &Arc<Self>, from: impl Read + Send + 'static) {
        let output = Arc::clone(self);
        thread::spawn(move || {
            for line in BufReader::new(from).split(b'\n').map_while(Result::ok) {
                let line = String::from_utf8_lossy(&line).into_owned();
                let mut lines = output.lines.lock().expect("no reader panics");
                if lines.len() == LINES_MAX {
                    lines.pop_front();
                }
                lines.push_back(line);
                output.more.notify_all();
            }
        });
    }
}

/// A running server. Dropping it kills it, and shows its last lines when the test is failing;
/// `COMPAT_LOGS=DIR` keeps all lines of all servers in files there.
pub(crate) struct Server {
    name: String,
    child: Child,
    output: Arc<Output>,
}

impl Server {
    pub(crate) fn start(name: &str, command: &mut Command) -> Self {
        let command = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command
            .spawn()
            .unwrap_or_else(|e| panic!("{name} does not start: {e}"));
        let output = Arc::new(Output::default());
        output.read(child.stdout.take().expect("piped"));
        output.read(child.stderr.take().expect("piped"));
        Self {
            name: name.to_owned(),
            child,
            output,
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits until any line since the start contains the text.
    #[track_caller]
    pub(crate) fn until_says(&mut self, text: &str) {
        let limit = Duration::from_secs(90);
        let start = now();
        loop {
            let lines = self.output.lines.lock().expect("no reader panics");
            if lines.iter().any(|line| line.contains(text)) {
                return;
            }
            let wait = Duration::from_millis(200);
            drop(
                self.output
                    .more
                    .wait_timeout(lines, wait)
                    .expect("no reader panics"),
            );
            let ended = self.child.try_wait().expect("a child can be waited for");
            assert!(
                ended.is_none(),
                "{} ended with {ended:?} before it said {text:?}",
                self.name
            );
            assert!(
                start.elapsed() < limit,
                "{} did not say {text:?} in {limit:?}",
                self.name
            );
        }
    }

    /// The lines logged so far that contain the text.
    pub(crate) fn lines_with(&self, text: &str) -> Vec<String> {
        let lines = self.output.lines.lock().expect("no reader panics");
        lines
            .iter()
            .filter(|line| line.contains(text))
            .cloned()
            .collect()
    }

    /// Up to `count` lines, starting at the last one that contains the text.
    pub(crate) fn lines_from(&self, text: &str, count: usize) -> Vec<String> {
        let lines = self.output.lines.lock().expect("no reader panics");
        let at = lines.iter().rposition(|line| line.contains(text));
        let found = at.into_iter().flat_map(|at| lines.iter().skip(at));
        found.take(count).cloned().collect()
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child
            .try_wait()
            .expect("a child can be waited for")
            .is_none()
    }

    /// Sends SIGKILL and waits for the exit.
    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("a child can be killed");
        self.child.wait().expect("a child can be waited for");
    }

    /// Sends SIGTERM, waits for the exit, and returns the status and the duration.
    #[track_caller]
    pub(crate) fn stop(&mut self) -> (ExitStatus, Duration) {
        let start = now();
        let pid = i32::try_from(self.pid())
            .ok()
            .and_then(rustix::process::Pid::from_raw);
        let pid = pid.expect("a child has a pid above zero");
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("a child");
        let status = self.until_ends();
        (status, start.elapsed())
    }

    #[track_caller]
    pub(crate) fn until_ends(&mut self) -> ExitStatus {
        let mut status = None;
        until(
            &format!("the end of {}", self.name),
            Duration::from_secs(60),
            || {
                status = self.child.try_wait().expect("a child can be waited for");
                status.is_some()
            },
        );
        status.expect("the wait ended with one")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended by itself: then there is nothing to kill.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(dir) = std::env::var_os("COMPAT_LOGS") {
            let lines = self.output.lines.lock().expect("no reader panics");
            let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
            let file = format!("{}-{}.log", self.name.replace(' ', "-"), self.pid());
            let path = std::path::Path::new(&dir).join(file);
            std::fs::write(path, text).expect("COMPAT_LOGS is a writable directory");
        }
        if thread::panicking() {
            let lines = self.output.lines.lock().expect("no reader panics");
            let skipped = lines.len().saturating_sub(LINES_SHOWN);
            eprintln!("--- last lines of {} ---", self.name);
            for line in lines.iter().skip(skipped) {
                eprintln!("{line}");
            }
        }
    }
}

/// The result of a finished command.
#[derive(Debug)]
pub(crate) struct Ended {
    /// Exit code; none when a signal ended it.
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// Runs a command to its end. One that takes longer than [`STEP_MAX`] is killed and fails the test.
#[track_caller]
pub(crate) fn run(command: &mut Command) -> Ended {
    let command = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .spawn()
        .unwrap_or_else(|e| panic!("{command:?} does not start: {e}"));
    let out = text_of(child.stdout.take().expect("piped"));
    let err = text_of(child.stderr.take().expect("piped"));
    let start = now();
    let status = loop {
        if let Some(status) = child.try_wait().expect("a child can be waited for") {
            break Some(status);
        }
        if start.elapsed() > STEP_MAX {
            child.kill().expect("a child can be killed");
            child.wait().expect("a child can be waited for");
            break None;
        }
        thread::park_timeout(Duration::from_millis(5));
    };
    let (out, err) = (out.join().expect("read"), err.join().expect("read"));
    let Some(status) = status else {
        panic!("{command:?} did not end within {STEP_MAX:?}:\n{out}{err}");
    };
    Ended {
        code: status.code(),
        out,
        err,
    }
}

fn text_of(mut pipe: impl Read + Send + 'static) -> thread::JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).expect("a pipe can be read");
        String::from_utf8_lossy(&bytes).into_owned()
    })
}
