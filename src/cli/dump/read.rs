//! Decodes one record for `dump`.

use std::io;

use kraftd_core::records::VersionedRecord;
use kraftd_core::records::batch::{Batch, RawRecord};
use kraftd_core::records::control::ControlRecord;

/// A decoded record.
#[derive(Debug)]
pub(super) enum DecodedRecord {
    Metadata(VersionedRecord),
    Control(ControlRecord),
    /// The record cannot be read, for this reason.
    Unknown(String),
}

/// Passes every record of a batch to `take`. If the batch is malformed, one `Unknown` stands for
/// the remaining records.
pub(super) fn for_each_record(
    batch: &Batch,
    mut take: impl FnMut(Option<&RawRecord>, DecodedRecord) -> io::Result<()>,
) -> io::Result<()> {
    for record in batch.records_as_found() {
        match record {
            Ok(record) => take(Some(&record), decode(batch, &record))?,
            Err(fault) => take(None, DecodedRecord::Unknown(fault.to_string()))?,
        }
    }
    Ok(())
}

pub(super) fn decode(batch: &Batch, record: &RawRecord) -> DecodedRecord {
    let read = if batch.is_control() {
        ControlRecord::decode(record.key.as_ref(), record.value.as_ref())
            .map(DecodedRecord::Control)
    } else {
        let value = record.value.as_deref().unwrap_or_default();
        VersionedRecord::decode(value).map(DecodedRecord::Metadata)
    };
    read.unwrap_or_else(|fault| DecodedRecord::Unknown(fault.to_string()))
}
