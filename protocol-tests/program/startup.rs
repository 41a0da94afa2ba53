//! Startup and shutdown of processes: signals, limits of the system, and a blocked stderr.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, BufRead as _, BufReader, PipeReader, PipeWriter, Read as _, Write as _, pipe};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use rustix::pipe::fcntl_setpipe_size;
use rustix::process::Signal;

use crate::harness::fixture::{self, copy_killed, write_config};
use crate::harness::process::{Process, address, command, is_ignored};

/// The length of the damaged end of a log. Each byte may begin a batch, so the search for one takes
/// seconds.
const TAIL_BYTES: u64 = 128 << 20;

const PIPE_BYTES: usize = 4096;

/// The timeout of a response.
const TIMEOUT: Duration = Duration::from_secs(60);

/// ApiVersions v0 with correlation id 7 and no client id, after its length.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];

/// The files of a directory with their lengths and modification times, without `.lock`, which a
/// killed process leaves behind.
fn files(dir: &Path) -> BTreeMap<PathBuf, (u64, SystemTime)> {
    let mut files = fixture::files(dir);
    files.retain(|path| !path.ends_with(".lock"));
    let files = files.into_iter().map(|path| {
        let file = path.metadata().unwrap();
        (path, (file.len(), file.modified().unwrap()))
    });
    files.collect()
}

fn small_pipe() -> (PipeReader, PipeWriter) {
    let (reader, writer) = pipe().unwrap();
    assert_eq!(fcntl_setpipe_size(&writer, PIPE_BYTES), Ok(PIPE_BYTES));
    (reader, writer)
}

fn start(config: &Path, stderr: Stdio) -> Process {
    let mut kraftd = command(env!("CARGO_BIN_EXE_kraftd"));
    kraftd.arg("start").arg(config);
    Process::start(kraftd.args(["--log-level", "trace"]).stderr(stderr))
}

/// Starts kraftd from a shell, after `setup`.
fn start_after(setup: &str, config: &Path) -> Process {
    let mut shell = command("sh");
    shell
        .args(["-c", &format!("{setup}; exec \"$0\" start \"$1\"")])
        .arg(env!("CARGO_BIN_EXE_kraftd"))
        .arg(config);
    Process::start(shell.stderr(Stdio::piped()))
}

/// Sends a signal to a process that reads a damaged log at startup. If the signal came too late to
/// test anything, returns the log as an error.
fn stop_startup(signal: Signal, tail_bytes: u64) -> Result<(), String> {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    let config = copy_killed(root);
    let log = root.join("__cluster_metadata-0/00000000000000000000.log");
    let mut log = OpenOptions::new().append(true).open(log).unwrap();
    io::copy(&mut io::repeat(2).take(tail_bytes), &mut log).unwrap();
    let before = files(root);
    let mut kraftd = command(env!("CARGO_BIN_EXE_kraftd"));
    let child = Process::start(kraftd.arg("start").arg(&config).stderr(Stdio::piped()));
    let stderr = BufReader::new(child.stderr());
    let mut lines = Vec::new();
    for line in stderr.lines().map(Result::unwrap) {
        if line.contains(&format!("opening {}", root.display())) {
            child.signal(signal);
        }
        lines.push(line);
    }
    let ended = child.wait();
    let text = lines.join("\n");
    assert_eq!(ended.code(), Some(0), "{text}");
    if text.contains("torn tail") {
        return Err(text);
    }
    assert!(text.contains("during startup"), "{text}");
    assert_eq!(files(root), before);
    Ok(())
}

/// On a busy machine the signal may arrive late. The next attempt uses a longer tail: a startup
/// that ignores signals would complete every time.
#[test]
fn signal_during_startup_stops_it_without_changes() {
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        let tails = [TAIL_BYTES, 2 * TAIL_BYTES, 4 * TAIL_BYTES];
        let late: Vec<_> = tails
            .into_iter()
            .map_while(|bytes| stop_startup(signal, bytes).err())
            .collect();
        assert!(late.len() < tails.len(), "{late:?}");
    }
}

