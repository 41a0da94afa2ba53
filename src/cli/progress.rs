//! The progress of a command on stderr: a bar on a terminal, else a line every few seconds.

use std::cell::Cell;
use std::sync::LazyLock;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::report;
use super::streams::STDERR;
use crate::runtime::PROGRESS_PERIOD;
use crate::runtime::clock::Clock;

/// The bar appears after this time.
const BAR_DELAY: Duration = Duration::from_secs(1);

/// The clock of all phases. Times count from the first phase, because many short phases are long
/// work, too.
static START: LazyLock<Clock> = LazyLock::new(Clock::start);

thread_local! {
    static NEXT_LINE: Cell<Duration> = const { Cell::new(PROGRESS_PERIOD) };
}

/// Postpones the next progress line by a whole period, because the time so far was spent waiting.
pub(super) fn restart() {
    NEXT_LINE.set(Duration::from_micros(START.microseconds()) + PROGRESS_PERIOD);
}

/// Begins a phase. `activity` is a word such as "Reading". The result takes the phase's total and
/// the part that is done.
pub(super) fn phase(activity: &'static str) -> impl FnMut(u64, u64) {
    let mut progress = Progress::start(activity, STDERR.is_terminal);
    move |total, done| progress.at(total, done)
}

/// One phase of a command.
#[derive(Debug)]
pub(super) struct Progress {
    bar: ProgressBar,
    has_bar: bool,
    /// When the bar or the next line is due, since the start.
    due: Duration,
}

impl Progress {
    /// Begins a phase that shows a bar but prints no lines, for a command that writes its result
    /// meanwhile.
    pub(super) fn bar_only(activity: &'static str) -> Self {
        Self::start(activity, true)
    }

    fn start(activity: &'static str, has_bar: bool) -> Self {
        LazyLock::force(&START);
        let style = ProgressStyle::with_template("{msg} {bar:40} {percent}%");
        let bar = ProgressBar::hidden().with_style(style.expect("a valid template"));
        Self {
            bar: bar.with_message(activity),
            has_bar,
            due: if has_bar { BAR_DELAY } else { NEXT_LINE.get() },
        }
    }

    pub(super) fn at(&mut self, total: u64, done: u64) {
        // All records of a batch have one position; reading the clock for each is slow.
        if done > 0 && done == self.bar.position() {
            return;
        }
        if let Some(line) = self.advance(Duration::from_micros(START.microseconds()), total, done) {
            report::note(&line);
        }
    }

    /// Moves the bar, or returns a line that is due.
    fn advance(&mut self, elapsed: Duration, total: u64, done: u64) -> Option<String> {
        self.bar.set_position(done);
        if elapsed < self.due {
            return None;
        }

        if self.has_bar {
            self.bar.set_length(total);
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
            self.due = Duration::MAX;
            return None;
        }

        self.due = elapsed + PROGRESS_PERIOD;
        NEXT_LINE.set(self.due);
        let percent = done.min(total) * 100 / total.max(1);
        Some(format!("{}: {percent}%", self.bar.message()))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_in_each_period_without_a_terminal() {
        let mut progress = Progress::start("Reading", false);
        let lines = (0..=8).filter_map(|it| progress.advance(Duration::from_secs(it), 8, it));
        assert_eq!(Vec::from_iter(lines), ["Reading: 37%", "Reading: 75%"]);
        let mut next = Progress::start("Writing", false);
        assert_eq!(next.advance(Duration::from_secs(8), 2, 0), None);
        assert_eq!(
            next.advance(Duration::from_secs(9), 2, 1).unwrap(),
            "Writing: 50%"
        );
    }
}
