//! The exception of "not late" (`logs_compared.rs`) for a backlog of the controller.
//!
//! The wait for a running broker that may owe an answer pauses while the controller is busy,
//! except in the first second of each such time. Only the pauses since the broker's unfencing
//! count. The wait for a broker that is down, the longest wait and a request's timeout never pause.

pub(crate) const EXCUSED: &str = "excused a wait that a backlog has paused";

/// A shorter backlog pauses no wait.
const BACKLOG_MS_MIN: u64 = 1_000;

#[derive(Default)]
pub(super) struct Backlogs {
    /// Since when the controller has had due work or uncommitted records, without a break.
    busy_since: Option<u64>,
    /// The start and the end of each pause.
    pauses: Vec<(u64, u64)>,
}

impl Backlogs {
    pub(super) fn note_busy(&mut self, now: u64) {
        self.busy_since.get_or_insert(now);
    }

    pub(super) fn note_idle(&mut self, now: u64) {
        let start = self.busy_since.take().map(|since| since + BACKLOG_MS_MIN);
        if let Some(start) = start.filter(|start| *start < now) {
            self.pauses.push((start, now));
        }
    }

    /// How much later a wait may end that has begun by `since`, for a broker that has run since
    /// `unfenced_at`. The controller keeps only the sum of a broker's pauses and the end of the
    /// last one, so it cannot tell which part of the sum precedes the wait.
    pub(super) fn paused_ms(&self, unfenced_at: u64, since: u64) -> u64 {
        let lengths = (self.pauses.iter()).map(|(start, end)| {
            let counted_from = unfenced_at.max(*start);
            end.saturating_sub(counted_from)
        });
        let last_end = self.pauses.last().map_or(0, |(_, end)| *end);
        lengths.sum::<u64>().min(last_end.saturating_sub(since))
    }
}
