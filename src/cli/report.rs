//! Output of the commands: results on stdout, notes and errors on stderr.
//!
//! [`exit`] is the one place where an error becomes its message and its exit code.
//!
//! A run that succeeds prints nothing to stderr but warnings, unless stderr is a terminal: cron
//! sends a mail for any output. So a text is a [`note`], which is a warning, or a [`remark`].

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use anstream::AutoStream;
use anstream::adapter::strip_str;
use clap::error::ContextValue;
use kraftd_common::{Failure, FailureKind};
use kraftd_diagnosis::Severity;
use kraftd_storage::backup::archive;

use super::fit::{self, WrappingWriter};
use super::streams::{STDERR, STDOUT};
use super::terminal::Text;
use super::timeout::{self, TimedOut};
use super::{credentials, json_error};
use crate::inspection::tree::text::one_line;
use crate::runtime::stderr;

const MESSAGE_PREFIX: &str = "kraftd:";

const EXIT_FAILURE: u8 = 1;
/// The exit code if the cluster has not served the command, or not in time.
const EXIT_UNAVAILABLE: u8 = 3;

/// The warnings that were printed so far. It is set only after [`suppress_repeated_notes`].
static PRINTED_NOTES: OnceLock<Mutex<BTreeSet<String>>> = OnceLock::new();

/// The remarks that are printed if the command fails.
static WITHHELD_REMARKS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// An error of a command of `kafka-storage.sh`. It is printed without the prefix `kraftd:`, because
/// scripts compare it with Kafka's.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub(super) struct StorageToolError(pub(super) anyhow::Error);

/// Escapes control characters, which names from files and from the cluster can contain.
fn escape_controls(text: &str) -> String {
    let lines: Vec<String> = text.split('\n').map(one_line).collect();
    lines.join("\n")
}

/// Prints a warning to stderr.
pub(super) fn note(text: &str) {
    if let Some(printed) = PRINTED_NOTES.get() {
        let mut printed = printed.lock().unwrap_or_else(PoisonError::into_inner);
        if !printed.insert(text.to_owned()) {
            return;
        }
    }
    json_error::add_note(text);
    print_prefixed(text);
}

/// From now on, [`note`] and [`remark`] print each text only once.
pub(super) fn suppress_repeated_notes() {
    PRINTED_NOTES.get_or_init(Mutex::default);
}

/// Prints a text that needs no action to stderr, if that is a terminal.
pub(super) fn remark(text: &str) {
    if STDERR.is_terminal {
        note(text);
    }
}

/// Like [`remark`], for a text that can explain a failure. Without a terminal, it is printed at the
/// end of a command that has failed.
pub(super) fn remark_or_defer(text: &str) {
    if STDERR.is_terminal {
        note(text);
    } else {
        withheld_remarks().insert(text.to_owned());
    }
}

fn withheld_remarks() -> MutexGuard<'static, BTreeSet<String>> {
    WITHHELD_REMARKS
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}

/// Like [`remark`], but may repeat an earlier text.
pub(super) fn progress(text: &str) {
    if STDERR.is_terminal {
        print_prefixed(text);
    }
}

fn print_prefixed(text: &str) {
    print_to_stderr(text, |out, first| {
        out.titled(Severity::Advice, MESSAGE_PREFIX, first)
    });
}

/// Prints an error after which the command goes on. A command that ends returns its error.
pub(super) fn error(text: &str) {
    json_error::add_error(text);
    print_to_stderr(text, |out, first| out.error(MESSAGE_PREFIX, first));
}

/// Prints `text` to stderr; `write_first` formats its first line. The other lines can be commands,
/// and stay whole.
fn print_to_stderr(text: &str, write_first: fn(&mut Text, &str)) {
    let mut out = Text::for_stderr();
    let mut lines = text.split('\n');
    write_first(&mut out, lines.next().unwrap_or_default());
    lines.for_each(|line| out.row(line));

    out.out.pop();
    stderr::say(&out.out);
}

/// Prints a sentence to stderr without a prefix, like Kafka's tools, whose texts scripts compare.
pub(super) fn eprint_plain(sentence: &str) {
    stderr::say(&escape_controls(sentence));
}

/// Stdout, for the result of a command. After its first byte, neither `--timeout` nor an error
/// document can take the place of the result.
struct ResultOutput;

impl Write for ResultOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        timeout::disable();
        json_error::cancel();
        io::stdout().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

/// Writes to stdout. A closed pipe (`| head`) is not an error.
pub(super) fn print(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    print_with_code(0, write)
}

/// Writes to stdout and returns `code`, unless that failed.
fn print_with_code(code: u8, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    let mut out = BufWriter::new(ResultOutput);
    match write(&mut out).and_then(|()| out.flush()) {
        Ok(()) => code.into(),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => code.into(),
        Err(cause) => {
            error(&format!("the result cannot be printed: {cause}"));
            ExitCode::FAILURE
        }
    }
}

