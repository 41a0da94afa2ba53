//! What the election of a replica without a proof costs. `kraftd elect` reports this.

use std::ops::Range;

use super::holes::{Veto, find_veto};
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
            veto: None,
        }
    }
}

/// What the election of `rival` does to the log of `choice`. `None` if `rival` equals `choice`, or
/// replaces it in an unclean election.
///
/// # Errors
/// A fact is missing.
pub fn damage(rival: &LogEnd, choice: &LogEnd) -> Result<Option<Damage>, Open> {
    if let Some(damage) = damage_by_offsets(rival, choice)? {
        return Ok(Some(damage));
    }

    // Offsets and epochs show no damage, but they would not show a hole either.
    let veto = find_veto(rival, choice)?;
    Ok(veto.map(|veto| Damage {
        veto: Some(veto),
        ..Damage::of_whole_log(choice)
    }))
}

fn damage_by_offsets(rival: &LogEnd, choice: &LogEnd) -> Result<Option<Damage>, Open> {
    if prove(rival, choice, true)?.is_some() {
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
        veto: None,
    };

    let ranges = [&damage.dropped, &damage.trimmed, &damage.revived];
    let is_equal = rival.end == choice.end && ranges.into_iter().all(Range::is_empty);
    Ok((!is_equal).then_some(damage))
}
