//! What the commands share that print an image at an offset or time.

use std::process::ExitCode;

pub(super) use crate::observer::source::past::{At, Past, parse_at, parse_until};

/// The exit code of a command that has written the readable part of its source.
const PARTIAL_COPY: u8 = 2;

/// The exit code of a command that has written a copy of `copied`, and has printed its report.
pub(super) fn exit_code_of_copy(printed: ExitCode, copied: &Past) -> ExitCode {
    if printed == ExitCode::SUCCESS && copied.is_partial() {
        ExitCode::from(PARTIAL_COPY)
    } else {
        printed
    }
}

/// The exit code of a command that printed images.
pub(super) fn exit_code(printed: ExitCode, shown: &[&Past]) -> ExitCode {
    if shown.iter().any(|past| past.lacks_records) {
        ExitCode::FAILURE
    } else {
        printed
    }
}