#[test]
fn incomplete_last_batch_removed_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let config = copy_killed(dir.path());
    let log = "__cluster_metadata-0/00000000000000000000.log";
    let log = OpenOptions::new().write(true).open(dir.path().join(log));
    let log = log.unwrap();
    log.set_len(log.metadata().unwrap().len() - 3).unwrap();
    let mut kraftd = command(env!("CARGO_BIN_EXE_kraftd"));
    let child = Process::start(kraftd.arg(&config).stderr(Stdio::piped()));
    let mut lines = Vec::new();
    for line in BufReader::new(child.stderr()).lines().map(Result::unwrap) {
        if line.contains("kraftd started") {
            child.signal(Signal::TERM);
        }
        lines.push(line);
    }
    assert_eq!(child.wait().code(), Some(0), "{lines:#?}");
    assert!(
        lines.iter().any(|line| line.contains("torn tail")),
        "{lines:#?}"
    );
}

/// Peers above the limit wait in the backlog and only see a timeout, so the log must report it.
#[test]
fn connection_limit_from_open_files_is_logged() {
    let dir = tempfile::tempdir().unwrap();
    let config = copy_killed(dir.path());
    let child = start_after("ulimit -n 64", &config);
    let stderr = BufReader::new(child.stderr());
    let address = address(&config);
    let mut open = Vec::new();
    let mut lines = Vec::new();
    for line in stderr.lines().map(Result::unwrap) {
        if line.contains("kraftd started") {
            open.extend((0..40).map(|_| TcpStream::connect(&address).unwrap()));
        }
        let is_full = line.contains("accepts no more connections");
        lines.push(line);
        if is_full {
            open.clear();
            child.signal(Signal::TERM);
        }
    }
    child.wait();
    let words = "32 connections are open, as many as the limit of 64 open files allows: raise";
    let text = lines.join("\n");
    assert!(text.contains(words), "{text}");
}

#[test]
fn controller_responds_and_stops_while_stderr_is_blocked() {
    let dir = tempfile::tempdir().unwrap();
    let config = copy_killed(dir.path());
    let (reader, mut writer) = small_pipe();
    let child = start(&config, writer.try_clone().unwrap().into());
    let mut reader = BufReader::new(reader);
    let mut line = String::new();
    while !line.contains("kraftd started") {
        line.clear();
        assert_ne!(reader.read_line(&mut line).unwrap(), 0, "kraftd exited");
    }
    // The test stops reading, and this thread fills the rest of the pipe.
    let filler = std::thread::spawn(move || writer.write_all(&[b'x'; 2 * PIPE_BYTES]));
    for _ in 0..100 {
        let mut stream = TcpStream::connect(address(&config)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(&API_VERSIONS).unwrap();
        let mut response = [0; 10];
        stream.read_exact(&mut response).expect("a response");
        assert_eq!(
            response[4..],
            [0, 0, 0, 7, 0, 0],
            "correlation id and no error"
        );
    }
    child.signal(Signal::TERM);
    assert_eq!(child.wait().code(), Some(0));
    assert!(!filler.is_finished(), "the pipe was never full");
    drop(reader);
    assert!(filler.join().unwrap().is_err());
}

#[test]
fn startup_error_is_the_last_line_and_exits_while_stderr_is_blocked() {
    let dir = tempfile::tempdir().unwrap();
    let config = write_config(dir.path());
    let (mut reader, writer) = small_pipe();
    let child = start(&config, writer.into());
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    assert_eq!(child.wait().code(), Some(1), "{text}");
    let lines: Vec<&str> = text.lines().collect();
    let (last, log) = lines.split_last().unwrap();
    assert!(last.starts_with("kraftd: "), "{text}");
    assert!(!log.is_empty(), "{text}");
    assert!(log.iter().all(|line| line.starts_with('[')), "{text}");

    let (reader, mut writer) = small_pipe();
    writer.write_all(&[b'x'; PIPE_BYTES]).unwrap();
    let child = start(&config, writer.into());
    assert_eq!(child.wait().code(), Some(1));
    drop(reader);
}

/// `nohup` starts a process with SIGHUP ignored; kraftd must not install a handler for it then.
#[test]
fn ignored_hangup_signal_remains_ignored() {
    for (trap, is_expected) in [("trap '' HUP", true), ("trap - HUP", false)] {
        let dir = tempfile::tempdir().unwrap();
        let child = start_after(trap, &copy_killed(dir.path()));
        let mut ignored = None;
        let stderr = BufReader::new(child.stderr());
        for line in stderr.lines().map(Result::unwrap) {
            if line.contains("kraftd started") {
                ignored = Some(is_ignored(&child.status(), Signal::HUP.as_raw()));
                child.signal(if is_expected {
                    Signal::TERM
                } else {
                    Signal::HUP
                });
            }
        }
        assert_eq!(child.wait().code(), Some(0));
        assert_eq!(ignored, Some(is_expected), "{trap}");
    }
}
