//! The parts of a segment whose CRCs were checked a moment ago.
//!
//! Brokers get committed batches straight from the file. A broker can stop at a corrupt batch, so
//! the leader checks each batch first, but only once for all brokers that catch up together.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

/// How long a check counts. Later the bytes may have left the page cache, and the disk can return
/// others.
const VALID_FOR: Duration = Duration::from_secs(60);
/// With this many separate ranges, all are forgotten.
const RANGES_MAX: usize = 1_000;

/// Ranges of a file, of which no two touch.
#[derive(Debug, Default)]
pub(super) struct CheckedRanges {
    ranges: Vec<Range<u64>>,
    /// When the oldest check stops counting.
    expires_at: Option<Instant>,
}

impl CheckedRanges {
    pub(super) fn contains(&self, range: &Range<u64>, now: Instant) -> bool {
        let covers =
            |checked: &Range<u64>| checked.start <= range.start && range.end <= checked.end;
        self.is_valid(now) && self.ranges.iter().any(covers)
    }

    pub(super) fn add(&mut self, mut range: Range<u64>, now: Instant) {
        if !self.is_valid(now) || self.ranges.len() >= RANGES_MAX {
            self.ranges.clear();
            self.expires_at = Some(now + VALID_FOR);
        }

        self.ranges.retain(|other| {
            let touches = other.start <= range.end && range.start <= other.end;
            if touches {
                range = range.start.min(other.start)..range.end.max(other.end);
            }
            !touches
        });
        self.ranges.push(range);
    }

    fn is_valid(&self, now: Instant) -> bool {
        self.expires_at.is_some_and(|at| now < at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_join_and_all_checks_expire() {
        let now = Instant::now();
        let mut checked = CheckedRanges::default();
        checked.add(0..10, now);
        checked.add(20..30, now);
        assert!(checked.contains(&(2..10), now));
        assert!(!checked.contains(&(5..25), now));

        checked.add(10..20, now);
        assert!(checked.contains(&(5..25), now));
        assert!(!checked.contains(&(5..31), now));

        let later = now + VALID_FOR;
        assert!(!checked.contains(&(5..25), later));
        checked.add(30..40, later);
        assert!(checked.contains(&(30..40), later));
        assert!(!checked.contains(&(5..25), later));
    }
}
