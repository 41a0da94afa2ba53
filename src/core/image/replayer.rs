//! Builds an image from records and batches. Every reader of the log or of a snapshot uses it.
//!
//! The caller selects what happens at a bad record ([`OnFault`]), and writes the error message for
//! its user. The caller sees the records through a [`Visitor`], which cannot change the image.

use super::{Image, ReplayFault};
use crate::records::batch::{Batch, RawRecord};
use crate::records::{DecodeError, Record};
use crate::types::features::{METADATA_VERSION, MetadataVersion};
use crate::types::{Offset, Timestamp};

/// For how many skipped records the reason is kept and logged.
const SKIP_REASONS_MAX: usize = 5;

/// What the replay does at a [`BadRecord`]. Such a record never changes the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFault {
    /// The replay returns the bad record as an error.
    Stop,
    /// The replay skips a record that sets a feature level unknown to this release, and stops at
    /// any other bad record.
    SkipUnknownFeatureLevels,
    /// The replay counts the bad record in [`SkippedRecords`] and continues, so it never returns an
    /// error.
    Skip,
}

/// A record that cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} at offset {offset}: {cause}", record_name.unwrap_or("record"))]
pub struct BadRecord {
    pub offset: Offset,
    /// The name of the record's type, if the record could be decoded.
    pub record_name: Option<&'static str>,
    pub cause: BadRecordCause,
}

/// Why a record cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRecordCause {
    /// This release cannot decode the bytes.
    #[error("{0}")]
    Unreadable(DecodeError),
    /// The record is invalid for the image, for example because it names an unknown topic.
    #[error("{0}")]
    Invalid(ReplayFault),
    /// The visitor has rejected the record for this reason ([`Admission::Reject`]).
    #[error("{0}")]
    Rejected(String),
}

impl BadRecord {
    /// Whether the record sets a feature level that only a later release knows. Such a record
    /// changes no broker and no partition, so a diagnosis can continue without it.
    pub fn is_unknown_feature_level(&self) -> bool {
        match &self.cause {
            BadRecordCause::Invalid(ReplayFault::FeatureLevelUnknown { name, level }) => {
                name != METADATA_VERSION || *level > MetadataVersion::LATEST_TESTING.level()
            }
            _ => false,
        }
    }

    /// The error message without the offset, for output that shows the offset separately.
    pub fn message_without_offset(&self) -> String {
        match self.record_name {
            Some(name) => format!("{name}: {}", self.cause),
            None => self.cause.to_string(),
        }
    }
}

/// The records that an image lacks, because this release cannot apply them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedRecords {
    /// The offset of the first skipped record.
    pub first_offset: Offset,
    /// How many records were skipped.
    pub skipped_count: u64,
    /// How many of the skipped records set an unknown feature level.
    pub skipped_feature_levels: u64,
    /// Why the first records were skipped.
    pub reasons: Vec<String>,
}

impl SkippedRecords {
    /// Whether a record other than an unknown feature level was skipped, so that brokers,
    /// partitions or other metadata may be outdated.
    pub const fn lacks_content(&self) -> bool {
        self.skipped_count > self.skipped_feature_levels
    }
}

/// What a [`Visitor`] decides for a record.
#[derive(Debug)]
pub enum Admission {
    Replay,
    /// The record is not replayed, because the visitor does not need it.
    Ignore,
    /// The record is treated as a [`BadRecord`], for this reason.
    Reject(String),
}

/// Hooks with which a caller filters and observes the records of a replay. The implementation for
/// `()` replays everything.
pub trait Visitor {
    /// Whether the visitor needs this record of a batch. If not, the record is not even decoded.
    fn wants(&self, _raw: &RawRecord) -> bool {
        true
    }

    /// Decides whether to replay a record. `image` is the state before the record.
    fn before(&mut self, _image: &Image, _record: &Record, _offset: Offset) -> Admission {
        Admission::Replay
    }

    /// Called after a record was replayed, with the image that contains it.
    fn after(&mut self, _image: &Image, _record: &Record, _offset: Offset) {}

    /// Called for a bad record that the replay skips. Returns the reason to keep in
    /// [`SkippedRecords`].
    fn skip(&mut self, bad_record: &BadRecord) -> String {
        bad_record.to_string()
    }
}

impl Visitor for () {}

/// Builds an image by replaying records, and tracks the offset and timestamp that it has reached.
#[derive(Clone, Debug)]
pub struct Replayer {
    image: Image,
    end: Offset,
    time: Timestamp,
    on_fault: OnFault,
    skipped_records: Option<SkippedRecords>,
}

impl Replayer {
    /// Creates a replayer with an empty image, at the start of the log.
    pub fn empty(on_fault: OnFault) -> Self {
        Self::new(Image::empty(), Offset::ZERO, on_fault)
    }

    /// Creates a replayer that continues after `image`, which has the records below `end`.
    pub const fn new(image: Image, end: Offset, on_fault: OnFault) -> Self {
        Self {
            image,
            end,
            time: Timestamp(0),
            on_fault,
            skipped_records: None,
        }
    }

    /// Sets the timestamp of the initial image, and the records that were skipped when that image
    /// was built.
    #[must_use]
    pub fn with_initial_state(
        self,
        time: Timestamp,
        skipped_records: Option<SkippedRecords>,
    ) -> Self {
        Self {
            time,
            skipped_records,
            ..self
        }
    }

