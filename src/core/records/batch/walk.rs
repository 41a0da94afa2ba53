//! Iterates over the records of a batch.

use std::ops::Range;

use bytes::Bytes;

use super::{BatchFault, BatchHeader};
use crate::types::{Offset, Timestamp};

/// One record of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawRecord {
    /// The offset of the record.
    pub offset: Offset,
    /// The timestamp of the record.
    pub timestamp: Timestamp,
    /// The key: null for metadata records, the type for control records.
    pub key: Option<Bytes>,
    /// The value, which shares the memory of the batch.
    pub value: Option<Bytes>,
}

/// The records of one batch, in order.
#[derive(Clone, Debug)]
pub struct Records {
    header: BatchHeader,
    body: Bytes,
    /// The position of the next record in `body`.
    position: usize,
    /// A fault of the whole batch.
    fault: Option<BatchFault>,
    record_bytes_max: usize,
    index: u32,
    done: bool,
}

impl Iterator for Records {
    type Item = Result<RawRecord, BatchFault>;

    fn next(&mut self) -> Option<Self::Item> {
        let located = self.locate_next().transpose()?;
        Some(located.map(|located| RawRecord {
            offset: located.offset,
            timestamp: located.timestamp,
            key: located.key.map(|range| self.body.slice(range)),
            value: located.value.map(|range| self.body.slice(range)),
        }))
    }
}

/// A [`RawRecord`] with the positions of its key and value in the body of the batch.
struct LocatedRecord {
    offset: Offset,
    timestamp: Timestamp,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
}

impl Records {
    /// Begins to read the records of a batch. `strict` applies the rules of Kafka's loader.
    pub(super) fn new(header: BatchHeader, body: Bytes, strict: bool) -> Self {
        let body = match header.count {
            0 if strict => Err(BatchFault::NoRecords),
            _ => header.codec.decompress(body),
        };
        let (body, fault) = match body {
            Ok(body) => (body, None),
            Err(fault) => (Bytes::new(), Some(fault)),
        };
        Self {
            header,
            body,
            position: 0,
            fault,
            record_bytes_max: if strict { header.size() } else { usize::MAX },
            index: 0,
            done: false,
        }
    }

    /// The offset and the value of the next record; a null value is empty. This takes half the time
    /// of the iterator, because the value is only borrowed.
    #[inline]
    pub(crate) fn next_value(&mut self) -> Result<Option<(Offset, &[u8])>, BatchFault> {
        let Some(located) = self.locate_next()? else {
            return Ok(None);
        };
        let value = &self.body[located.value.unwrap_or_default()];
        Ok(Some((located.offset, value)))
    }

    /// Passes the offset and the borrowed value of each record to `visit`, until a record is
    /// malformed.
    #[inline]
    pub fn visit_values(mut self, mut visit: impl FnMut(Offset, &[u8])) {
        while let Ok(Some((offset, value))) = self.next_value() {
            visit(offset, value);
        }
    }

    #[inline(always)]
    fn locate_next(&mut self) -> Result<Option<LocatedRecord>, BatchFault> {
        // Only a valid record resets `done`, so that a fault is the last item.
        if std::mem::replace(&mut self.done, true) {
            return Ok(None);
        }
        if let Some(fault) = &self.fault {
            return Err(fault.clone());
        }
        if self.index == self.header.count {
            return match self.body.len() - self.position {
                0 => Ok(None),
                left => Err(BatchFault::LeftOver(left)),
            };
        }

        let bad = BatchFault::BadRecord { index: self.index };
        let mut walk = Walk {
            bytes: &self.body,
            at: self.position,
        };
        let length = walk.length().flatten().ok_or_else(|| bad.clone())?;
        if length > walk.left() {
            return Err(BatchFault::Truncated);
        }
        if length > self.record_bytes_max {
            return Err(BatchFault::RecordTooLarge {
                index: self.index,
                bytes: length,
            });
        }
        let end = walk.at + length;
        walk.bytes = &walk.bytes[..end];
        let (timestamp_delta, key, value) = walk.record(self.index).ok_or(bad)?;
        let timestamp = if self.header.is_log_append_time() {
            Some(self.header.max_timestamp.0)
        } else {
            self.header.base_timestamp.0.checked_add(timestamp_delta)
        };
        let located = LocatedRecord {
            offset: self.header.base_offset.plus(i64::from(self.index)),
            timestamp: timestamp.map(Timestamp).ok_or(BatchFault::Timestamp)?,
            key,
            value,
        };

        self.position = end;
        self.index += 1;
        self.done = false;
        Ok(Some(located))
    }
}

/// The timestamp delta, and the positions of the key and the value.
type Split = (i64, Option<Range<usize>>, Option<Range<usize>>);

/// A cursor over the bytes of a record. It returns positions, because creating a [`Bytes`] for
/// every field is slow.
struct Walk<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Walk<'_> {
    const fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Reads the rest as the body of the record with this index; `None` if it is malformed.
    #[inline(always)]
    fn record(&mut self, index: u32) -> Option<Split> {
        let attributes = self.skip(1)?;
        if self.bytes[attributes.start] != 0 {
            return None;
        }
        let timestamp_delta = self.varint()?;
        if self.varint()? != i64::from(index) {
            return None;
        }
        let key = self.nullable()?;
        let value = self.nullable()?;
        let headers = self.length()??;
        for _ in 0..headers {
            let name = self.length()??;
            self.skip(name)?;
            self.nullable()?;
        }
        (self.left() == 0).then_some((timestamp_delta, key, value))
    }

    /// The next `count` bytes.
    #[inline]
    fn skip(&mut self, count: usize) -> Option<Range<usize>> {
        if count > self.left() {
            return None;
        }
        let start = self.at;
        self.at += count;
        Some(start..self.at)
    }

    /// Reads a field with its length: `Some(None)` is null, `None` is malformed.
    #[expect(
        clippy::option_option,
        reason = "null is a value here, malformed is not"
    )]
    #[inline(always)]
    fn nullable(&mut self) -> Option<Option<Range<usize>>> {
        match self.length()? {
            None => Some(None),
            Some(length) => self.skip(length).map(Some),
        }
    }

    /// Reads a length: `Some(None)` is -1 (null), `None` is malformed.
    #[expect(
        clippy::option_option,
        reason = "null is a value here, malformed is not"
    )]
    #[inline(always)]
    fn length(&mut self) -> Option<Option<usize>> {
        match self.varint()? {
            -1 => Some(None),
            length => usize::try_from(length).ok().map(Some),
        }
    }

    /// Reads a zig-zag variable-length integer of at most 64 bits.
    #[inline(always)]
    fn varint(&mut self) -> Option<i64> {
        // Most numbers are small.
        if let Some(&byte) = self.bytes.get(self.at)
            && byte < 0x80
        {
            self.at += 1;
            return Some(i64::from(byte >> 1) ^ -i64::from(byte & 1));
        }
        let mut value = 0_u64;
        for (at, &byte) in self.bytes[self.at..].iter().take(10).enumerate() {
            // The tenth byte has only the 64th bit.
            if at == 9 && byte > 1 {
                return None;
            }
            value |= u64::from(byte & 0x7f) << (7 * at);
            if byte & 0x80 == 0 {
                self.at += at + 1;
                return Some((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
        }
        None
    }
}
