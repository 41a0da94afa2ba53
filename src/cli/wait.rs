//! `--wait`: repeats the question of a command until it succeeds, or until waiting cannot help.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use kraftd_common::FailureKind;
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::facts::source::NamedSource;

use super::collect::{Collector, is_client_rejected, now, sleep};
use super::remote::Remote;
use super::report;
use super::timeout::{self, parse_duration};

/// The shortest pause between two attempts.
const RETRY_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The shortest time between two progress notes that differ only in their numbers.
const SIMILAR_NOTE_INTERVAL: Duration = Duration::from_secs(15);

/// The value of `--wait`.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeLimit(Duration);

impl TimeLimit {
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let limit = parse_duration(text).map(Self);
        limit.context("write a duration with its unit, as in 90s, 30m or 2h")
    }
}

/// The `--wait` flag as clap has parsed it: `None` if it is absent, `Some(None)` if it has no time
/// limit.
pub(super) type WaitFlag = Option<Option<TimeLimit>>;

/// The clock and the progress notes of a command that repeats its question.
pub(super) struct RetryTimer {
    limit: Duration,
    start: Instant,
    attempt_start: Instant,
    /// The last progress note, and when it was printed.
    last_note: Option<(String, Instant)>,
}

impl RetryTimer {
    /// Begins the first attempt.
    pub(super) fn begin(flag: WaitFlag) -> Self {
        let limit = match flag {
            None => Duration::ZERO,
            Some(None) => Duration::MAX,
            Some(Some(TimeLimit(time))) => time,
        };
        if !limit.is_zero() {
            // Each attempt would repeat the notes about the client config and the brokers.
            report::suppress_repeated_notes();
        }

        let start = now();
        Self {
            limit,
            start,
            attempt_start: start,
            last_note: None,
        }
    }

    fn time_left(&self) -> Duration {
        self.limit.saturating_sub(self.start.elapsed())
    }

    pub(super) fn is_over(&self) -> bool {
        self.time_left().is_zero()
    }

    /// Says for what the command waits, if that has changed, and sleeps until the next attempt.
    pub(super) fn pause(&mut self, reason: String) {
        timeout::set_detail(format!("It was waiting: {reason}"));

        let last_note = self.last_note.as_ref();
        if last_note.is_none_or(|(last, at)| needs_new_note(last, &reason, at.elapsed())) {
            report::progress(&format!("waiting: {reason}"));
            self.last_note = Some((reason, now()));
        }

        // An attempt can copy the metadata, so a large cluster is asked less often.
        let pause = RETRY_INTERVAL_MIN.max(2 * self.attempt_start.elapsed());
        sleep(pause.min(self.time_left()));
        self.attempt_start = now();
    }
}

/// Whether `reason` deserves a new progress note. Ages and counts change with each attempt, so they
/// alone renew a note only now and then.
fn needs_new_note(last: &str, reason: &str, since_last: Duration) -> bool {
    let words = |text: &str| text.replace(|letter: char| letter.is_ascii_digit(), "");
    last != reason && (since_last >= SIMILAR_NOTE_INTERVAL || words(last) != words(reason))
}

/// The result of one attempt.
pub(super) struct AttemptResult {
    pub(super) code: u8,
    /// The text for stdout.
    pub(super) output: Vec<u8>,
    /// Why the exit code is not 0, for the progress note.
    pub(super) reason: String,
    /// Waiting cannot turn the exit code into 0.
    pub(super) is_final: bool,
}

impl AsRef<Self> for Remote {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl AsRef<Remote> for Collector<'_> {
    fn as_ref(&self) -> &Remote {
        &self.remote
    }
}

/// Repeats `attempt` as `flag` allows, and prints only the last result.
///
/// Each attempt gets a new `client`: a [`Remote`] asks the brokers only once, but they may have
/// started or restarted since.
pub(super) fn until_success<C: AsRef<Remote>>(
    flag: WaitFlag,
    client: impl Fn() -> C,
    attempt: impl Fn(&mut C) -> anyhow::Result<AttemptResult>,
) -> anyhow::Result<ExitCode> {
    let mut wait = RetryTimer::begin(flag);
    loop {
        let mut client = client();
        let reason = match attempt(&mut client) {
            Ok(outcome) if outcome.code == 0 || outcome.is_final || wait.is_over() => {
                if outcome.code != 0 && flag.is_some() && wait.is_over() {
                    report::note("the time limit of --wait has passed");
                }
                return Ok(report::print_result(outcome.code, outcome.output));
            }
            Ok(outcome) => outcome.reason,
            Err(error) if wait.is_over() || !is_transient(&error, client.as_ref()) => {
                return Err(error);
            }
            Err(error) => format!("{error:#}"),
        };

        wait.pause(reason);
    }
}

/// Whether a cluster that is starting can cause this error.
fn is_transient(error: &anyhow::Error, remote: &Remote) -> bool {
    match report::kind_of(error) {
        // A broker that has not registered yet is not found.
        FailureKind::Unreachable | FailureKind::Rejected | FailureKind::NotFound => true,
        // `Remote::brokers` reports brokers that do not respond as `Invalid`, a wrong address.
        FailureKind::Invalid => remote.is_bootstrap_unreachable(),
        FailureKind::Denied
        | FailureKind::Hidden
        | FailureKind::TooNew
        | FailureKind::Unreadable => false,
    }
}

/// Whether the metadata stays inaccessible until the user changes the client config, the
/// permissions or the release, so that waiting cannot help.
pub(super) fn is_metadata_inaccessible(facts: &ClusterFacts) -> bool {
    let source = &facts.source;
    if source.has_refused(NamedSource::Controllers) {
        return true;
    }

    // Brokers that return can serve the metadata in place of the controllers.
    if source.has_metadata() || source.broker_failure().is_some() {
        return false;
    }

    let obstacle = source.log_read_failure.as_ref().map(|failure| failure.kind);
    match obstacle {
        Some(FailureKind::TooNew | FailureKind::Denied | FailureKind::Hidden) => true,
        Some(FailureKind::Rejected) if facts.controllers().hides_cluster_id() => true,
        _ => is_client_rejected(&facts.answers),
    }
}
