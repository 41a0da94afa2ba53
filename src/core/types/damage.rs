//! What the election of a replica without a proof costs. `kraftd elect` reports this.

use std::ops::Range;

use super::holes::has_hole;
use super::log_end::LogEnd;
use super::proof::{Open, Pair, prove};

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
    /// The elected replica has a hole, at unknown offsets. `dropped` is then the whole log.
    pub has_hole: bool,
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
            has_hole: false,
        }
    }
}

/// What the election of `rival` does to the log of `choice`. `None` if `rival` equals `choice`, or
/// replaces it in an unclean election.
///
/// # Errors
/// A fact is missing.
pub fn damage(rival: &LogEnd, choice: &LogEnd) -> Result<Option<Damage>, Open> {
    if has_hole(rival, choice) == Ok(true) {
        return Ok(Some(Damage {
            has_hole: true,
            ..Damage::of_whole_log(choice)
        }));
    }
    if prove(rival, choice, true)?.is_some() {
        return Ok(None);
    }

    let pair = Pair::new(rival, choice)?;
    let is_prefix = choice.end <= rival.end && pair.is_prefix()?;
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
        has_hole: false,
    };

    let ranges = [&damage.dropped, &damage.trimmed, &damage.revived];
    let is_equal = rival.end == choice.end && ranges.into_iter().all(Range::is_empty);
    Ok((!is_equal).then_some(damage))
}
