//! Feeds a [`Series`] from the log of a running node, from the oldest state that its files have.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kraftd_core::image::Image;
use kraftd_core::node::Published;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::facts::series::{Recorder, Series};
use kraftd_shell::storage::listing;
use tokio::time::Instant;

use super::follower::{LogFollower, Read};
use super::past::{self, At, Target};

/// Reads the log on demand, so commits cost nothing.
pub struct SeriesFollower {
    /// The state at the node's start, which can save the load of a snapshot.
    initial: Option<Arc<Published>>,
    min_isr: Option<usize>,
    /// The offset at which reading began.
    first: Offset,
    reading: Option<(Recorder, LogFollower, VecDeque<Batch>)>,
}

impl SeriesFollower {
    /// `min_isr` is the value in the brokers' files, if known.
    pub const fn new(initial: Arc<Published>, min_isr: Option<usize>) -> Self {
        Self {
            initial: Some(initial),
            min_isr,
            first: Offset::ZERO,
            reading: None,
        }
    }

    /// Loads the oldest state that the log follows, unless reading began there or earlier. An
    /// observer that copies the log again can get older segments.
    pub fn begin(&mut self, dir: &Path, published: &Published) {
        let (initial, Ok(files)) = (self.initial.take(), listing::list(dir)) else {
            return;
        };
        let oldest = files.logs.into_iter().min().unwrap_or(published.log_start);
        let usable = oldest..=published.end;
        let ends = files.checkpoints.into_iter().map(|it| it.offset);
        let mut ends = Vec::from_iter(ends.chain([Offset::ZERO]).filter(|it| usable.contains(it)));
        ends.retain(|it| self.reading.is_none() || *it < self.first);
        let next = |end| LogFollower::new(dir, end, published).read(published);
        ends.retain(|it| !matches!(next(*it), Ok(Read::Missing { .. })));
        ends.sort_unstable();
        let load = |end: Offset| match &initial {
            _ if end == Offset::ZERO => Some((Image::empty(), end, Timestamp(0))),
            Some(it) if it.end == end => Some((it.image.clone(), end, it.last_timestamp)),
            _ => {
                let past = past::load(dir, At(Target::Offset(end.prev())), &mut |_, _| ()).ok()?;
                Some((past.image, end, past.provenance.time))
            }
        };
        if let Some((image, end, time)) = ends.iter().copied().find_map(load) {
            let recorder = Recorder::new(image, end, time, self.min_isr);
            self.reading = Some((
                recorder,
                LogFollower::new(dir, end, published),
                VecDeque::new(),
            ));
            // A damaged snapshot gets no second attempt.
            self.first = ends[0];
        }
    }

    /// Reads for about `budget`. Returns whether more can be read. After a gap in the log, the
    /// series is empty until the next [`Self::begin`].
    pub fn catch_up(&mut self, published: &Published, budget: Duration) -> bool {
        let (start, Some((recorder, log, unread))) = (Instant::now(), &mut self.reading) else {
            return false;
        };
        while start.elapsed() < budget {
            if let Some(batch) = unread.pop_front() {
                recorder.add_batch(&batch);
                continue;
            }
            match (log.read(published), log.passed_by(published)) {
                (Ok(Read::Batches(batches)), _) => unread.extend(batches),
                (Ok(Read::Missing { .. }), _) | (Err(_), Some(_)) => {
                    self.reading = None;
                    return false;
                }
                // The feed of the changes reports a log that cannot be read.
                (Ok(Read::Nothing) | Err(_), _) => {
                    recorder.share_image(&published.image, published.end);
                    return false;
                }
            }
        }
        true
    }

    pub fn series(&self) -> Series {
        (self.reading.as_ref()).map_or_else(Series::default, |it| it.0.series.clone())
    }
}
