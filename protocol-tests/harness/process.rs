//! One process under test: its output is read as it comes, and it is killed when dropped.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::timeout::{Timeout, now};

/// Lines kept for a failure's report and for waits.
const LINES_MAX: usize = 50_000;
/// The timeout of a command or of a step in the helper JVM. Maven may have to download jars.
pub const STEP_MAX: Duration = Duration::from_secs(900);
/// The timeout of a line or of the end of a server, on a machine that is busy with other tests.
pub const WAIT_MAX: Duration = Duration::from_secs(90);
/// Lines shown of each process when a test fails.
const LINES_SHOWN: usize = 40;

#[expect(clippy::disallowed_methods, reason = "the delay is the fault")]
pub fn hold(time: Duration) {
    thread::sleep(time);
}

/// Repeats `find` until it has a result; `None` if it has none within the limit. The pauses grow
/// with the wait.
pub fn poll<T>(limit: Duration, find: impl FnMut() -> Option<T>) -> Option<T> {
    poll_with(Timeout::new(limit), find)
}

fn poll_with<T>(mut timeout: Timeout, mut find: impl FnMut() -> Option<T>) -> Option<T> {
    loop {
        let found = find();
        if found.is_some() || !timeout.lasts() {
            return found;
        }
        let pause = timeout.waited() / 8;
        thread::park_timeout(pause.clamp(Duration::from_millis(1), Duration::from_millis(50)));
    }
}

/// The output of a process so far.
#[derive(Clone, Default)]
pub struct Output(Arc<(Mutex<Lines>, Condvar)>);

#[derive(Default)]
struct Lines {
    all: VecDeque<String>,
    /// The index after the last awaited line.
    next: usize,
    open_pipes: usize,
    /// The process that writes them.
    pid: Option<u32>,
}

impl Output {
    /// Adds the lines of a pipe as they come, so that the process never blocks on it.
    pub fn read(&self, pipe: impl Read + Send + 'static) {
        self.lines().open_pipes += 1;
        let output = self.clone();
        thread::spawn(move || {
            for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
                let mut lines = output.lines();
                if lines.all.len() == LINES_MAX {
                    lines.all.pop_front();
                    lines.next = lines.next.saturating_sub(1);
                }
                lines.all.push_back(String::from_utf8_lossy(&line).into());
                output.0.1.notify_all();
            }
            output.lines().open_pipes -= 1;
            output.0.1.notify_all();
        });
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.0.0.lock().expect("no reader panics")
    }

    /// Waits until `find` has a result, the pipes are closed or the time is over.
    fn wait<T>(&self, limit: Duration, find: impl Fn(&mut Lines) -> Option<T>) -> Option<T> {
        let mut lines = self.lines();
        let mut timeout = Timeout::with(lines.pid, limit);
        loop {
            let found = find(&mut lines);
            if found.is_some() || lines.open_pipes == 0 || !timeout.lasts() {
                return found;
            }
            let woken = self.0.1.wait_timeout(lines, Duration::from_secs(1));
            lines = woken.expect("no reader panics").0;
        }
    }

    /// Waits for a line with the text, after the last awaited one.
    #[track_caller]
    pub fn await_line(&self, text: &str) -> String {
        let found = self.wait(WAIT_MAX, |lines| {
            let mut new = lines.all.range(lines.next..);
            lines.next += new.position(|line| line.contains(text))? + 1;
            Some(lines.all[lines.next - 1].clone())
        });
        found.unwrap_or_else(|| panic!("no line {text:?} before the end or in {WAIT_MAX:?}"))
    }

    /// Waits for the end, and returns the lines after the last awaited one.
    pub fn rest(&self) -> String {
        self.wait(STEP_MAX, |_| None::<()>);
        let lines = self.lines();
        let rest = lines.all.range(lines.next..);
        rest.map(|line| format!("{line}\n")).collect()
    }
}

/// A running server. Dropping it kills it, and shows its last lines when the test is failing;
/// `COMPAT_LOGS=DIR` keeps all lines of all servers in files there.
pub struct Server {
    name: String,
    child: Arc<Mutex<Child>>,
    /// Its stdout and stderr.
    pub output: Output,
    /// Dropping the sender ends the watchdog.
    watchdog: Option<Sender<()>>,
}

impl Server {
    pub fn start(name: &str, command: &mut Command) -> Self {
        Self::start_as_is(name, piped(command))
    }

    /// Reads only the streams that the command has piped.
    pub fn start_as_is(name: &str, command: &mut Command) -> Self {
        let (mut child, output) = (spawn(command), Output::default());
        output.lines().pid = Some(child.id());
        if let Some(pipe) = child.stdout.take() {
            output.read(pipe);
        }
        if let Some(pipe) = child.stderr.take() {
            output.read(pipe);
        }
        Self {
            name: name.to_owned(),
            child: Arc::new(Mutex::new(child)),
            output,
            watchdog: None,
        }
    }

