//! The options of a recovery as environment variables, for platforms with a fixed command line.
//!
//! All pods share a template, and a variable may stay there for years. So each value describes one
//! loss, and has no effect on another.

use std::path::Path;

use anyhow::bail;
use kraftd_core::raft::RecoveryOptions;
use kraftd_core::types::time::iso_time;
use kraftd_core::types::{Epoch, Now, Offset, Timestamp, quote};
use kraftd_storage::StorageFault;

const ACCEPT_LOST_LOG: &str = "KRAFTD_ACCEPT_LOST_LOG";
const RESTORED: &str = "KRAFTD_RESTORED";
/// The beginning of a value that names damage on the only voter.
const DAMAGE_PREFIX: &str = "damage-";
/// How far the time in `KRAFTD_RESTORED` may be in the future, as the operator's clock may be
/// ahead. The limit is low because the variable applies to every start until that time.
const CLOCK_SKEW_MS_MAX: i64 = 300_000;

fn non_empty_variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

/// Adds the variables to the options, for a directory whose newest record has the time `written`.
///
/// # Errors
/// The time of a restore is invalid. A start would risk the vote of an outdated voter.
pub(super) fn apply(
    options: &mut RecoveryOptions,
    written: Timestamp,
    now: Now,
) -> anyhow::Result<()> {
    if let Some(text) =
        non_empty_variable(ACCEPT_LOST_LOG).filter(|text| !text.starts_with(DAMAGE_PREFIX))
    {
        options.accepted_log = parse_position(&text);
        // An invalid value does not stop the start: only a running node can report the valid one.
        if options.accepted_log.is_none() {
            tracing::warn!(
                "{ACCEPT_LOST_LOG}={} has no effect: use the value from the warning \"Recovery \
                 waits\"",
                quote(&text)
            );
        }
    }

    if let Some(text) = non_empty_variable(RESTORED) {
        let applies = restore_applies(&text, written, now.wall)?;
        options.is_restored |= applies;
        let effect = if applies { "applies" } else { "has no effect" };
        let written = iso_time(written);
        tracing::info!("{RESTORED}={text} {effect}: the newest record is from {written}");
    }
    Ok(())
}

fn parse_position(text: &str) -> Option<(Epoch, Offset)> {
    let (epoch, end) = text.split_once('-')?;
    Some((Epoch(epoch.parse().ok()?), Offset(end.parse().ok()?)))
}

/// Whether the restore at the time in `text` still applies. A directory with a record from after
/// the restore has recovered, or has recorded its loss.
fn restore_applies(text: &str, written: Timestamp, now: Timestamp) -> anyhow::Result<bool> {
    let problem = match text.parse().map(jiff::Timestamp::as_millisecond) {
        Ok(ms) if ms < written.0 => return Ok(false),
        Ok(ms) if ms <= now.0.saturating_add(CLOCK_SKEW_MS_MAX) => return Ok(true),
        Ok(_) => "is in the future",
        Err(_) => "is not a timestamp with a time zone",
    };

    let text = quote(text);
    let now = iso_time(now);
    bail!("{RESTORED}={text} {problem}: set the variable to the time of the restore, such as {now}")
}

/// Checks that the operator accepts the damage for which the partition's directory was refused.
///
/// # Errors
/// The refusal, with the value that accepts the damage if `--accept-lost-log` would.
pub(super) fn check_damage_accepted(fault: StorageFault, dir: &Path) -> anyhow::Result<()> {
    if !fault.offers_accept_lost_log {
        return Err(fault.into());
    }

    let sentence = fault.to_string();
    // The value depends on the segments' modification time, so that it accepts only this damage. A
    // refused start changes no segment, but a repair or a new record does.
    let files = dir.read_dir().into_iter().flatten().flatten();
    let segments = files.filter(|file| file.path().extension().is_some_and(|end| end == "log"));
    let times = segments.filter_map(|file| file.metadata().ok()?.modified().ok());
    let modified = times.max();
    let checksum = crc32c::crc32c(format!("{sentence} {modified:?}").as_bytes());
    let value = format!("{DAMAGE_PREFIX}{checksum:08x}");

    match non_empty_variable(ACCEPT_LOST_LOG) {
        Some(given) if given == value => Ok(()),
        _ => bail!(
            "{sentence} You can also set the environment variable {ACCEPT_LOST_LOG}={value} \
             instead of the option."
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_of_a_restore_applies_only_to_older_directories() {
        const HOUR: i64 = 3_600_000;
        for (text, written, now, expected) in [
            ("1970-01-01T02:00:00Z", 1, 3, "Ok(true)"),
            ("1970-01-01T02:01:00Z", 1, 2, "Ok(true)"),
            ("1970-01-01T04:00:00+02:00", 3, 5, "Ok(false)"),
            // A wrong clock does not turn an old value into an obstacle.
            ("1970-01-01T02:00:00Z", 3, 0, "Ok(false)"),
            ("1970-01-01T04:00:00Z", 1, 3, "in the future"),
            ("1970-01-01T02:00:00", 1, 3, "not a timestamp"),
            ("true", 1, 3, "not a timestamp"),
        ] {
            let found = restore_applies(text, Timestamp(written * HOUR), Timestamp(now * HOUR));
            assert!(format!("{found:?}").contains(expected), "{text}: {found:?}");
        }
    }
}
