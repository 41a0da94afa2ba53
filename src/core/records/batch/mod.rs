//! Record batches (magic 2), read without copying and written byte for byte as Java writes them.
//!
//! The metadata log is appended, fetched, truncated and replayed in whole batches. Layout, with
//! big-endian numbers:
//!
//! ```text
//! base offset i64 | length i32 (of the following bytes) | epoch i32 | magic i8 = 2 | crc u32 |
//! attributes i16 | last offset delta i32 | base timestamp i64 | max timestamp i64 |
//! producer id i64 | producer epoch i16 | base sequence i32 | count i32 | records
//! ```
//!
//! The CRC-32C covers all bytes after it, so not the base offset and the epoch. The offsets in a
//! batch are contiguous, because the metadata log is never compacted record by record.
//!
//! The input is untrusted. [`BatchHeader::parse`] checks the header, [`peek`] finds the end of a
//! batch in a stream, [`Batch::verify_crc`] is separate because it reads every byte, and
//! [`Batch::records`] checks the lengths of each record.

mod builder;
mod codec;
#[cfg(test)]
mod tests;
mod walk;

use std::error::Error;
use std::fmt;

use bytes::Bytes;

pub use self::builder::{BatchBuilder, record_bytes};
pub use self::codec::Codec;
pub use self::walk::{RawRecord, Records};
use crate::types::{Epoch, Offset, Timestamp};

/// The size of the header.
pub const HEADER_BYTES: usize = 61;
/// The end of the length field.
const LENGTH_END: usize = 12;
/// The end of the magic byte.
const MAGIC_END: usize = 17;
/// The position of the magic byte.
pub const MAGIC_AT: usize = MAGIC_END - 1;
/// The end of the CRC.
const CRC_END: usize = 21;
/// The only record format of the metadata log.
pub const MAGIC: i8 = 2;

/// The largest batch that Kafka writes to the metadata log, header included.
pub const BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The limit of accepted batches. It is larger than [`BATCH_BYTES_MAX`], because Java's limit is
/// configurable in tests.
pub const BATCH_BYTES_LIMIT: usize = 64 * 1024 * 1024;

const ATTRIBUTE_COMPRESSION: i16 = 0x07;
const ATTRIBUTE_LOG_APPEND_TIME: i16 = 0x08;
const ATTRIBUTE_CONTROL: i16 = 0x20;
const ATTRIBUTES_KNOWN: i16 = ATTRIBUTE_COMPRESSION | ATTRIBUTE_LOG_APPEND_TIME | ATTRIBUTE_CONTROL;

/// Why a batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchFault {
    /// Attributes that are not valid in the metadata log: transactional, a delete horizon, unused
    /// bits.
    Attributes(i16),
    /// The checksum is wrong.
    BadCrc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
    /// The fields of a record do not match its length, or a length is invalid.
    BadRecord {
        /// The index of the record.
        index: u32,
    },
    /// The compressed records are malformed.
    Codec(Codec),
    /// An unknown codec.
    CodecUnknown(i16),
    /// The count of records differs from the range of offsets.
    Count {
        /// The count in the header.
        count: i32,
        /// The difference of last and first offset in the header.
        last_offset_delta: i32,
    },
    /// A negative epoch.
    Epoch(i32),
    /// The decompressed records are too large.
    Inflated(Codec),
    /// Bytes after the last record.
    LeftOver(usize),
    /// A length below that of an empty batch or above [`BATCH_BYTES_LIMIT`].
    Length(i32),
    /// A record format other than 2.
    Magic(i8),
    /// No records, as in a compacted log. Kafka's loader rejects such a batch.
    NoRecords,
    /// A negative or too large base offset.
    Offset(i64),
    /// A compressed record that is larger than its batch. Kafka's loader rejects it.
    RecordTooLarge {
        /// The index of the record.
        index: u32,
        /// Its size in bytes.
        bytes: usize,
    },
    /// A timestamp beyond 64 bits.
    Timestamp,
    /// The bytes end inside the batch.
    Truncated,
}

