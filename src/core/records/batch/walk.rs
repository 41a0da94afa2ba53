//! Iterates over the records of a batch.

use std::ops::Range;

use bytes::{Buf as _, Bytes};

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
    rest: Bytes,
    /// A fault of the whole batch.
    fault: Option<BatchFault>,
    record_bytes_max: usize,
    index: u32,
    done: bool,
}

impl Iterator for Records {
    type Item = Result<RawRecord, BatchFault>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        if let Some(fault) = self.fault.take() {
            self.done = true;
            return Some(Err(fault));
        }
        if self.index == self.header.count {
            self.done = true;
            let left = self.rest.len();
            return (left > 0).then_some(Err(BatchFault::LeftOver(left)));
        }
        let record = self.take();
        self.done = record.is_err();
        self.index += 1;
        Some(record)
    }
}

impl Records {
    /// Begins to read the records of a batch. `strict` applies the rules of Kafka's loader.
    pub(super) fn new(header: BatchHeader, body: Bytes, strict: bool) -> Self {
        let body = match header.count {
            0 if strict => Err(BatchFault::NoRecords),
            _ => header.codec.decompress(body),
        };
        let (rest, fault) = match body {
            Ok(body) => (body, None),
            Err(fault) => (Bytes::new(), Some(fault)),
        };
        Self {
            header,
            rest,
            fault,
            record_bytes_max: if strict { header.size() } else { usize::MAX },
            index: 0,
            done: false,
        }
    }

    /// Passes the offset and the value of each record to `visit`, until a record is malformed. That
    /// takes half the time of the iterator, because the values are only borrowed.
    #[inline]
    pub fn visit_values(self, mut visit: impl FnMut(Offset, &[u8])) {
        let mut batch = Walk {
            bytes: &self.rest,
            at: 0,
        };
        for index in self.index..self.header.count {
            let Some(value) = batch.next_value(index) else {
                return;
            };
            visit(self.header.base_offset.plus(i64::from(index)), value);
        }
    }

    fn take(&mut self) -> Result<RawRecord, BatchFault> {
        let bad = BatchFault::BadRecord { index: self.index };
        let mut walk = Walk {
            bytes: &self.rest,
            at: 0,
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
        let record = RawRecord {
            offset: self.header.base_offset.plus(i64::from(self.index)),
            timestamp: timestamp.map(Timestamp).ok_or(BatchFault::Timestamp)?,
            key: key.map(|range| self.rest.slice(range)),
            value: value.map(|range| self.rest.slice(range)),
        };
        self.rest.advance(end);
        Ok(record)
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

impl<'a> Walk<'a> {
    /// Reads the record with this index, and returns its value.
    #[inline]
    fn next_value(&mut self, index: u32) -> Option<&'a [u8]> {
        let body = self.nullable()??;
        let mut record = Walk {
            bytes: &self.bytes[body],
            at: 0,
        };
        let (_, _, value) = record.record(index)?;
        Some(&record.bytes[value.unwrap_or_default()])
    }

    const fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Reads the rest as the body of the record with this index; `None` if it is malformed.
    #[inline]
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
    #[inline]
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
    #[inline]
    fn length(&mut self) -> Option<Option<usize>> {
        match self.varint()? {
            -1 => Some(None),
            length => usize::try_from(length).ok().map(Some),
        }
    }

    /// Reads a zig-zag variable-length integer of at most 64 bits.
    #[inline]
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
