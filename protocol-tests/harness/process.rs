//! Child processes with a time limit.

use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead as _, BufReader, Read};
use std::path::Path;
use std::process::{Child, ChildStderr, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, Once};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::signal::unix::SignalKind;

/// The maximum run time of a process. After it, the process is killed and its test fails.
const LIMIT: Duration = Duration::from_secs(300);

/// A command that runs `program` with the default log settings and no input.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command
        .env_remove("RUST_LOG")
        .env_remove("KRAFTD_LOG_FORMAT")
        .stdin(Stdio::null());
    command
}

/// Runs a command to its end and returns what it printed.
pub(crate) fn run(command: &mut Command) -> Output {
    Process::start(command.stdout(Stdio::piped()).stderr(Stdio::piped())).output()
}

/// A running process. It is killed on drop and after [`LIMIT`].
pub(crate) struct Process {
    name: String,
    pid: Pid,
    child: Arc<Mutex<Child>>,
    /// Dropping the sender ends the watchdog, which returns whether it killed the process.
    watch: Option<(Sender<()>, JoinHandle<bool>)>,
}

impl Process {
    pub(crate) fn start(command: &mut Command) -> Self {
        restore_signals();
        let name = format!("{command:?}");
        let child = command.spawn();
        let child = child.unwrap_or_else(|error| panic!("{name} does not start: {error}"));
        let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
        let child = Arc::new(Mutex::new(child));
        let (ended, end) = channel();
        let watched = (name.clone(), Arc::clone(&child));
        let watch = thread::spawn(move || {
            let is_late = end.recv_timeout(LIMIT) == Err(RecvTimeoutError::Timeout);
            if is_late {
                let (name, child) = watched;
                eprintln!("killed after {LIMIT:?}, waiting for the end of {name}");
                child.lock().unwrap().kill().unwrap();
            }
            is_late
        });
        Self {
            name,
            pid: pid.expect("a child has a pid above zero"),
            child,
            watch: Some((ended, watch)),
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid, signal).expect("it runs");
    }

    /// Its stderr, which the command must have piped.
    pub(crate) fn stderr(&self) -> ChildStderr {
        let stderr = self.child.lock().unwrap().stderr.take();
        stderr.expect("stderr is piped and was not taken before")
    }

    /// The lines of its stdout and stderr, which the command must have piped.
    pub(crate) fn lines(&self) -> (Receiver<String>, Receiver<String>) {
        let stdout = self
            .child
            .lock()
            .unwrap()
            .stdout
            .take()
            .expect("stdout is piped");
        (lines_of(stdout), lines_of(self.stderr()))
    }

    /// The content of `/proc/PID/status`.
    pub(crate) fn status(&self) -> String {
        fs::read_to_string(format!("/proc/{}/status", self.pid)).expect("it runs")
    }

    /// Waits for the end. Fails the test if the process was killed at its limit.
    #[track_caller]
    pub(crate) fn wait(mut self) -> ExitStatus {
        // Does not reap the process, so that the watchdog cannot kill a new one with the same id.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid), options).expect("a child can be waited for");
        let (ended, watch) = self.watch.take().expect("the process is waited for once");
        drop(ended);
        let is_late = watch.join().expect("the watch does not panic");
        assert!(!is_late, "{} did not end within {LIMIT:?}", self.name);
        self.child.lock().unwrap().wait().unwrap()
    }

    /// Reads its pipes and waits for its end.
    #[track_caller]
    pub(crate) fn output(self) -> Output {
        let mut child = self.child.lock().unwrap();
        let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
        drop(child);
        let stderr = thread::spawn(move || read(stderr));
        let stdout = read(stdout);
        let stderr = stderr.join().unwrap();
        Output {
            status: self.wait(),
            stdout,
            stderr,
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.watch.take().is_some() {
            // It may have ended by itself.
            let mut child = self.child.lock().unwrap();
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

pub(crate) fn lines_of(pipe: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, lines) = channel();
    thread::spawn(move || {
        let mut lines = BufReader::new(pipe).lines().map_while(Result::ok);
        lines.try_for_each(|line| sender.send(line))
    });
    lines
}

fn read(pipe: Option<impl Read>) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(&mut bytes).unwrap();
    }
    bytes
}

/// Restores the default action of signals that this process was started to ignore, as by `nohup`,
/// background jobs and CI runners. Children inherit ignored signals, and a shell cannot restore
/// them; signals with a handler are reset by exec(2). The handlers do nothing, so this process
/// continues to ignore the signals.
fn restore_signals() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let _context = runtime.enter();
        for kind in [
            SignalKind::hangup(),
            SignalKind::interrupt(),
            SignalKind::quit(),
        ] {
            if is_ignored(&status, kind.as_raw_value()) {
                // The handler remains after the receiver is dropped.
                drop(tokio::signal::unix::signal(kind).unwrap());
            }
        }
    });
}

/// Whether a process ignores a signal, by its `/proc/PID/status`.
pub(crate) fn is_ignored(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = u64::from_str_radix(mask.unwrap().trim(), 16).unwrap();
    mask >> (signal - 1) & 1 == 1
}

/// The address of the controller's listener in this configuration.
pub(crate) fn address(config: &Path) -> String {
    let text = fs::read_to_string(config).unwrap();
    let lines = &mut text.lines();
    let listener = lines.find_map(|line| line.strip_prefix("listeners=CONTROLLER://"));
    listener.unwrap().to_owned()
}
