//! An image that is replayed record by record.

use crate::image::Image;
use crate::records::batch::Batch;
use crate::records::{Record, VersionedRecord};
use crate::types::{Offset, Timestamp};

#[derive(Clone)]
pub(super) struct Replayer {
    pub(super) image: Image,
    /// End of the records in `image`, exclusive.
    pub(super) end: Offset,
    /// Timestamp of the last batch in `image`; 0 without one.
    pub(super) timestamp: Timestamp,
    /// End of the decision that last changed the features, exclusive. The batch may contain other
    /// decisions after it. For a loaded snapshot, the end of the snapshot.
    pub(super) features_end: Offset,
}

impl Replayer {
    /// The error is a message with the record type and its offset.
    pub(super) fn replay(&mut self, record: &Record, offset: Offset) -> Result<(), String> {
        // The end of a transaction publishes the changes in it.
        let may_change_features =
            matches!(record, Record::FeatureLevel(_)) || record.is_transaction_mark();
        let before = may_change_features.then(|| self.image.settled().features().clone());
        self.image.replay(record, offset).map_err(|fault| {
            format!("{} at offset {offset}: {fault}", record.record_type().name)
        })?;
        self.end = offset.next();
        if before.is_some_and(|before| before != *self.image.settled().features()) {
            self.features_end = self.end;
        }
        Ok(())
    }

    /// The records from `begin` on are one decision: if it changed the features, they have its end.
    pub(super) fn end_decision(&mut self, begin: Offset) {
        if self.features_end > begin {
            self.features_end = self.end;
        }
    }

    /// Replays a batch of the log. A control batch only moves the end. The error has the offset of
    /// the record.
    pub(super) fn replay_batch(&mut self, batch: &Batch) -> Result<(), (Offset, String)> {
        if !batch.is_control() {
            for record in batch.records() {
                let record = record.map_err(|fault| (batch.base_offset(), fault.to_string()))?;
                let offset = record.offset;
                let value = record.value.unwrap_or_default();
                let decoded = VersionedRecord::decode(&value)
                    .map_err(|fault| (offset, format!("record at offset {offset}: {fault}")))?;
                self.replay(&decoded.record, offset)
                    .map_err(|reason| (offset, reason))?;
            }
        }
        self.end = batch.end_offset();
        self.timestamp = batch.max_timestamp();
        self.end_decision(batch.base_offset());
        Ok(())
    }
}