    /// Kills it after this timeout, which also ends a test that blocks on its sockets or pipes.
    pub fn limited_to(mut self, limit: Duration) -> Self {
        let (sender, dropped) = channel();
        let (name, child) = (self.name.clone(), Arc::clone(&self.child));
        let mut timeout = Timeout::with(Some(self.pid()), limit);
        thread::spawn(move || {
            while dropped.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
                if !timeout.lasts() {
                    eprintln!("{name} is killed after {:.0?}", timeout.waited());
                    drop(child.lock().map(|mut child| child.kill()));
                    return;
                }
            }
        });
        self.watchdog = Some(sender);
        self
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        self.child.lock().expect("no user of the child panics")
    }

    fn exit_status(&self) -> Option<ExitStatus> {
        self.child().try_wait().expect("a child can be waited for")
    }

    pub fn pid(&self) -> u32 {
        self.child().id()
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.child());
        kill_process(pid, signal).expect("it runs");
    }

    /// Waits until any line since the start contains the text.
    #[track_caller]
    pub fn until_says(&mut self, text: &str) {
        let find = |lines: &mut Lines| lines.all.iter().position(|line| line.contains(text));
        assert!(
            self.output.wait(WAIT_MAX, find).is_some(),
            "{} did not say {text:?} in {WAIT_MAX:?} or before its end: {:?}",
            self.name,
            self.exit_status()
        );
    }

    /// The lines logged so far that contain the text.
    pub fn lines_with(&self, text: &str) -> Vec<String> {
        let lines = self.output.lines();
        let found = lines.all.iter().filter(|line| line.contains(text));
        found.cloned().collect()
    }

    /// Up to `count` lines, starting at the last one that contains the text.
    pub fn lines_from(&self, text: &str, count: usize) -> Vec<String> {
        let lines = self.output.lines();
        let at = lines.all.iter().rposition(|line| line.contains(text));
        let found = at.into_iter().flat_map(|at| lines.all.range(at..));
        found.take(count).cloned().collect()
    }

    pub fn is_running(&mut self) -> bool {
        self.exit_status().is_none()
    }

    /// Sends SIGKILL, unless it has ended, and waits for the exit.
    pub fn kill(&mut self) {
        self.child().kill().expect("a child can be killed");
        self.child().wait().expect("a child can be waited for");
    }

    /// Sends SIGTERM, waits for the exit, and returns the status and the duration.
    #[track_caller]
    pub fn stop(&mut self) -> (ExitStatus, Duration) {
        let start = now();
        self.signal(Signal::TERM);
        (self.until_ends(), start.elapsed())
    }

    /// Waits for the exit and for the last lines.
    #[track_caller]
    pub fn until_ends(&mut self) -> ExitStatus {
        let timeout = Timeout::with(Some(self.pid()), WAIT_MAX);
        let status = poll_with(timeout, || self.exit_status());
        let Some(status) = status else {
            panic!("{} did not end within {WAIT_MAX:?}", self.name);
        };
        self.output.wait(WAIT_MAX, |_| None::<()>);
        status
    }

    /// Waits for a successful end, and returns the log since the last awaited line.
    #[track_caller]
    pub fn finish(mut self) -> String {
        let log = self.output.rest();
        assert!(self.until_ends().success());
        log
    }

    /// Sends SIGTERM, and continues like [`Self::finish`].
    #[track_caller]
    pub fn stop_with_log(self) -> String {
        self.signal(Signal::TERM);
        self.finish()
    }

    /// The content of `/proc/PID/status`.
    pub fn status(&self) -> String {
        std::fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("it runs")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        let lines = self.lines_with("");
        if let Some(dir) = std::env::var_os("COMPAT_LOGS") {
            let file = format!("{}-{}.log", self.name.replace(' ', "-"), self.pid());
            let path = std::path::Path::new(&dir).join(file);
            std::fs::write(path, lines.join("\n")).expect("COMPAT_LOGS is a writable directory");
        }
        if thread::panicking() {
            let last = lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n");
            eprintln!("--- last lines of {} ---\n{last}", self.name);
        }
    }
}

/// The result of a finished command.
#[derive(Debug)]
pub struct Ended {
    /// Exit code; none when a signal ended it.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Ended {
    /// Checks the exit code and a part of stderr.
    #[track_caller]
    pub fn assert(&self, code: i32, text: &str) -> &Self {
        let is_expected = self.code == Some(code) && self.err.contains(text);
        assert!(is_expected, "expected {code} and {text:?}: {self:?}");
        self
    }
}

/// Runs a command to its end. One that takes longer than [`STEP_MAX`] is killed and fails the test.
#[track_caller]
pub fn run(command: &mut Command) -> Ended {
    run_as_is(piped(command))
}

/// Like [`run`], but reads only the streams that the command has piped.
#[track_caller]
pub fn run_as_is(command: &mut Command) -> Ended {
    let mut child = spawn(command);
    let (out, err) = (text_of(child.stdout.take()), text_of(child.stderr.take()));
    let timeout = Timeout::with(Some(child.id()), STEP_MAX);
    let status = poll_with(timeout, || child.try_wait().expect("a child"));
    // Does nothing if it has ended.
    child.kill().expect("a child can be killed");
    child.wait().expect("a child can be waited for");
    let (out, err) = (out.join().expect("read"), err.join().expect("read"));
    let Some(status) = status else {
        panic!("{command:?} did not end within {STEP_MAX:?}:\n{out}{err}");
    };
    let code = status.code();
    Ended { code, out, err }
}

fn piped(command: &mut Command) -> &mut Command {
    command.stdout(Stdio::piped()).stderr(Stdio::piped())
}

fn spawn(command: &mut Command) -> Child {
    let child = command.stdin(Stdio::null()).spawn();
    child.unwrap_or_else(|error| panic!("{command:?} does not start: {error}"))
}

fn text_of(pipe: Option<impl Read + Send + 'static>) -> thread::JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            pipe.read_to_end(&mut bytes).expect("a pipe can be read");
        }
        String::from_utf8_lossy(&bytes).into_owned()
    })
}
