//! The binary as a command or as a server, with the same environment on every machine.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Once;
use std::time::Duration;

use kraftd_harness::process::{Ended, Server, run};
use tokio::signal::unix::SignalKind;

pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_kraftd");

/// The maximum run time of a server. After it, the server is killed and its test fails.
pub(crate) const LIMIT: Duration = Duration::from_secs(300);

/// The variable of every container under Kubernetes. Only a config provider would connect.
pub(crate) const POD: (&str, &str) = ("KUBERNETES_SERVICE_HOST", "127.0.0.1");

/// A command that runs `program` with the default log settings and actions of signals.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    restore_signals();
    let mut command = Command::new(program);
    command
        .env("KRAFTD_PROFILES", "/nonexistent")
        .env_remove(POD.0)
        .env_remove("RUST_LOG")
        .env_remove("KRAFTD_LOG_FORMAT");
    command
}

/// The command `kraftd WORDS`.
pub(crate) fn kraftd(words: &[&str]) -> Command {
    let mut kraftd = command(BINARY);
    kraftd.args(words);
    kraftd
}

/// Like [`kraftd`], but started by a shell after `setup`.
pub(crate) fn kraftd_after(setup: &str, words: &[&str]) -> Command {
    let mut shell = command("sh");
    let script = format!("{setup}; exec \"$0\" \"$@\"");
    shell.args(["-c", &script, BINARY]).args(words);
    shell
}

/// Runs `kraftd WORDS` to its end.
pub(crate) fn output(words: &[&str]) -> Ended {
    run(&mut kraftd(words))
}

/// Runs kraftd in `dir`, checks its exit code, and returns stdout, and after a failure also stderr.
#[track_caller]
pub(crate) fn run_in(dir: impl AsRef<Path>, code: i32, words: &str) -> String {
    let ended = run(kraftd(&[]).current_dir(dir).args(words.split_whitespace()));
    assert_eq!(ended.code, Some(code), "{words}: {ended:?}");
    if code == 0 {
        ended.out
    } else {
        ended.out + &ended.err
    }
}

/// Starts a server that runs for at most [`LIMIT`].
pub(crate) fn serve(command: &mut Command) -> Server {
    Server::start("kraftd", command).limited_to(LIMIT)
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