impl fmt::Display for BatchFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Attributes(bits) => write!(f, "invalid batch attributes {bits:#06x}"),
            Self::BadCrc { stored, computed } => write!(
                f,
                "batch checksum is {stored:#010x}, but its bytes give {computed:#010x}"
            ),
            Self::BadRecord { index } => write!(f, "record {index} of the batch is malformed"),
            Self::Codec(codec) => {
                write!(
                    f,
                    "the batch's records cannot be decompressed ({})",
                    codec.name()
                )
            }
            Self::CodecUnknown(codec) => write!(f, "batch has the unknown codec {codec}"),
            Self::Count {
                count,
                last_offset_delta,
            } => write!(
                f,
                "batch counts {count} records, but its last offset delta is {last_offset_delta}"
            ),
            Self::Epoch(epoch) => write!(f, "batch epoch {epoch} is negative"),
            Self::Inflated(codec) => write!(
                f,
                "the decompressed records are more than {BATCH_BYTES_LIMIT} bytes ({})",
                codec.name()
            ),
            Self::LeftOver(count) => write!(f, "{count} bytes after the last record of the batch"),
            Self::Length(length) => write!(f, "invalid batch length {length}"),
            Self::Magic(magic) => write!(f, "batch format {magic} is not 2"),
            Self::NoRecords => f.write_str("the batch has no records"),
            Self::Offset(offset) => write!(f, "invalid batch base offset {offset}"),
            Self::RecordTooLarge { index, bytes } => write!(
                f,
                "record {index} of the batch has {bytes} bytes, more than the batch itself"
            ),
            Self::Timestamp => f.write_str("a record's timestamp exceeds 64 bits"),
            Self::Truncated => f.write_str("the bytes end inside the batch"),
        }
    }
}

impl Error for BatchFault {}

/// A valid header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The raft epoch of the leader that wrote the batch; in a snapshot, the snapshot's epoch.
    pub epoch: Epoch,
    /// CRC-32C of the bytes after it.
    pub crc: u32,
    /// The raw attributes: only the codec (0x07), the timestamp type (0x08) and control (0x20) can
    /// be set.
    pub attributes: i16,
    /// The base of the timestamps of the records.
    pub base_timestamp: Timestamp,
    /// The highest timestamp.
    pub max_timestamp: Timestamp,
    /// The producer id; -1 in metadata batches.
    pub producer_id: i64,
    /// The producer epoch; -1 in metadata batches.
    pub producer_epoch: i16,
    /// The first sequence number; -1 in metadata batches.
    pub base_sequence: i32,
    /// The number of records; see [`BatchFault::NoRecords`].
    pub count: u32,
    /// The compression of the records.
    pub codec: Codec,
    /// The number of offsets, which is the count unless that is 0.
    span: u32,
    /// The size of the whole batch.
    size: usize,
}

