//! Helpers for the commands that print the metadata as it was at an offset or a time.

use std::process::ExitCode;

use kraftd_common::Failure;

use super::progress::phase;
use super::report;
use crate::inspection::history::diff::Changes;
use crate::inspection::source::origin::Origin;
pub(super) use crate::inspection::source::past::{At, ReplayedImage};
pub(super) use crate::inspection::source::point::{parse_at, parse_from, parse_since, parse_until};

/// The exit code of a command that has written the readable part of its source.
const EXIT_PARTIAL_COPY: u8 = 2;

/// Loads the image at `at`, by default the newest one, and shows the progress.
pub(super) fn load(origin: &Origin, at: Option<At>) -> Result<ReplayedImage, Failure> {
    // A cluster's newest state is its committed one, which the default selects.
    let at = at.filter(|at| *at != At::NEWEST);
    origin.load(at, &mut phase("Reading"))
}

pub(super) fn print_notes(past: &ReplayedImage) {
    past.notes.iter().for_each(|note| print_note(past, note));
}

/// Prints one of the notes of `past`.
pub(super) fn print_note(past: &ReplayedImage, note: &str) {
    if past.routine_note.as_deref() == Some(note) {
        report::remark(note);
    } else {
        report::note(note);
    }
}

/// The differences between two images, with secrets hidden.
pub(super) const fn changes<'a>(
    before: &'a ReplayedImage,
    after: &'a ReplayedImage,
) -> Changes<'a> {
    Changes {
        before: (&before.image, before.provenance),
        after: (&after.image, after.provenance),
        show_secrets: false,
    }
}

/// The exit code of a command that has written a copy of `copied`: [`EXIT_PARTIAL_COPY`] if the
/// copy is incomplete, else `printed`, the exit code of printing the report.
pub(super) fn exit_code_of_copy(printed: ExitCode, copied: &ReplayedImage) -> ExitCode {
    if printed == ExitCode::SUCCESS && copied.is_partial() {
        ExitCode::from(EXIT_PARTIAL_COPY)
    } else {
        printed
    }
}

/// The exit code of a command that has printed the images `shown`: a failure if one of them lacks
/// records, else `printed`.
pub(super) fn exit_code(printed: ExitCode, shown: &[&ReplayedImage]) -> ExitCode {
    if shown.iter().any(|past| past.lacks_records) {
        ExitCode::FAILURE
    } else {
        printed
    }
}
