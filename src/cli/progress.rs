//! The progress of a command: a bar on stderr, if that is a terminal.

use std::sync::LazyLock;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::streams::STDERR;
use crate::runtime::clock::Clock;

/// The bar appears after this time.
const BAR_DELAY: Duration = Duration::from_secs(1);

/// The clock for the delay of the progress bar. It starts with the first phase, so that many short
/// phases show a bar too.
static COMMAND_CLOCK: LazyLock<Clock> = LazyLock::new(Clock::start);

/// Begins a phase. `activity` is a word such as "Reading". The result takes the phase's total and
/// the part that is done.
pub(super) fn phase(activity: &'static str) -> impl FnMut(u64, u64) {
    let mut progress = Progress::start(activity);
    move |total, done| progress.at(total, done)
}

/// One phase of a command.
#[derive(Debug)]
pub(super) struct Progress {
    bar: ProgressBar,
    /// Whether the bar is still hidden, and appears after [`BAR_DELAY`].
    is_delayed: bool,
}

impl Progress {
    pub(super) fn start(activity: &'static str) -> Self {
        LazyLock::force(&COMMAND_CLOCK);
        let style = ProgressStyle::with_template("{msg} {bar:40} {percent}%");
        let bar = ProgressBar::hidden().with_style(style.expect("a valid template"));
        Self {
            bar: bar.with_message(activity),
            is_delayed: STDERR.is_terminal,
        }
    }

    pub(super) fn at(&mut self, total: u64, done: u64) {
        // Return early if the position is unchanged, as for all records of one batch, because
        // reading the clock for each record is slow.
        if done > 0 && done == self.bar.position() {
            return;
        }

        self.bar.set_position(done);
        if self.is_delayed && Duration::from_micros(COMMAND_CLOCK.microseconds()) >= BAR_DELAY {
            self.bar.set_length(total);
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
            self.is_delayed = false;
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
