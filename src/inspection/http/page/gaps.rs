//! The periods in which this node has seen no commit. The metadata stands still in such a gap,
//! whatever happens to the brokers, so the page shows the cluster's state as unknown.

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::clock;
use kraftd_diagnosis::facts::series::{Period, SILENCE_MS_MIN};

use crate::inspection::http::reader::Reader;

pub(super) struct Gaps {
    /// The oldest first. The last one may last until now.
    periods: Vec<Period>,
    /// The time from which the log has been searched for gaps.
    history_start: Option<Timestamp>,
    /// How long after a gap a broker is fenced at the latest, if it has failed in that gap.
    fencing_delay_ms: i64,
}

impl Gaps {
    pub(super) fn read(reader: &Reader) -> Self {
        let series = reader.series();
        let (status, now) = reader.live.status_now();
        let mut periods = Vec::from(series.silent_periods.clone());

        // A followed directory may be an old copy, whose end would squeeze its history to a line.
        let has_read_all = series.end_offset >= reader.live.published().end;
        if has_read_all && status.followed_files.is_none() {
            // With broker access only, the leader may be unknown although the quorum works.
            let has_lost_leader = status.leader.is_none() && status.broker_access_state.is_none();
            periods.extend(series.silence_until(now, has_lost_leader));
        }

        // A new leader gives each broker a whole session. The rest is time for the fencing itself.
        let session_ms = i64::try_from(status.session_timeout_ms).unwrap_or(i64::MAX);
        Self {
            periods,
            history_start: series.period.map(|period| period.from),
            fencing_delay_ms: session_ms.saturating_add(SILENCE_MS_MIN),
        }
    }

    /// The gaps that lie in `period`, at least in part.
    pub(super) fn overlapping(&self, period: Period) -> impl Iterator<Item = Period> {
        let all = self.periods.iter().copied();
        all.filter(move |gap| gap.overlap(period).is_some())
    }

    pub(super) fn last(&self) -> Option<Period> {
        self.periods.last().copied()
    }

    /// The gap in which a broker may have failed, if it was fenced at `fenced_at`.
    pub(super) fn before_fencing(&self, fenced_at: Timestamp) -> Option<Period> {
        let gap = self.periods.iter().rfind(|gap| gap.until <= fenced_at)?;
        (fenced_at.0 - gap.until.0 <= self.fencing_delay_ms).then_some(*gap)
    }

    /// The gap in which an earlier state lies. `written` is the time of its last record. The state
    /// lasts until the next one, and links name each of its moments by the offset of that record.
    pub(super) fn of_state(&self, written: Timestamp, moment: Timestamp) -> Option<Period> {
        if self.history_start.is_none_or(|start| written < start) {
            // The log was not searched for gaps this far back, so any long time without a record
            // counts as one.
            let pause = Period {
                from: written,
                until: moment,
            };
            return (pause.duration_ms() > SILENCE_MS_MIN).then_some(pause);
        }

        let ended_count = self.periods.partition_point(|gap| gap.until <= written);
        let gap = self.periods.get(ended_count)?;
        (gap.from <= written).then_some(*gap)
    }
}

/// The words for a gap, such as "no commits from 14:50:00 UTC to 14:51:00 UTC".
pub(super) fn describe_gap(gap: Period, now: Timestamp) -> String {
    let from = clock(gap.from, now);
    let until = clock(gap.until, now);
    format!("no commits from {from} to {until}")
}
