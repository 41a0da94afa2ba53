//! The document that `--json` prints in place of a result.
//!
//! One rule covers all commands: a command that fails, and has written nothing to stdout, prints an
//! error document there. So stdout never has two documents, and a stream has only its own lines.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::json;

use crate::runtime::stderr;

/// The keys of the document, for `kraftd help json`.
pub(super) const JSON: &str = "\
Any command with --json that fails before it has printed its result, or its first line: one object
  error                  the message, as on stderr
  kind, exitCode         failure (1), usage (2), unavailable (3) or timeout (3)
";

/// `None` unless the command line asks for JSON, and stdout is still empty.
static PENDING_ERROR: Mutex<Option<PendingError>> = Mutex::new(None);

#[derive(Default)]
struct PendingError {
    /// Whether the document goes to stderr, because `backup -` uses stdout for its archive.
    is_for_stderr: bool,
    errors: Vec<String>,
    /// The warnings so far. They are the message if a command fails without an error, as after
    /// wrong usage or with a log that lacks records.
    notes: Vec<String>,
    has_timed_out: bool,
}

fn pending() -> MutexGuard<'static, Option<PendingError>> {
    PENDING_ERROR.lock().unwrap_or_else(PoisonError::into_inner)
}

fn update(change: impl FnOnce(&mut PendingError)) {
    if let Some(pending) = &mut *pending() {
        change(pending);
    }
}

/// Prepares the document if the command line has `--json`. This looks at the words, because the
/// parser returns nothing for a wrong command line.
pub(super) fn prepare(words: &[OsString]) {
    let mut options = words.iter().take_while(|word| *word != "--");
    if !options.any(|word| word.to_string_lossy().split('=').next() == Some("--json")) {
        return;
    }

    let has_word = |wanted: &str| words.iter().any(|word| word == wanted);
    *pending() = Some(PendingError {
        is_for_stderr: has_word("backup") && has_word("-"),
        ..PendingError::default()
    });
}

/// Drops the document, because the command prints its result.
pub(super) fn cancel() {
    *pending() = None;
}

pub(super) fn add_error(text: &str) {
    update(|pending| pending.errors.push(text.to_owned()));
}

pub(super) fn add_note(text: &str) {
    update(|pending| pending.notes.push(text.trim_end().to_owned()));
}

pub(super) fn mark_timed_out() {
    update(|pending| pending.has_timed_out = true);
}

/// Prints the error document for a command that ends with `exit_code`, unless the command has
/// succeeded or has printed a result.
pub(super) fn print(exit_code: u8) {
    // The lock lasts until the end, because a signal can end the process from another thread.
    let mut pending = pending();
    let Some(failed) = pending.take() else {
        return;
    };
    let kind = match exit_code {
        0 => return,
        _ if failed.has_timed_out => "timeout",
        2 => "usage",
        3 => "unavailable",
        _ => "failure",
    };

    let message = if failed.errors.is_empty() {
        failed.notes.join("\n")
    } else {
        failed.errors.join("\n")
    };
    let document = json!({"error": message, "kind": kind, "exitCode": exit_code}).to_string();
    if failed.is_for_stderr {
        stderr::say(&document);
    } else {
        // If stdout is closed, stderr still has the message.
        let _ = writeln!(io::stdout(), "{document}");
    }
}
