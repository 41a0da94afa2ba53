//! Replays each change of a running node once, for all that HTTP shows of its history: the recent
//! changes, the timeline of the diagnosis, and the series of the graphs.

use std::sync::Arc;

use kraftd_core::image::Image;
use kraftd_core::image::replayer::{Admission, Visitor};
use kraftd_core::node::PublishedState;
use kraftd_core::records::Record;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::facts::series::{Series, SeriesRecorder};
use kraftd_diagnosis::{Counts, CountsRecorder, Timeline};
use kraftd_storage::listing;
use kraftd_storage::reader::Source;

use super::activity::BURST_RECORDS;
use super::follower::{LogFollower, Read, snapshot_for};
use super::live::Live;
use super::past::{self, At, Start, Target};
use super::recent::Recent;
use super::timeline;
use crate::inspection::history::causes::Causes;
use crate::inspection::history::feed::{Feed, is_routine};
use crate::inspection::history::filter::Filter;
use crate::inspection::tree::Provenance;

/// The maximum number of reads, each of about 1 MiB, in one step.
const READS_PER_STEP_MAX: usize = 8;

pub struct HistoryFollower {
    /// The reader of the log; `None` until the node has records.
    log: Option<LogFollower>,
    /// The events and the series begin here. The timeline needs no image, so it also has the older
    /// segments.
    start: Start,
    feed: Feed,
    causes: Causes,
    timeline: Arc<Timeline>,
    series: SeriesRecorder,
    /// The counts of the last request. The next one updates them by a comparison of two images.
    /// They follow a large step at once, because their image would soon share no memory with the
    /// node's.
    pub counts: Arc<Counts>,
}

/// Shows each record to the timeline, the series and the counts.
struct Recorders<'a> {
    counts: Option<&'a mut CountsRecorder>,
    timeline: &'a mut Timeline,
    series: &'a mut SeriesRecorder,
    time: Timestamp,
}

impl Visitor for Recorders<'_> {
    fn before(&mut self, image: &Image, record: &Record, offset: Offset) -> Admission {
        self.timeline.add(record, offset, self.time);
        if let Some(counts) = &mut self.counts {
            counts.before(image, record, offset);
        }
        self.series.before(image, record, offset)
    }

    fn after(&mut self, image: &Image, record: &Record, offset: Offset) {
        if let Some(counts) = &mut self.counts {
            counts.after(image, record, offset);
        }
        self.series.after(image, record, offset);
    }
}

impl HistoryFollower {
    /// Begins with `image`, which has the records before `start`.
    pub fn new(image: Image, start: Start, min_isr: Option<usize>) -> Self {
        Self {
            log: None,
            start,
            series: SeriesRecorder::new(&image, start.offset, start.time, min_isr),
            feed: Feed::new(image, start.offset, start.offset, false),
            causes: Causes::new(&Filter::ALL),
            timeline: Arc::default(),
            counts: Arc::default(),
        }
    }

    /// Begins with a state from the files of the node, which loads a snapshot.
    ///
    /// # Errors
    /// The files do not have that state.
    pub fn from_files(live: &Live, start: Start, min_isr: Option<usize>) -> anyhow::Result<Self> {
        let image = match start.offset {
            Offset::ZERO => Image::empty(),
            end => load_image(live, end)?.0,
        };
        Ok(Self::new(image, start, min_isr))
    }

    pub const fn start(&self) -> Start {
        self.start
    }

    /// The offset from which the log is still to be read.
    pub fn position(&self) -> Offset {
        self.log.as_ref().map_or(Offset::ZERO, LogFollower::next)
    }

    pub const fn series(&self) -> &Series {
        &self.series.series
    }

    /// The end of the records whose events are known, exclusive. They are on the disk.
    pub const fn replayed_end(&self) -> Offset {
        self.feed.end()
    }

    /// The timeline of an image that ends at `end`. If the timeline ends elsewhere, its times of
    /// states would be wrong, so the result has only the possible losses, which stay true.
    pub fn timeline(&self, end: Offset) -> Arc<Timeline> {
        if self.timeline.end() == end {
            Arc::clone(&self.timeline)
        } else {
            Arc::new(self.timeline.only_losses())
        }
    }

    /// Whether a request still reads the timeline, so that a step would have to copy it.
    pub fn is_timeline_in_use(&self) -> bool {
        Arc::strong_count(&self.timeline) > 1
    }

    /// Reads a limited part of the log up to `published`, and adds its changes to `recent`.
    ///
    /// # Errors
    /// The next records cannot be read. A later step tries again.
    pub fn step(
        &mut self,
        live: &Live,
        published: &PublishedState,
        recent: &Recent,
        min_isr: Option<usize>,
    ) -> anyhow::Result<()> {
        if published.end == Offset::ZERO {
            return Ok(());
        }
        self.series.assume_min_isr(min_isr);

        let mut batches = self.read(live, published, recent, min_isr)?;
        let older_count = batches.partition_point(|batch| batch.end_offset() <= self.feed.end());
        for batch in batches.drain(..older_count) {
            timeline::add(Arc::make_mut(&mut self.timeline), &batch, published.end);
        }

        let is_large = batches
            .last()
            .is_some_and(|last| last.end_offset() >= self.feed.end().plus(BURST_RECORDS));
        let mut counts = is_large.then(|| {
            let counts = std::mem::take(&mut self.counts);
            CountsRecorder::new(Arc::unwrap_or_clone(counts), self.feed.image())
        });
        if !batches.is_empty() {
            self.replay(&batches, published, recent, counts.as_mut());
        }

        if let Some(history_start) = self.timeline.wanted_baseline_offset() {
            let source = Source::open_partition(live.dir()).ok();
            let baseline = timeline::baseline(source.as_ref(), history_start);
            Arc::make_mut(&mut self.timeline).set_baseline(baseline);
        }

        // With the node's own image, the metadata is in memory only once.
        if self.feed.end() == published.end && !published.has_open_transaction {
            self.feed.adopt(published.image.clone(), published.end);
        }
        if let Some(counts) = counts {
            self.counts = Arc::new(counts.finish(self.feed.image()));
        }
        Ok(())
    }

