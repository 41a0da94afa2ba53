//! Builds an image from records and batches. Every reader of the log or of a snapshot uses it.
//!
//! A reader selects what a bad record does ([`OnFault`]), and words the fault. It sees the records
//! through a [`Visitor`], which cannot change the image.

use std::fmt;

use super::{Image, ReplayFault};
use crate::records::batch::{Batch, RawRecord};
use crate::records::{DecodeError, Record};
use crate::types::features::{METADATA_VERSION, MetadataVersion};
use crate::types::{Offset, Timestamp};

/// Limit of the reasons that are kept and logged.
const REASONS_MAX: usize = 5;

/// What a [`BadRecord`] does. It never changes the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFault {
    /// The replay returns it as an error.
    Stop,
    /// The replay skips a feature level that this release does not know, and otherwise stops.
    SkipLevels,
    /// The replay counts it in [`Incomplete`] and continues, so it never returns an error.
    Skip,
}

/// A record that cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadRecord {
    pub offset: Offset,
    /// The name of its type, if it could be decoded.
    pub record: Option<&'static str>,
    pub cause: Cause,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// This release cannot decode the bytes.
    Unreadable(DecodeError),
    /// The record does not fit the image.
    Invalid(ReplayFault),
    /// See [`Admission::Reject`].
    Rejected(String),
}

impl BadRecord {
    /// Whether a later release has set this feature level. Such a record changes no broker and no
    /// partition, so a diagnosis can continue without it.
    pub fn is_unknown_level(&self) -> bool {
        match &self.cause {
            Cause::Invalid(ReplayFault::FeatureLevelUnknown { name, level }) => {
                name != METADATA_VERSION || *level > MetadataVersion::LATEST_TESTING.level()
            }
            _ => false,
        }
    }

    /// The text for a place that shows the offset by itself.
    pub fn without_offset(&self) -> String {
        match self.record {
            Some(name) => format!("{name}: {}", self.cause),
            None => self.cause.to_string(),
        }
    }
}

impl fmt::Display for BadRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.record.unwrap_or("record");
        write!(f, "{name} at offset {}: {}", self.offset, self.cause)
    }
}

impl std::error::Error for BadRecord {}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => error.fmt(f),
            Self::Invalid(fault) => fault.fmt(f),
            Self::Rejected(why) => f.write_str(why),
        }
    }
}

/// An image lacks records that this release cannot apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incomplete {
    pub first_offset: Offset,
    pub skipped: u64,
    /// Those of them that set an unknown feature level.
    pub levels: u64,
    /// Why the first records were skipped.
    pub reasons: Vec<String>,
}

impl Incomplete {
    /// Whether brokers, partitions or other content may be outdated.
    pub const fn lacks_content(&self) -> bool {
        self.skipped > self.levels
    }
}

/// What a [`Visitor`] decides for a record.
#[derive(Debug)]
pub enum Admission {
    Replay,
    /// The reader does not need the record.
    Ignore,
    /// The record is bad for this reader, for this reason.
    Reject(String),
}

/// The part of a replay that differs between readers. `()` replays everything.
pub trait Visitor {
    /// False ignores a record of a batch before it is decoded.
    fn wants(&self, _raw: &RawRecord) -> bool {
        true
    }

    /// Gets the image without the record.
    fn before(&mut self, _image: &Image, _record: &Record, _offset: Offset) -> Admission {
        Admission::Replay
    }

    /// Gets the image with the record, if that was replayed.
    fn after(&mut self, _image: &Image, _record: &Record, _offset: Offset) {}

    /// Gets a record that [`OnFault::Skip`] skips, and returns the reason for [`Incomplete`].
    fn skip(&mut self, bad: &BadRecord) -> String {
        bad.to_string()
    }
}

impl Visitor for () {}

/// An image with its position in the log.
#[derive(Clone, Debug)]
pub struct Replayer {
    image: Image,
    end: Offset,
    time: Timestamp,
    on_fault: OnFault,
    incomplete: Option<Incomplete>,
}

impl Replayer {
    /// Begins at the start of the log.
    pub fn empty(on_fault: OnFault) -> Self {
        Self::new(Image::empty(), Offset::ZERO, on_fault)
    }

    /// Continues after `image`, which has the records below `end`.
    pub const fn new(image: Image, end: Offset, on_fault: OnFault) -> Self {
        Self {
            image,
            end,
            time: Timestamp(0),
            on_fault,
            incomplete: None,
        }
    }

    /// Adds the time of the first image, and the records that it lacks.
    #[must_use]
    pub fn with_past(self, time: Timestamp, incomplete: Option<Incomplete>) -> Self {
        Self {
            time,
            incomplete,
            ..self
        }
    }