/// Prints `text` to stdout unchanged. Returns the exit code `code`, unless printing failed.
pub(super) fn print_result(code: u8, text: impl AsRef<[u8]>) -> ExitCode {
    print_with_code(code, |out| out.write_all(text.as_ref()))
}

/// Like [`print()`], for prose and tables: escapes each line, and wraps it in a terminal. JSON,
/// shell scripts and text with colour must not pass through here.
pub(super) fn print_lines(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    print(|out| write_lines(out, write))
}

/// Like [`print_lines`], for finished text. Returns `code`, unless printing failed.
pub(super) fn print_text(code: u8, text: &str) -> ExitCode {
    print_with_code(code, |out| {
        write_lines(out, |out| out.write_all(text.as_bytes()))
    })
}

/// Like [`print_text`], but never wraps: for properties, and the output of Kafka's tools.
pub(super) fn print_unwrapped(code: u8, text: &str) -> ExitCode {
    print_result(code, escape_controls(text))
}

fn write_lines(
    out: &mut dyn Write,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let mut lines = WrappingWriter::new(out, STDOUT.width());
    write(&mut lines)?;
    lines.flush()
}

/// Prints help to stdout, or a mistake in the command line to stderr.
pub(super) fn print_usage(error: &clap::Error) {
    // clap repeats a wrong argument unescaped. If that has control characters, escape the whole
    // message and print it without colour.
    let has_control = |(_, value): (_, &ContextValue)| match value {
        ContextValue::String(argument) => one_line(argument) != *argument,
        _ => false,
    };
    let text = if error.context().any(has_control) {
        escape_controls(&error.render().to_string())
    } else {
        error.render().ansi().to_string()
    };

    json_error::add_note(&strip_str(&text).to_string());

    let (stream, out): (_, Box<dyn Write>) = if error.use_stderr() {
        (&STDERR, Box::new(io::stderr()))
    } else {
        (&STDOUT, Box::new(io::stdout()))
    };
    let text = match stream.width() {
        Some(width) => fit::wrap_help(&text, width),
        None => text,
    };
    // If the stream is closed, the message cannot be delivered.
    let _ = AutoStream::new(out, stream.colour).write_all(text.as_bytes());
}

/// The exit code of a command. Prints its error to stderr, after all pending log lines.
pub(super) fn exit(result: anyhow::Result<ExitCode>) -> ExitCode {
    timeout::disable();
    let code = match &result {
        // `ExitCode` does not tell its number.
        Ok(code) => (0..=u8::MAX).find(|number| ExitCode::from(*number) == *code),
        Err(failed) => Some(exit_code(failed)),
    };
    let code = code.unwrap_or(EXIT_FAILURE);

    print_error_and_advice(code, result.as_ref().err());
    code.into()
}

/// Ends the process with an error, from another thread than that of the command.
pub(super) fn abort(failed: &anyhow::Error) -> ! {
    let code = exit_code(failed);
    if failed.is::<TimedOut>() {
        json_error::mark_timed_out();
    }
    print_error_and_advice(code, Some(failed));

    // The temporary copies of the metadata have secrets, and `exit` runs no destructor that would
    // delete them.
    archive::remove_temporary_dirs_at_exit();
    std::process::exit(code.into())
}

/// Prints the last output of a command: deferred remarks, its error, advice about the client
/// config, and the error document of `--json`.
fn print_error_and_advice(code: u8, failed: Option<&anyhow::Error>) {
    if code != 0 {
        withheld_remarks().iter().for_each(|text| note(text));
    }

    let advice = credentials::closing_advice(failed.map(kind_of));
    match (failed, advice) {
        (Some(failed), _) if failed.is::<StorageToolError>() => {
            eprint_plain(&format!("{failed:#}"))
        }
        (Some(failed), advice) => {
            error(&format!("{failed:#}"));
            advice.iter().for_each(|advice| error(advice));
        }
        (None, Some(advice)) => note(&advice),
        (None, None) => {}
    }

    json_error::print(code);
    stderr::flush();
}

fn exit_code(error: &anyhow::Error) -> u8 {
    if error.is::<TimedOut>() {
        return EXIT_UNAVAILABLE;
    }
    match kind_of(error) {
        FailureKind::Unreachable | FailureKind::Rejected | FailureKind::Denied => EXIT_UNAVAILABLE,
        FailureKind::Invalid | FailureKind::NotFound | FailureKind::Hidden => EXIT_FAILURE,
        FailureKind::Unreadable | FailureKind::TooNew => EXIT_FAILURE,
    }
}

/// The kind of the outermost [`Failure`] in `error`. An error without one counts as `Invalid`: a
/// problem with the arguments or with this machine.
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
        assert_eq!(exit_code(&failed(FailureKind::Denied)), 3);
        assert_eq!(exit_code(&failed(FailureKind::TooNew)), 1);
        assert_eq!(exit_code(&anyhow::anyhow!("why")), 1);
    }
}