impl BatchHeader {
    /// Parses the first [`HEADER_BYTES`] of `bytes`, which may be incomplete after them.
    ///
    /// # Errors
    /// If the header is incomplete or invalid.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchFault> {
        let mut fields = Fields(bytes);
        let base_offset = i64::from_be_bytes(fields.next()?);
        let size = size_of_batch(i32::from_be_bytes(fields.next()?))?;
        let epoch = i32::from_be_bytes(fields.next()?);
        let magic = i8::from_be_bytes(fields.next()?);
        let crc = u32::from_be_bytes(fields.next()?);
        let attributes = i16::from_be_bytes(fields.next()?);
        let last_offset_delta = i32::from_be_bytes(fields.next()?);
        let base_timestamp = Timestamp(i64::from_be_bytes(fields.next()?));
        let max_timestamp = Timestamp(i64::from_be_bytes(fields.next()?));
        let producer_id = i64::from_be_bytes(fields.next()?);
        let producer_epoch = i16::from_be_bytes(fields.next()?);
        let base_sequence = i32::from_be_bytes(fields.next()?);
        let count = i32::from_be_bytes(fields.next()?);
        if magic != MAGIC {
            return Err(BatchFault::Magic(magic));
        }
        let codec = Codec::of(attributes)
            .ok_or(BatchFault::CodecUnknown(attributes & ATTRIBUTE_COMPRESSION))?;
        if attributes & !ATTRIBUTES_KNOWN != 0 {
            return Err(BatchFault::Attributes(attributes));
        }
        if epoch < 0 {
            return Err(BatchFault::Epoch(epoch));
        }
        let span = match last_offset_delta.checked_add(1) {
            Some(span) if span >= 1 && (count == span || count == 0) => span.unsigned_abs(),
            _ => 0,
        };
        if span == 0 {
            return Err(BatchFault::Count {
                count,
                last_offset_delta,
            });
        }
        // The end of the batch must be a valid offset, too.
        if base_offset < 0 || base_offset.checked_add(i64::from(span)).is_none() {
            return Err(BatchFault::Offset(base_offset));
        }
        Ok(Self {
            base_offset: Offset(base_offset),
            epoch: Epoch(epoch),
            crc,
            attributes,
            base_timestamp,
            max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            count: count.unsigned_abs(),
            codec,
            span,
            size,
        })
    }

    /// The size of the whole batch, header included.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// The offset of the last record (inclusive).
    #[must_use]
    pub const fn last_offset(&self) -> Offset {
        self.end_offset().prev()
    }

    /// The offset after the last record.
    #[must_use]
    pub const fn end_offset(&self) -> Offset {
        self.base_offset.plus(self.span as i64)
    }

    /// Whether the records are control records, which contain the state of the quorum and no
    /// metadata.
    #[must_use]
    pub const fn is_control(&self) -> bool {
        self.attributes & ATTRIBUTE_CONTROL != 0
    }

    /// Whether the timestamps are those of the append; never in the metadata log.
    #[must_use]
    pub const fn is_log_append_time(&self) -> bool {
        self.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0
    }
}

/// A cursor over fixed-width numbers.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn next<const N: usize>(&mut self) -> Result<[u8; N], BatchFault> {
        let Some((head, tail)) = self.0.split_first_chunk::<N>() else {
            return Err(BatchFault::Truncated);
        };
        self.0 = tail;
        Ok(*head)
    }
}

/// The size of a batch whose length field is `length`.
fn size_of_batch(length: i32) -> Result<usize, BatchFault> {
    usize::try_from(length)
        .ok()
        .map(|length| length.saturating_add(LENGTH_END))
        .filter(|size| (HEADER_BYTES..=BATCH_BYTES_LIMIT).contains(size))
        .ok_or(BatchFault::Length(length))
}

/// The result of [`peek`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeekResult {
    /// A whole batch of [`BatchHeader::size`] bytes; its checksum and records are not checked.
    Batch(BatchHeader),
    /// The beginning of a batch.
    Partial {
        /// The number of bytes, from the start of the batch, that are needed to continue.
        bytes_needed: usize,
    },
    /// Not a batch.
    Garbage(BatchFault),
}

/// Checks whether `bytes` begin with a batch. Garbage is detected as early as possible.
#[must_use]
pub fn peek(bytes: &[u8]) -> PeekResult {
    if let Some(length) = bytes
        .get(LENGTH_END - 4..)
        .and_then(|rest| rest.first_chunk::<4>())
        && let Err(fault) = size_of_batch(i32::from_be_bytes(*length))
    {
        return PeekResult::Garbage(fault);
    }
    if let Some(&magic) = bytes.get(MAGIC_AT)
        && magic != MAGIC as u8
    {
        return PeekResult::Garbage(BatchFault::Magic(magic as i8));
    }
    if bytes.len() < HEADER_BYTES {
        return PeekResult::Partial {
            bytes_needed: HEADER_BYTES,
        };
    }
    match BatchHeader::parse(bytes) {
        Err(fault) => PeekResult::Garbage(fault),
        Ok(header) if bytes.len() < header.size() => PeekResult::Partial {
            bytes_needed: header.size(),
        },
        Ok(header) => PeekResult::Batch(header),
    }
}