    /// With the changes of an open transaction.
    pub const fn image(&self) -> &Image {
        &self.image
    }

    pub fn into_image(self) -> Image {
        self.image
    }

    /// End of the replayed records, exclusive.
    pub const fn end(&self) -> Offset {
        self.end
    }

    /// Timestamp of the last batch; 0 without one.
    pub const fn time(&self) -> Timestamp {
        self.time
    }

    pub const fn incomplete(&self) -> Option<&Incomplete> {
        self.incomplete.as_ref()
    }

    /// Replays a batch of the log. A control batch only moves the position.
    pub fn batch(&mut self, batch: &Batch, visitor: &mut impl Visitor) -> Result<(), BadRecord> {
        self.records_of(batch, visitor)?;
        self.advance(batch.end_offset(), batch.max_timestamp());
        Ok(())
    }

    /// Replays one record. Those of a snapshot have the last offset that the snapshot contains.
    pub fn record(&mut self, record: &Record, offset: Offset) -> Result<(), BadRecord> {
        self.visit(Ok(record), offset, &mut ())
    }

    /// Replays the partitions that continue a known topic together, and passes each other item to
    /// `replay_one`. Most records of a snapshot take the first way, which is faster.
    pub fn in_runs<T, E>(
        &mut self,
        mut items: &[T],
        record_of: impl Fn(&T) -> Option<(&Record, Offset)>,
        mut replay_one: impl FnMut(&mut Self, &T) -> Result<(), E>,
    ) -> Result<(), E> {
        while let [first, later @ ..] = items {
            replay_one(self, first)?;
            items = &later[self.new_partitions(later.iter().map_while(&record_of))..];
        }
        Ok(())
    }

    /// Replays the first of `records`, as far as they are the next partitions of one topic, and
    /// returns their number.
    fn new_partitions<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a Record, Offset)> + Clone,
    ) -> usize {
        let count = self
            .image
            .append_partitions(records.clone().map(|(record, _)| record));
        if let Some((_, offset)) = records.take(count).last() {
            self.end = offset.next();
        }
        count
    }

    /// [`Self::record`] with a visitor, for a record or the reason why it could not be decoded.
    pub fn visit(
        &mut self,
        decoded: Result<&Record, &DecodeError>,
        offset: Offset,
        visitor: &mut impl Visitor,
    ) -> Result<(), BadRecord> {
        let applied = match decoded {
            Ok(record) => self.apply(record, offset, visitor),
            Err(why) => Err(Cause::Unreadable(why.clone())),
        };
        let Err(cause) = applied else { return Ok(()) };
        let bad = BadRecord {
            offset,
            record: decoded.ok().map(Record::name),
            cause,
        };
        if self.on_fault == OnFault::Stop
            || (self.on_fault == OnFault::SkipLevels && !bad.is_unknown_level())
        {
            return Err(bad);
        }
        self.count_skipped(offset, visitor.skip(&bad));
        if let Some(known) = &mut self.incomplete {
            known.levels += u64::from(bad.is_unknown_level());
        }
        Ok(())
    }

    /// Moves to the end of a batch that has no further metadata records.
    pub const fn advance(&mut self, end: Offset, time: Timestamp) {
        (self.end, self.time) = (end, time);
    }

    fn records_of(&mut self, batch: &Batch, visitor: &mut impl Visitor) -> Result<(), BadRecord> {
        if batch.is_control() {
            return Ok(());
        }
        for (offset, raw) in batch.numbered_records() {
            if raw.as_ref().is_ok_and(|it| !visitor.wants(it)) {
                continue;
            }
            let decoded = raw.and_then(|it| it.decode());
            let record = decoded.as_ref().map(|it| &it.record);
            self.visit(record, offset, visitor)?;
        }
        Ok(())
    }

    fn apply(
        &mut self,
        record: &Record,
        offset: Offset,
        visitor: &mut impl Visitor,
    ) -> Result<(), Cause> {
        match visitor.before(&self.image, record, offset) {
            Admission::Replay => {
                self.image.replay(record, offset).map_err(Cause::Invalid)?;
                visitor.after(&self.image, record, offset);
            }
            Admission::Ignore => {}
            Admission::Reject(why) => return Err(Cause::Rejected(why)),
        }
        self.end = offset.next();
        Ok(())
    }

    fn count_skipped(&mut self, offset: Offset, reason: String) {
        let known = self.incomplete.get_or_insert_with(|| Incomplete {
            first_offset: offset,
            skipped: 0,
            levels: 0,
            reasons: Vec::new(),
        });
        known.skipped += 1;
        if known.reasons.len() < REASONS_MAX {
            known.reasons.push(reason);
        }
    }
}
