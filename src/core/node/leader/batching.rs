//! Encoding records into batches.

use crate::controller::RECORDS_PER_OPERATION_MAX;
use crate::records::VersionedRecord;
use crate::records::batch::{BATCH_BYTES_MAX, BatchBuilder, HEADER_BYTES, record_bytes};
use crate::types::{ApiError, ErrorCode, Now, Offset};

/// A batch that the leader is still filling and has not proposed to raft. Its records are already
/// replayed on the working image.
pub(in crate::node) struct OpenBatch {
    /// When the batch was opened.
    pub(super) opened_at: Now,
    pub(super) builder: BatchBuilder,
}

impl OpenBatch {
    /// Adds an encoded record to the batch, and returns its offset.
    pub(super) fn push(&mut self, value: &[u8]) -> Offset {
        let offset = self.builder.next_offset();
        self.builder.push(None, Some(value));
        offset
    }

    /// The offset of the first record in the batch.
    pub(super) fn first_offset(&self) -> Offset {
        let count = i64::from(self.builder.count());
        self.builder.next_offset().plus(-count)
    }

    /// Whether the batch has space for all of `records` from the index `from` on.
    pub(super) fn has_space_for(&self, records: &EncodedRecords, from: usize) -> bool {
        let count = records.count_fitting_after(self.builder.count(), self.builder.size(), from);
        from + count == records.record_end_positions.len()
    }
}

/// The records of one decision, encoded back to back in one buffer.
pub(super) struct EncodedRecords {
    bytes: Vec<u8>,
    /// The position in `bytes` at which each record ends.
    record_end_positions: Vec<usize>,
    /// The size of the audit record that precedes the records in each batch, if there is one.
    audit_record_size: Option<usize>,
}

impl EncodedRecords {
    /// Encodes the records of a decision, and checks that they fit into batches.
    ///
    /// # Errors
    /// UNKNOWN_SERVER_ERROR if a record cannot be encoded at its version or is too large for a
    /// batch; with `is_atomic`, if all records together are too large.
    pub(super) fn new(
        records: &[VersionedRecord],
        is_atomic: bool,
        audit_bytes: Option<usize>,
    ) -> Result<Self, ApiError> {
        let mut encoded = Self {
            bytes: Vec::new(),
            record_end_positions: Vec::with_capacity(records.len()),
            audit_record_size: audit_bytes,
        };
        for record in records {
            encode_into(record, &mut encoded.bytes)?;
            encoded.record_end_positions.push(encoded.bytes.len());
        }

        // Count how many records can be written. Atomic records must fit into one batch. Other
        // records may fill any number of batches, so only a record that is too large for an empty
        // batch stops the count.
        let mut fitting_count = encoded.count_fitting_empty_batch(0);
        while !is_atomic && let count @ 1.. = encoded.count_fitting_empty_batch(fitting_count) {
            fitting_count += count;
        }
        if fitting_count == records.len() {
            return Ok(encoded);
        }

        Err(server_error(format!(
            "the request would write {} records at once; at most {RECORDS_PER_OPERATION_MAX} \
             records and {BATCH_BYTES_MAX} bytes fit into one batch",
            records.len()
        )))
    }

    /// The encoded records from the index `from` on.
    pub(super) fn values(&self, from: usize) -> impl Iterator<Item = &[u8]> {
        (from..self.record_end_positions.len()).map(|index| {
            let start = index
                .checked_sub(1)
                .map_or(0, |previous| self.record_end_positions[previous]);
            &self.bytes[start..self.record_end_positions[index]]
        })
    }

    /// How many records from the index `from` on fit into an empty batch.
    pub(super) fn count_fitting_empty_batch(&self, from: usize) -> usize {
        self.count_fitting_after(0, HEADER_BYTES, from)
    }

    /// How many records from the index `from` on fit into a batch that already has `record_count`
    /// records and `size` bytes. The audit record counts only towards the size, so that it does not
    /// reduce the number of records that an operation may have.
    fn count_fitting_after(&self, mut record_count: u32, mut size: usize, from: usize) -> usize {
        let free_record_slots = RECORDS_PER_OPERATION_MAX.saturating_sub(record_count as usize);
        let mut try_add = |bytes| {
            size += record_bytes(record_count, None, Some(bytes));
            record_count += 1;
            size <= BATCH_BYTES_MAX
        };

        if !self.audit_record_size.is_none_or(&mut try_add) {
            return 0;
        }
        let values = self.values(from).take(free_record_slots);
        values.take_while(|value| try_add(value.len())).count()
    }
}

pub(super) fn encode(record: &VersionedRecord) -> Result<Vec<u8>, ApiError> {
    let mut bytes = Vec::new();
    encode_into(record, &mut bytes).map(|()| bytes)
}

fn encode_into(record: &VersionedRecord, bytes: &mut Vec<u8>) -> Result<(), ApiError> {
    let result = record.encode_into(bytes);
    result.map_err(|error| server_error(format!("a record cannot be written: {error}")))
}

pub(super) fn server_error(text: String) -> ApiError {
    ApiError::new(ErrorCode::UnknownServerError, text)
}
