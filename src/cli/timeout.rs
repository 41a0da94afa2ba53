//! `--timeout`: ends a command that has no result after a time, whatever it is waiting for.
//!
//! A thread of its own ends the process, so no request, name lookup or retry can outlast the limit.
//! A command calls [`disable`] before it writes its result, so that the result is never cut off.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};

const ARGUMENT_ID: &str = "time_limit";
const HELP: &str = "Give up and exit with 3 after this time, such as 30s";

/// The commands that contact nodes, but take no bootstrap address.
const WITHOUT_BOOTSTRAP: [&str; 3] = ["health", "move", "apply"];

static STATE: Mutex<TimeoutState> = Mutex::new(TimeoutState {
    is_disabled: false,
    detail: None,
});

/// The state that a command shares with the timeout thread. After the timeout, that thread keeps
/// the lock until the process ends, which blocks the command before its next step with an effect.
struct TimeoutState {
    is_disabled: bool,
    /// A sentence that is added to the timeout's error message.
    detail: Option<String>,
}

fn lock_state() -> MutexGuard<'static, TimeoutState> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug)]
pub(super) struct TimedOut {
    limit: Duration,
    detail: Option<String>,
}

impl fmt::Display for TimedOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "gave up after the --timeout of {:?}.", self.limit)?;
        let mut detail = self.detail.iter();
        detail.try_for_each(|sentence| write!(f, " {sentence}"))
    }
}

impl std::error::Error for TimedOut {}

/// Parses a duration such as `90s`; `None` if it is invalid or negative.
pub(super) fn parse_duration(text: &str) -> Option<Duration> {
    Duration::try_from(text.parse::<jiff::SignedDuration>().ok()?).ok()
}

fn parse_limit(text: &str) -> anyhow::Result<Duration> {
    parse_duration(text)
        .filter(|limit| !limit.is_zero())
        .context("write a duration above 0 with its unit, as in 30s or 5m")
}

/// Adds the flag to each command that contacts a cluster. `quorum` has a `--timeout` for each node
/// instead, because the nodes that do not respond are a part of its result.
pub(super) fn add_flag(all: Command) -> Command {
    all.mut_subcommands(|command| {
        let has_flag = |name| {
            let mut arguments = command.get_arguments();
            arguments.any(|argument| argument.get_long() == Some(name))
        };
        let contacts_cluster =
            has_flag("bootstrap-controller") || WITHOUT_BOOTSTRAP.contains(&command.get_name());
        if !contacts_cluster || has_flag("timeout") {
            return command;
        }

        let flag = Arg::new(ARGUMENT_ID).long("timeout").value_name("TIME");
        command.arg(flag.value_parser(parse_limit).help(HELP))
    })
}

/// Starts the time limit, if the arguments of the command have one. `end` must end the process.
pub(super) fn start(arguments: &ArgMatches, end: fn(TimedOut) -> !) -> anyhow::Result<()> {
    let Ok(Some(&limit)) = arguments.try_get_one::<Duration>(ARGUMENT_ID) else {
        return Ok(());
    };

    let watch = move || {
        #[expect(clippy::disallowed_methods, reason = "the time is the condition")]
        std::thread::sleep(limit);

        let mut progress = lock_state();
        if !progress.is_disabled {
            let detail = progress.detail.take();
            end(TimedOut { limit, detail });
        }
    };
    let thread = std::thread::Builder::new().name("kraftd-timeout".to_owned());
    let spawned = thread.spawn(watch);
    spawned.map(drop).context("cannot start the --timeout")
}

/// Disables the timeout, so that the command can finish. Never returns if the time is already over.
pub(super) fn disable() {
    lock_state().is_disabled = true;
}

/// Sets the sentence that the error will have if the time runs out. Never returns if the time is
/// already over, so a change cannot begin without its warning.
pub(super) fn set_detail(sentence: String) {
    lock_state().detail = Some(sentence);
}