/// A complete batch that shares the memory of its input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    header: BatchHeader,
    bytes: Bytes,
}

impl Batch {
    /// Parses exactly one batch. The checksum is not verified.
    ///
    /// # Errors
    /// If the header is invalid or does not match the number of bytes.
    pub fn parse(bytes: Bytes) -> Result<Self, BatchFault> {
        let header = BatchHeader::parse(&bytes)?;
        if bytes.len() < header.size() {
            return Err(BatchFault::Truncated);
        }
        if bytes.len() > header.size() {
            return Err(BatchFault::LeftOver(bytes.len() - header.size()));
        }
        Ok(Self { header, bytes })
    }

    /// Splits the first batch off `bytes`; `None` if it is incomplete. The checksum is not
    /// verified.
    ///
    /// # Errors
    /// If the bytes do not begin with a batch; they are unchanged then.
    pub fn take_from(bytes: &mut Bytes) -> Result<Option<Self>, BatchFault> {
        match peek(bytes) {
            PeekResult::Batch(header) => Ok(Some(Self {
                header,
                bytes: bytes.split_to(header.size()),
            })),
            PeekResult::Partial { .. } => Ok(None),
            PeekResult::Garbage(fault) => Err(fault),
        }
    }

    /// Verifies the checksum.
    ///
    /// # Errors
    /// [`BatchFault::BadCrc`].
    pub fn verify_crc(&self) -> Result<(), BatchFault> {
        let computed = crc32c::crc32c(&self.bytes[CRC_END..]);
        if computed == self.header.crc {
            return Ok(());
        }
        Err(BatchFault::BadCrc {
            stored: self.header.crc,
            computed,
        })
    }

    /// The header of the batch.
    #[must_use]
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The encoded batch.
    #[must_use]
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The encoded batch.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// The size of the whole batch, header included.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.header.size
    }

    /// The offset of the first record.
    #[must_use]
    pub const fn base_offset(&self) -> Offset {
        self.header.base_offset
    }

    /// The offset of the last record (inclusive).
    #[must_use]
    pub const fn last_offset(&self) -> Offset {
        self.header.last_offset()
    }

    /// The offset after the last record.
    #[must_use]
    pub const fn end_offset(&self) -> Offset {
        self.header.end_offset()
    }

    /// The raft epoch of the leader that wrote the batch.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.header.epoch
    }

    /// Whether the records are control records.
    #[must_use]
    pub const fn is_control(&self) -> bool {
        self.header.is_control()
    }

    /// The highest timestamp of the records.
    #[must_use]
    pub const fn max_timestamp(&self) -> Timestamp {
        self.header.max_timestamp
    }

    /// The number of records.
    #[must_use]
    pub const fn count(&self) -> u32 {
        self.header.count
    }

    /// The records, with the rules of Kafka's loader. The iterator ends after a fault. Without a
    /// fault it returns [`Self::count`] records, at least one.
    ///
    /// This decompresses the records, up to [`BATCH_BYTES_LIMIT`] bytes.
    #[must_use]
    pub fn records(&self) -> Records {
        Records::new(self.header, self.bytes.slice(HEADER_BYTES..), true)
    }

    /// The records for a dump: an empty batch and a compressed record that is larger than its batch
    /// are allowed.
    #[must_use]
    pub fn records_as_found(&self) -> Records {
        Records::new(self.header, self.bytes.slice(HEADER_BYTES..), false)
    }
}
