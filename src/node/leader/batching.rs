//! Encoding records into batches.

use crate::controller::RECORDS_PER_OPERATION_MAX;
use crate::records::VersionedRecord;
use crate::records::batch::{BATCH_BYTES_MAX, BatchBuilder, HEADER_BYTES, record_bytes};
use crate::types::{ApiError, ErrorCode, Now, Offset};

/// A batch that accepts more records. Its records are in the working image.
pub(in crate::node) struct OpenBatch {
    /// When it was opened.
    pub(super) since: Now,
    pub(super) builder: BatchBuilder,
}

impl OpenBatch {
    /// Returns the offset of the record.
    pub(super) fn push(&mut self, value: &[u8]) -> Offset {
        let offset = self.builder.next_offset();
        self.builder.push(None, Some(value));
        offset
    }

    pub(super) fn fits<'a>(&self, values: impl Iterator<Item = &'a [u8]>) -> bool {
        fit_after(self.builder.count(), self.builder.size(), values)
    }
}

/// Whether a batch with `count` records and `size` bytes has space for these records.
fn fit_after<'a>(mut count: u32, mut size: usize, values: impl Iterator<Item = &'a [u8]>) -> bool {
    for value in values {
        size += record_bytes(count, None, Some(value.len()));
        count += 1;
    }
    count as usize <= RECORDS_PER_OPERATION_MAX && size <= BATCH_BYTES_MAX
}

pub(super) struct EncodedRecords {
    bytes: Vec<u8>,
    /// End of each record in `bytes`.
    ends: Vec<usize>,
}

impl EncodedRecords {
    /// # Errors
    /// UNKNOWN_SERVER_ERROR if a record cannot be encoded at its version or is too large for a
    /// batch; with `atomic`, if all records together are too large.
    pub(super) fn new(records: &[VersionedRecord], atomic: bool) -> Result<Self, ApiError> {
        let mut encoded = Self {
            bytes: Vec::new(),
            ends: Vec::with_capacity(records.len()),
        };
        for record in records {
            record
                .encode_into(&mut encoded.bytes)
                .map_err(|fault| server_error(format!("a record cannot be written: {fault}")))?;
            encoded.ends.push(encoded.bytes.len());
        }
        let is_small = |value| fit_after(0, HEADER_BYTES, std::iter::once(value));
        if encoded.values().all(is_small)
            && (!atomic || fit_after(0, HEADER_BYTES, encoded.values()))
        {
            return Ok(encoded);
        }
        Err(server_error(format!(
            "the request would write {} records at once; at most {RECORDS_PER_OPERATION_MAX} \
             records and {BATCH_BYTES_MAX} bytes fit into one batch",
            records.len()
        )))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts
            .zip(&self.ends)
            .map(|(start, &end)| &self.bytes[start..end])
    }
}

pub(super) fn server_error(text: String) -> ApiError {
    ApiError::new(ErrorCode::UnknownServerError, text)
}
