//! What the commands share that print an image at an offset or time.

use std::process::ExitCode;

pub(super) use crate::observer::source::past::{At, Past, parse_at};

/// The exit code of a command that printed images.
pub(super) fn exit_code(printed: ExitCode, shown: &[&Past]) -> ExitCode {
    if shown.iter().any(|past| past.lacks_records) {
        ExitCode::FAILURE
    } else {
        printed
    }
}
