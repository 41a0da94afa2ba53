//! Feeds a [`Series`] from the log of a running node. During a burst of records it takes the levels
//! from the [`Counts`] instead, which the node needs anyway.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kraftd_core::image::Image;
use kraftd_core::node::PublishedState;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::Counts;
use kraftd_diagnosis::facts::series::{Series, SeriesRecorder};
use kraftd_shell::storage::listing;
use tokio::time::Instant;

use super::follower::{LogFollower, Read};
use super::past::{self, At, Target};
use crate::observer::history::burst::is_bulk;

/// A burst includes the records of this time before it is noticed.
const BURST_MS: u64 = 1_000;

/// How far back the series reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The series begins at the snapshot with which the node has started, which needs no further
    /// image.
    NodeStart,
    /// The series begins at the oldest state that the files have.
    Oldest,
}

/// Builds the series of a running node. It reads the log on demand, so commits cost nothing.
pub struct SeriesFollower {
    /// The state at the node's start, which can save the load of a snapshot.
    initial: Option<Arc<PublishedState>>,
    min_isr: Option<usize>,
    /// The offset at which reading began.
    first: Offset,
    reading: Option<Reading>,
}

struct Reading {
    recorder: SeriesRecorder,
    log: LogFollower,
    unread: VecDeque<Batch>,
    /// Whether the recorder has released its image for a burst.
    is_paused: bool,
}

impl SeriesFollower {
    /// Creates a follower. `min_isr` is the value in the brokers' `server.properties`, if known.
    pub const fn new(initial: Arc<PublishedState>, min_isr: Option<usize>) -> Self {
        Self {
            initial: Some(initial),
            min_isr,
            first: Offset::ZERO,
            reading: None,
        }
    }

    /// Loads the first state that the log follows, unless reading began there or earlier. An
    /// observer that copies the log again can get older segments.
    pub fn begin(&mut self, dir: &Path, published: &PublishedState, reach: Reach) {
        if reach == Reach::NodeStart && self.reading.is_some() {
            return;
        }

        let (initial, Ok(files)) = (self.initial.take(), listing::list(dir)) else {
            return;
        };
        let oldest = files
            .segment_bases
            .into_iter()
            .min()
            .unwrap_or(published.log_start);
        let usable = oldest..=published.end;
        let ends = files.checkpoints.into_iter().map(|it| it.offset);
        let mut ends = Vec::from_iter(ends.chain([Offset::ZERO]).filter(|it| usable.contains(it)));
        ends.retain(|it| self.reading.is_none() || *it < self.first);
        let next = |end| LogFollower::new(dir, end, published).read(published);
        ends.retain(|it| !matches!(next(*it), Ok(Read::Missing { .. })));
        ends.sort_unstable();
        if reach == Reach::NodeStart {
            ends.reverse();
        }
        let load = |end: Offset| match &initial {
            _ if end == Offset::ZERO => Some((Image::empty(), end, Timestamp(0))),
            Some(it) if it.end == end => Some((it.image.clone(), end, it.last_timestamp)),
            _ => {
                let past = past::load(dir, At(Target::Offset(end.prev())), &mut |_, _| ()).ok()?;
                Some((past.image, end, past.provenance.time))
            }
        };
        if let Some((image, end, time)) = ends.iter().copied().find_map(load) {
            self.reading = Some(Reading {
                recorder: SeriesRecorder::new(image, end, time, self.min_isr),
                log: LogFollower::new(dir, end, published),
                unread: VecDeque::new(),
                is_paused: false,
            });
            // A damaged snapshot gets no second attempt.
            self.first = ends[0];
        }
    }

    /// Reads for about `budget`. Returns whether more can be read. After a gap in the log, the
    /// series is empty until the next [`Self::begin`].
    pub fn catch_up(&mut self, published: &PublishedState, budget: Duration) -> bool {
        self.read(published, budget, |_| false)
    }

    /// A burst is under way at the time `now`. Reads up to its records, and then releases the image
    /// until [`Self::resume`]. Older records are never skipped, as when a node catches up.
    pub fn pause_for_burst(
        &mut self,
        published: &PublishedState,
        now: Timestamp,
        budget: Duration,
    ) {
        let is_of_burst =
            |batch: &Batch| is_bulk(batch) && batch.max_timestamp().0.abs_diff(now.0) <= BURST_MS;
        self.read(published, budget, is_of_burst);
    }

    /// Ends a pause with the `counts` of `published`.
    pub fn resume(&mut self, published: &PublishedState, counts: &Counts) {
        // The image lacks the records of an open transaction.
        if let Some(reading) = &mut self.reading
            && reading.is_paused
            && !published.has_open_transaction
        {
            let epoch = published.last_epoch;
            let time = published.last_timestamp;
            reading.recorder.skip_to(counts, published.end, epoch, time);
            reading.log.skip_to(published.end);
            reading
                .unread
                .retain(|batch| batch.end_offset() > published.end);
            reading.is_paused = false;
        }
    }

    fn read(
        &mut self,
        published: &PublishedState,
        budget: Duration,
        pauses_at: impl Fn(&Batch) -> bool,
    ) -> bool {
        let start = Instant::now();
        let Some(reading) = self.reading.as_mut().filter(|reading| !reading.is_paused) else {
            return false;
        };

        while start.elapsed() < budget {
            if reading.unread.front().is_some_and(&pauses_at) {
                reading.recorder.release_image();
                reading.is_paused = true;
                return false;
            }
            if let Some(batch) = reading.unread.pop_front() {
                reading.recorder.add_batch(&batch);
                continue;
            }
            match (
                reading.log.read(published),
                reading.log.passed_by(published),
            ) {
                (Ok(Read::Batches(batches)), _) => reading.unread.extend(batches),
                (Ok(Read::Missing { .. }), _) | (Err(_), Some(_)) => {
                    self.reading = None;
                    return false;
                }
                // The feed of the changes reports a log that cannot be read.
                (Ok(Read::Nothing) | Err(_), _) => {
                    reading
                        .recorder
                        .share_image(&published.image, published.end);
                    return false;
                }
            }
        }
        true
    }

    pub fn series(&self) -> Series {
        let reading = self.reading.as_ref();
        reading.map_or_else(Series::default, |reading| reading.recorder.series.clone())
    }
}
