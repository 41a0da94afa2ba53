//! What the election of a replica without a proof costs. `kraftd elect` reports this.

use std::ops::Range;

use super::holes::{Veto, find_veto};
use super::log_end::LogEnd;
use super::proof::{Open, Pair, is_more_complete, seems_outdated};

/// What the election of one replica does to the log of another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The offsets that the other replica truncates.
    pub dropped: Range<i64>,
    /// The offsets that the other replica deletes, because the leader's log starts later.
    pub trimmed: Range<i64>,
    /// The offsets that the other replica has deleted, and that consumers can read again.
    pub revived: Range<i64>,
    /// Whether the answers show where the logs diverge. If not, `dropped` is empty if the epochs
    /// show no difference, and else the whole log.
    pub is_compared: bool,
    /// Whether the other replica [seems outdated](seems_outdated), so that the `dropped` messages
    /// were probably never committed.
    pub seems_outdated: bool,
    /// Why the elected replica may lack messages at unknown offsets. `dropped` is then the whole
    /// log.
    pub veto: Option<Veto>,
}

impl Damage {
    /// The damage if `log` cannot be compared with the leader's: any of its messages may be lost.
    #[must_use]
    pub const fn of_whole_log(log: &LogEnd) -> Self {
        Self {
            dropped: log.start..log.end,
            trimmed: 0..0,
            revived: 0..0,
            is_compared: false,
            seems_outdated: false,
            veto: None,
        }
    }
}

/// What the election of `rival` does to the log of `choice`. `None` if `rival` equals `choice`, or
/// has all its messages and more.
///
/// # Errors
/// A fact is missing.
pub fn damage(rival: &LogEnd, choice: &LogEnd) -> Result<Option<Damage>, Open> {
    let damage = damage_by_offsets(rival, choice)?;
    if damage.as_ref().is_some_and(|damage| !damage.seems_outdated) {
        return Ok(damage);
    }

    // Offsets and epochs speak for the rival, but they would not show a hole.
    let Some(veto) = find_veto(rival, choice)? else {
        return Ok(damage);
    };
    Ok(Some(Damage {
        veto: Some(veto),
        ..Damage::of_whole_log(choice)
    }))
}

fn damage_by_offsets(rival: &LogEnd, choice: &LogEnd) -> Result<Option<Damage>, Open> {
    if is_more_complete(rival, choice)? {
        return Ok(None);
    }

    let pair = Pair::new(rival, choice)?;
    let is_prefix = pair.continues_choice()?;
    let shared_end = if is_prefix {
        Some(choice.end)
    } else {
        pair.parting()?
    };
    let damage = Damage {
        dropped: shared_end.unwrap_or(choice.start).max(choice.start)..choice.end,
        trimmed: pair.trimmed()?,
        revived: pair.revived()?,
        is_compared: is_prefix
            || !(rival.has_records() && choice.has_records())
            || shared_end.is_some_and(|end| end < choice.end),
        seems_outdated: !is_prefix && seems_outdated(rival, choice)?,
        veto: None,
    };

    let ranges = [&damage.dropped, &damage.trimmed, &damage.revived];
    let is_equal = rival.end == choice.end && ranges.into_iter().all(Range::is_empty);
    Ok((!is_equal).then_some(damage))
}
