//! Output of the commands: results on stdout, notes and errors on stderr.
//!
//! [`exit`] is the one place where an error becomes its message and its exit code.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;
use std::sync::{Mutex, OnceLock, PoisonError};

use anstream::AutoStream;
use anyhow::anyhow;
use clap::error::ContextValue;
use kraftd_common::{Failure, FailureKind};
use kraftd_diagnosis::Severity;

use super::fit::{self, TextLines};
use super::streams::{STDERR, STDOUT};
use super::terminal::Text;
use crate::observer::tree::text::one_line;
use crate::runtime::stderr;

const TITLE: &str = "kraftd:";

/// The notes so far, if each may appear only once.
static PRINTED_NOTES: OnceLock<Mutex<BTreeSet<String>>> = OnceLock::new();

/// An error of a command of `kafka-storage.sh`. It is printed without the prefix `kraftd:`, because
/// scripts compare it with Kafka's.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub(super) struct StorageToolError(pub(super) anyhow::Error);

/// Escapes control characters, which names from files and from the cluster can contain.
fn plain(text: &str) -> String {
    let lines: Vec<String> = text.split('\n').map(one_line).collect();
    lines.join("\n")
}

/// Prints a note of kraftd to stderr.
pub(super) fn note(text: &str) {
    if let Some(printed) = PRINTED_NOTES.get() {
        let mut printed = printed.lock().unwrap_or_else(PoisonError::into_inner);
        if !printed.insert(text.to_owned()) {
            return;
        }
    }
    progress(text);
}

/// From now on, [`note`] prints each text only once.
pub(super) fn suppress_repeated_notes() {
    PRINTED_NOTES.get_or_init(Mutex::default);
}

/// Prints a progress note to stderr. Unlike [`note`], it may repeat an earlier text.
pub(super) fn progress(text: &str) {
    say(text, |out, first| {
        out.titled(Severity::Advice, TITLE, first)
    });
}

/// Prints an error after which the command goes on. A command that ends returns its error.
pub(super) fn error(text: &str) {
    say(text, |out, first| out.error(TITLE, first));
}

/// Prints `text` to stderr; `write_first` formats its first line. The other lines can be commands,
/// and stay whole.
fn say(text: &str, write_first: fn(&mut Text, &str)) {
    let mut out = Text::for_stderr();
    let mut lines = text.split('\n');
    write_first(&mut out, lines.next().unwrap_or_default());
    lines.for_each(|line| out.row(line));

    out.out.pop();
    stderr::say(&out.out);
}

/// Prints a sentence to stderr without a prefix, like Kafka's tools, whose texts scripts compare.
pub(super) fn complain(sentence: &str) {
    stderr::say(&plain(sentence));
}

/// Writes to stdout. A closed pipe (`| head`) is not an error.
pub(super) fn print(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    print_then(0, write)
}

/// Writes to stdout and returns `code`, unless that failed.
fn print_then(code: u8, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    let mut out = BufWriter::new(io::stdout().lock());
    match write(&mut out).and_then(|()| out.flush()) {
        Ok(()) => code.into(),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => code.into(),
        Err(error) => exit(Err(anyhow!("the result cannot be printed: {error}"))),
    }
}

/// Prints findings and returns `code`, unless that failed.
pub(super) fn print_found(code: u8, text: impl AsRef<[u8]>) -> ExitCode {
    print_then(code, |out| out.write_all(text.as_ref()))
}

/// Like [`print()`], for prose and tables: escapes each line, and wraps it in a terminal. JSON,
/// shell scripts and text with colour must not pass through here.
pub(super) fn print_lines(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    print(|out| write_lines(out, write))
}

/// Like [`print_lines`], for finished text. Returns `code`, unless printing failed.
pub(super) fn print_text(code: u8, text: &str) -> ExitCode {
    print_then(code, |out| {
        write_lines(out, |out| out.write_all(text.as_bytes()))
    })
}

/// Like [`print_text`], but never wraps: for properties, and the output of Kafka's tools.
pub(super) fn print_unwrapped(code: u8, text: &str) -> ExitCode {
    print_found(code, plain(text))
}

fn write_lines(
    out: &mut dyn Write,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let mut lines = TextLines::new(out, STDOUT.width());
    write(&mut lines)?;
    lines.flush()
}

/// Prints help to stdout, or a mistake in the command line to stderr.
pub(super) fn print_usage(error: &clap::Error) {
    // clap quotes a wrong argument as it is, and its control characters must not pass as colour.
    let has_control = |(_, value): (_, &ContextValue)| match value {
        ContextValue::String(argument) => one_line(argument) != *argument,
        _ => false,
    };
    let text = if error.context().any(has_control) {
        plain(&error.render().to_string())
    } else {
        error.render().ansi().to_string()
    };

    let (stream, out): (_, Box<dyn Write>) = if error.use_stderr() {
        (&STDERR, Box::new(io::stderr()))
    } else {
        (&STDOUT, Box::new(io::stdout()))
    };
    let text = match stream.width() {
        Some(width) => fit::help(&text, width),
        None => text,
    };
    // If the stream is closed, the message cannot be delivered.
    let _ = AutoStream::new(out, stream.colour).write_all(text.as_bytes());
}

/// The exit code of a command. Prints its error to stderr, after all pending log lines.
pub(super) fn exit(result: anyhow::Result<ExitCode>) -> ExitCode {
    let code = result.unwrap_or_else(|failed| {
        let message = format!("{failed:#}");
        if failed.is::<StorageToolError>() {
            complain(&message);
        } else {
            error(&message);
        }
        exit_code(&failed)
    });
    stderr::flush();
    code
}

fn exit_code(error: &anyhow::Error) -> ExitCode {
    match kind_of(error) {
        FailureKind::Unreachable | FailureKind::Rejected | FailureKind::Denied => ExitCode::from(3),
        FailureKind::Invalid | FailureKind::NotFound | FailureKind::Hidden => ExitCode::FAILURE,
        FailureKind::Unreadable | FailureKind::TooNew => ExitCode::FAILURE,
    }
}

/// The kind of the outermost [`Failure`]. Any other error is one of the arguments or the machine.
pub(super) fn kind_of(error: &anyhow::Error) -> FailureKind {
    let mut causes = error.chain();
    let failure = causes.find_map(|cause| cause.downcast_ref::<Failure>());
    failure.map_or(FailureKind::Invalid, |failure| failure.kind)
}

/// Converts an error to a [`Failure`] with the same kind and the whole message. The diagnosis needs
/// errors that it can clone.
pub(super) fn as_failure(error: anyhow::Error) -> Failure {
    kind_of(&error).with(format!("{error:#}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_below_a_context_selects_the_exit_code() {
        let failed = |kind: FailureKind| anyhow::Error::new(kind.with("why")).context("what");
        assert_eq!(exit_code(&failed(FailureKind::Denied)), ExitCode::from(3));
        assert_eq!(exit_code(&failed(FailureKind::TooNew)), ExitCode::FAILURE);
        assert_eq!(exit_code(&anyhow!("why")), ExitCode::FAILURE);
    }
}
