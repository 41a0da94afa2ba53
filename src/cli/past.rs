//! What the commands share that print an image at an offset or time.

use std::process::ExitCode;

pub(super) use crate::observe::past::{At, Past, parse_at};
use crate::types::Timestamp;
use crate::types::format::{clock, number};

/// `The files end at 21:55:10 UTC (offset 7)`
pub(super) fn files_end(past: &Past, now: Timestamp) -> String {
    let at = past.provenance;
    match at.time.0 > 0 {
        true => format!(
            "The files end at {} (offset {})",
            clock(at.time, now),
            number(at.offset)
        ),
        false => "The files have no time".to_owned(),
    }
}

/// The exit code of a command that printed images.
pub(super) fn exit_code(printed: ExitCode, shown: &[&Past]) -> ExitCode {
    match shown.iter().any(|past| past.lacks_records) {
        true => ExitCode::FAILURE,
        false => printed,
    }
}