    /// The next batches. Where records are missing, the follower goes on after them.
    fn read(
        &mut self,
        live: &Live,
        published: &PublishedState,
        recent: &Recent,
        min_isr: Option<usize>,
    ) -> anyhow::Result<Vec<Batch>> {
        let mut batches = Vec::new();
        for _ in 0..READS_PER_STEP_MAX {
            let replayed_end = self.feed.end();
            let log = self.log.get_or_insert_with(|| {
                let files = listing::list(live.dir()).ok();
                let oldest = files.and_then(|files| files.segment_bases.into_iter().min());
                let first = oldest.map_or(replayed_end, |base| base.min(replayed_end));
                LogFollower::new(live.dir(), first, published)
            });

            match (log.read(published), log.passed_by(published)) {
                (Ok(Read::Batches(more)), _) => batches.extend(more),
                _ if !batches.is_empty() => break,
                (Ok(Read::Missing { until }), _) | (Err(_), Some(until)) => {
                    if until > replayed_end {
                        self.jump(live, until, recent, min_isr)?;
                    } else {
                        log.skip_to(until);
                    }
                }
                // Damage in the older segments only shortens the timeline.
                (Ok(Read::Nothing) | Err(_), _) if log.next() < replayed_end => {
                    log.skip_to(replayed_end);
                }
                (Ok(Read::Nothing), _) => break,
                (Err(fault), None) => return Err(fault.into()),
            }
        }
        Ok(batches)
    }

    fn replay(
        &mut self,
        batches: &[Batch],
        published: &PublishedState,
        recent: &Recent,
        mut counts: Option<&mut CountsRecorder>,
    ) {
        let last_other = batches.iter().rposition(|batch| !is_routine(batch));
        let (earlier, routine) = batches.split_at(last_other.map_or(0, |at| at + 1));
        for batch in earlier {
            self.add(batch, None, recent, counts.as_deref_mut());
        }

        // With the node's image as its goal, the feed leaves partitions of its own image outdated.
        // So the step must end by adopting that image, and nothing may count them until then.
        let is_goal = routine.last().map(Batch::end_offset) == Some(published.end)
            && !published.has_open_transaction
            && !self.series.needs_recount_for(&published.image);
        for batch in routine {
            let goal = is_goal.then_some(&published.image);
            self.add(batch, goal, recent, counts.as_deref_mut());
        }
        recent.set_open_line(self.causes.open_line());
    }

    fn add(
        &mut self,
        batch: &Batch,
        goal: Option<&Image>,
        recent: &Recent,
        counts: Option<&mut CountsRecorder>,
    ) {
        let timeline = Arc::make_mut(&mut self.timeline);
        if batch.is_control() {
            timeline.add_batch(batch, batch.end_offset());
        }

        let mut recorders = Recorders {
            counts,
            timeline,
            series: &mut self.series,
            time: batch.max_timestamp(),
        };
        let events = self.feed.apply_beside(batch, goal, &mut recorders);
        self.series.end_batch(self.feed.image(), batch);

        let lines = self.causes.push(&events);
        recent.push(events, lines);
    }

    /// Continues with the oldest snapshot from `log_start` on, because the log before is missing.
    fn jump(
        &mut self,
        live: &Live,
        log_start: Offset,
        recent: &Recent,
        min_isr: Option<usize>,
    ) -> anyhow::Result<()> {
        let end = snapshot_for(live.dir(), log_start)?.offset;
        let (image, at) = load_image(live, end)?;

        if self.feed.end() == Offset::ZERO {
            let start = Start {
                offset: end,
                time: at.time,
            };
            recent.begin_at(end);
            recent.confirm_start(start);
            *self = Self::new(image, start, min_isr);
            return Ok(());
        }

        // Report only the gap, not the differences across it: the recent changes might have room
        // for only a part of those.
        let mut gap = Vec::new();
        self.counts = Arc::default();
        self.series = SeriesRecorder::new(&image, end, at.time, min_isr);
        self.feed.jump(image, at, false, &mut gap);

        let lines = self.causes.push(&gap);
        recent.push(gap, lines);
        recent.set_open_line(self.causes.open_line());
        Ok(())
    }
}

/// The image with the records below `end`, from the files of the node.
fn load_image(live: &Live, end: Offset) -> anyhow::Result<(Image, Provenance)> {
    let at = At(Target::Offset(end.prev()));
    let past = past::load_past_levels(live.dir().into(), at, &mut |_, _| ())?;
    Ok((past.image, past.provenance))
}
