//! The image at an offset or time, for the commands that print it.

use std::path::Path;
use std::process::ExitCode;

use super::progress::Progress;
pub(super) use crate::observe::past::{At, Past, parse_at};
use crate::storage::backup::archive;
use crate::types::Failure;

/// Replays the files at `path` up to `at`, and shows the progress.
pub(super) fn load(path: &Path, at: At) -> Result<Past, Failure> {
    let mut progress = Progress::new("Reading");
    archive::with_unpacked(path, |path| {
        crate::observe::past::load(path, at, &mut |total, done| progress.at(total, done))
    })
}

/// The exit code of a command that printed images.
pub(super) fn exit_code(printed: ExitCode, shown: &[&Past]) -> ExitCode {
    match shown.iter().any(|past| past.lacks_records) {
        true => ExitCode::FAILURE,
        false => printed,
    }
}
