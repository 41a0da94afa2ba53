//! The events of all the log that a source has, across its snapshots.

use std::ops::ControlFlow;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::Image;
use kraftd_core::image::replayer::{Admission, BadRecord, OnFault, Replayer, Visitor};
use kraftd_core::records::batch::Batch;
use kraftd_core::records::{DecodeError, Record, VersionedRecord};
use kraftd_core::types::Offset;
use kraftd_storage::named::NamedPath;
use kraftd_storage::reader::{Replay, Target, read_ahead};

use super::past::{self, At, ReplayedImage, Start};
use crate::inspection::history::feed::{Event, Feed, is_needed};

/// The part of a log to read. The default is everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct Span<'a> {
    /// The first and the last event, inclusive.
    pub since: Option<At>,
    pub until: Option<At>,
    /// Where the source ends, if not with its files.
    pub end: Option<Offset>,
    /// Skips the records of other topics, which is much faster.
    pub topic: Option<&'a str>,
}

impl Span<'_> {
    /// The first offset of `batch` with wanted events, if it may have any.
    fn first_in(&self, batch: &Batch) -> Option<Offset> {
        let time = batch.max_timestamp();
        let target = |At(target)| target;
        match (self.since.map(target), self.until.map(target)) {
            (_, Some(Target::Time(until))) if time > until => None,
            (_, Some(Target::Offset(until))) if batch.base_offset() > until => None,
            (Some(Target::Time(since)), _) if time < since => None,
            (Some(Target::Offset(since)), _) => Some(since),
            _ => Some(Offset::ZERO),
        }
    }
}

/// Where the history begins, and the state after its last event.
#[derive(Debug)]
pub struct History {
    /// Where the history begins. `None` for a source without records.
    pub start: Option<Start>,
    /// The state at the end of the source; with [`Span::topic`], only what is about that topic.
    pub end: ReplayedImage,
}

/// Gets the events of each batch of the log, even if there are none, and can end the reading.
pub type Sink<'s> = &'s mut dyn FnMut(Vec<Event>) -> ControlFlow<()>;

/// Reads the files at `path` with one image in memory. Secrets are masked. `progress` gets the
/// bytes to read and those read.
///
/// # Errors
/// As [`past::load`].
pub fn read<'a>(
    path: impl Into<NamedPath<'a>>,
    span: Span<'_>,
    sink: Sink<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<History, Failure> {
    let At(since) = span.since.unwrap_or(At(Target::Offset(Offset::ZERO)));
    let target = span.end.map_or(Target::Newest, Target::Offset);

    let mut start = None;
    let end = past::load_with(path.into(), since, target, |replay| {
        start = Start::of(replay);
        Ok((stream_events(replay, span, sink, progress)?, None))
    })?;
    Ok(History { start, end })
}

/// Passes the events after the checkpoint to `sink`, and returns the last image.
fn stream_events(
    replay: &mut Replay<'_>,
    span: Span<'_>,
    sink: Sink<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Image, Failure> {
    let first = replay.checkpoint().map_or(Offset::ZERO, |id| id.offset);
    let describe = |bad: BadRecord| {
        let why = bad.message_without_offset();
        format!("the checkpoint that ends at offset {first}: {why}.")
    };
    let image = load_checkpoint(replay, span.topic, describe, progress)?;

    let mut feed = Feed::new(image, first, first, false);
    while let Some(batch) = replay.batch()? {
        let (total, done) = replay.progress();
        progress(total, done);

        let mut events = Vec::new();
        feed.from = span.first_in(&batch).unwrap_or(Offset(i64::MAX));
        feed.apply_of(span.topic, &batch, &mut events);
        if let Some(At(Target::Offset(until))) = span.until {
            events.retain(|event| event.offset <= until);
        }
        if sink(events).is_break() {
            break;
        }
    }
    Ok(feed.image().clone())
}

/// The image before the log of `replay`; with `topic`, only what [`is_needed`] for that.
pub(super) fn load_checkpoint(
    replay: &mut Replay<'_>,
    topic: Option<&str>,
    describe: impl Fn(BadRecord) -> String,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Image, Failure> {
    let end = replay.checkpoint().map_or(Offset::ZERO, |id| id.offset);
    let mut replayer = Replayer::new(Image::empty(), end, OnFault::SkipUnknownFeatureLevels);
    let (total_bytes, _) = replay.progress();

    let decode = |decoded: &mut DecodedBatch| {
        decoded.records.clear();
        let batch = replay.checkpoint_batch()?;
        if let Some(batch) = batch.as_ref().filter(|batch| !batch.is_control()) {
            let records = batch.numbered_records().map(|(_, raw)| raw?.decode());
            decoded.records.extend(records);
        }
        (_, decoded.done_bytes) = replay.progress();
        Ok(batch.is_some())
    };

    read_ahead(decode, |decoded| {
        progress(total_bytes, decoded.done_bytes);
        let replayed = replayer.replay_in_bulk(
            &decoded.records,
            |read| Some((&read.as_ref().ok()?.record, end.prev())),
            |replayer, read| {
                let record = read.as_ref().map(|versioned| &versioned.record);
                replayer.visit(record, end.prev(), &mut TopicFilter(topic))
            },
        );
        replayed.map_err(|bad| FailureKind::Unreadable.with(describe(bad)))
    })?;
    Ok(replayer.into_image())
}

/// The records of a batch, with the bytes that were read up to them.
#[derive(Default)]
struct DecodedBatch {
    records: Vec<Result<VersionedRecord, DecodeError>>,
    done_bytes: u64,
}

/// Replays only the records that the history of the topic needs; all of them for `None`.
struct TopicFilter<'a>(Option<&'a str>);

impl Visitor for TopicFilter<'_> {
    fn before(&mut self, image: &Image, record: &Record, _: Offset) -> Admission {
        if is_needed(self.0, image, record) {
            Admission::Replay
        } else {
            Admission::Ignore
        }
    }
}