    /// The image of the replayed records, including those of an open transaction.
    pub const fn image(&self) -> &Image {
        &self.image
    }

    pub fn into_image(self) -> Image {
        self.image
    }

    /// The end offset of the replayed records, exclusive.
    pub const fn end(&self) -> Offset {
        self.end
    }

    /// The timestamp of the last replayed batch, or 0 if there is none.
    pub const fn time(&self) -> Timestamp {
        self.time
    }

    pub const fn skipped_records(&self) -> Option<&SkippedRecords> {
        self.skipped_records.as_ref()
    }

    /// Replays a batch of the log. A control batch only advances the end offset and the timestamp.
    pub fn replay_batch(
        &mut self,
        batch: &Batch,
        visitor: &mut impl Visitor,
    ) -> Result<(), BadRecord> {
        self.replay_records_of(batch, visitor)?;
        self.advance(batch.end_offset(), batch.max_timestamp());
        Ok(())
    }

    /// Replays one record. For a record of a snapshot, `offset` is the last offset that the
    /// snapshot contains.
    pub fn replay_record(&mut self, record: &Record, offset: Offset) -> Result<(), BadRecord> {
        self.visit(Ok(record), offset, &mut ())
    }

    /// Replays `items` in order. Consecutive new partitions of one topic, which are most records of
    /// a snapshot, are replayed in bulk for speed. Every other item is passed to `replay_one`.
    pub fn replay_in_bulk<T, E>(
        &mut self,
        mut items: &[T],
        record_of: impl Fn(&T) -> Option<(&Record, Offset)>,
        mut replay_one: impl FnMut(&mut Self, &T) -> Result<(), E>,
    ) -> Result<(), E> {
        while let [first, later_items @ ..] = items {
            replay_one(self, first)?;
            let replayed_count =
                self.replay_new_partitions(later_items.iter().map_while(&record_of));
            items = &later_items[replayed_count..];
        }
        Ok(())
    }

    /// Replays the leading `records` that append consecutive partitions to one topic, and returns
    /// how many it replayed.
    fn replay_new_partitions<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a Record, Offset)> + Clone,
    ) -> usize {
        let replayed_count = self
            .image
            .append_partitions(records.clone().map(|(record, _)| record));
        if let Some((_, offset)) = records.take(replayed_count).last() {
            self.end = offset.next();
        }
        replayed_count
    }

    /// Like [`Self::replay_record`], but with a visitor. `decode_result` is the record, or the
    /// reason why it could not be decoded.
    pub fn visit(
        &mut self,
        decode_result: Result<&Record, &DecodeError>,
        offset: Offset,
        visitor: &mut impl Visitor,
    ) -> Result<(), BadRecord> {
        let replay_result = match decode_result {
            Ok(record) => self.apply(record, offset, visitor),
            Err(error) => Err(BadRecordCause::Unreadable(error.clone())),
        };
        let Err(cause) = replay_result else {
            return Ok(());
        };

        let bad_record = BadRecord {
            offset,
            record_name: decode_result.ok().map(Record::name),
            cause,
        };
        if self.on_fault == OnFault::Stop
            || (self.on_fault == OnFault::SkipUnknownFeatureLevels
                && !bad_record.is_unknown_feature_level())
        {
            return Err(bad_record);
        }

        self.count_skipped(offset, visitor.skip(&bad_record));
        if let Some(skipped_records) = &mut self.skipped_records {
            skipped_records.skipped_feature_levels +=
                u64::from(bad_record.is_unknown_feature_level());
        }
        Ok(())
    }

    /// Sets the end offset and the timestamp to those of a batch, once its metadata records (if
    /// any) are replayed.
    pub const fn advance(&mut self, end: Offset, time: Timestamp) {
        self.end = end;
        self.time = time;
    }

    fn replay_records_of(
        &mut self,
        batch: &Batch,
        visitor: &mut impl Visitor,
    ) -> Result<(), BadRecord> {
        if batch.is_control() {
            return Ok(());
        }

        for (offset, raw_record) in batch.numbered_records() {
            if raw_record
                .as_ref()
                .is_ok_and(|raw_record| !visitor.wants(raw_record))
            {
                continue;
            }
            let decode_result = raw_record.and_then(|raw_record| raw_record.decode());
            let record = decode_result.as_ref().map(|versioned| &versioned.record);
            self.visit(record, offset, visitor)?;
        }
        Ok(())
    }

    fn apply(
        &mut self,
        record: &Record,
        offset: Offset,
        visitor: &mut impl Visitor,
    ) -> Result<(), BadRecordCause> {
        match visitor.before(&self.image, record, offset) {
            Admission::Replay => {
                self.image
                    .replay(record, offset)
                    .map_err(BadRecordCause::Invalid)?;
                visitor.after(&self.image, record, offset);
            }
            Admission::Ignore => {}
            Admission::Reject(reason) => return Err(BadRecordCause::Rejected(reason)),
        }
        self.end = offset.next();
        Ok(())
    }

    fn count_skipped(&mut self, offset: Offset, reason: String) {
        let skipped_records = self.skipped_records.get_or_insert_with(|| SkippedRecords {
            first_offset: offset,
            skipped_count: 0,
            skipped_feature_levels: 0,
            reasons: Vec::new(),
        });
        skipped_records.skipped_count += 1;
        if skipped_records.reasons.len() < SKIP_REASONS_MAX {
            skipped_records.reasons.push(reason);
        }
    }
}
