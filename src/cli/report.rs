//! Output of the commands: results on stdout, notes on stderr.

use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use kraftd_common::{Failure, FailureKind};
use kraftd_diagnosis::Severity;

use super::terminal::Text;
use crate::observer::metadata::text::one_line;
use crate::runtime::stderr;

const TITLE: &str = "kraftd:";

/// Escapes control characters, which names from files and from the cluster can contain.
fn plain(text: &str) -> String {
    let lines: Vec<String> = text.split('\n').map(one_line).collect();
    lines.join("\n")
}

/// Prints a note of kraftd to stderr.
pub(super) fn note(text: &str) {
    say(text, |out, first| {
        out.titled(Severity::Advice, TITLE, first)
    });
}

fn error(text: &str) {
    say(text, |out, first| out.error(TITLE, first));
}

/// The lines after the first can be commands, and stay whole.
fn say(text: &str, write_first: fn(&mut Text, &str)) {
    let (mut out, mut lines) = (Text::for_stderr(), text.split('\n'));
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
    print_then(ExitCode::SUCCESS, write)
}

/// Writes to stdout and returns `code`, unless that failed.
fn print_then(code: ExitCode, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    let mut out = BufWriter::new(io::stdout().lock());
    match write(&mut out).and_then(|()| out.flush()) {
        Ok(()) => code,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => code,
        Err(error) => refuse(&format!("the result cannot be printed: {error}")),
    }
}

/// Prints findings and returns `code`, unless that failed.
pub(super) fn print_found(code: ExitCode, text: &[u8]) -> ExitCode {
    print_then(code, |out| out.write_all(text))
}

/// The exit code of a command. Reports its failure on stderr.
pub(super) fn exit(result: Result<ExitCode, Failure>) -> ExitCode {
    result.unwrap_or_else(|failure| {
        error(&failure.text);
        ExitCode::from(match failure.kind {
            FailureKind::Unreachable | FailureKind::Rejected | FailureKind::Denied => 3,
            FailureKind::Invalid | FailureKind::NotFound | FailureKind::Hidden => 1,
            FailureKind::Unreadable | FailureKind::TooNew => 1,
        })
    })
}

/// Reports a failure on stderr.
pub(super) fn refuse(reason: &str) -> ExitCode {
    error(reason);
    ExitCode::FAILURE
}
