//! The structure of a checkpoint (KIP-630). Its first record is the only header, its last record is
//! a footer, and every batch has the epoch that the file name has.

use kraftd_core::records::batch::Batch;
use kraftd_core::records::control::ControlRecord;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

/// The highest valid offset in a checkpoint's file name. No log ever reaches a higher one.
pub(crate) const OFFSET_MAX: Offset = Offset(i64::MAX >> 1);

/// The way in which a batch violates the structure of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StructureError {
    #[error("a batch follows the footer")]
    BatchAfterFooter,
    #[error(
        "a batch has epoch {batch_epoch}, but the file name has epoch {name_epoch}: if the file \
         was renamed or copied, move it away"
    )]
    EpochMismatch {
        batch_epoch: Epoch,
        name_epoch: Epoch,
    },
    #[error("the first record is not a header")]
    MissingHeader,
    #[error("the file name has offset {0}, which no log reaches: move the file away")]
    OffsetTooLarge(Offset),
    #[error("there is a second header")]
    SecondHeader,
}

/// Checks the structure of a checkpoint (header, footer and epoch), one batch after the other.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckpointStructure {
    id: OffsetAndEpoch,
    has_header: bool,
    has_footer: bool,
}

impl CheckpointStructure {
    pub(crate) const fn new(id: OffsetAndEpoch) -> Self {
        Self {
            id,
            has_header: false,
            has_footer: false,
        }
    }

    /// Whether the last record was the footer.
    pub(crate) const fn is_complete(self) -> bool {
        self.has_footer
    }

    /// Checks that `batch` may be the next batch of the checkpoint.
    pub(crate) fn check(&mut self, batch: &Batch) -> Result<(), StructureError> {
        if self.id.offset > OFFSET_MAX {
            return Err(StructureError::OffsetTooLarge(self.id.offset));
        }
        if batch.epoch() != self.id.epoch {
            return Err(StructureError::EpochMismatch {
                batch_epoch: batch.epoch(),
                name_epoch: self.id.epoch,
            });
        }
        if self.has_footer {
            return Err(StructureError::BatchAfterFooter);
        }

        let is_first = !std::mem::replace(&mut self.has_header, true);
        if !batch.is_control() {
            return if is_first {
                Err(StructureError::MissingHeader)
            } else {
                Ok(())
            };
        }

        // Check the records one by one instead of collecting them, because a small compressed batch
        // can contain millions.
        for (index, record) in batch.records().enumerate() {
            let control = record.ok().and_then(|record| {
                ControlRecord::decode(record.key.as_ref(), record.value.as_ref()).ok()
            });
            let is_header = matches!(control, Some(ControlRecord::SnapshotHeader(_)));
            let must_be_header = is_first && index == 0;
            if must_be_header && !is_header {
                return Err(StructureError::MissingHeader);
            }
            if is_header && !must_be_header {
                return Err(StructureError::SecondHeader);
            }
            self.has_footer = matches!(control, Some(ControlRecord::SnapshotFooter(_)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::records::control::{KRaftVersion, SnapshotFooter, SnapshotHeader};
    use kraftd_core::types::Timestamp;

    use super::*;

    /// One string for each batch, one letter for each record: header, footer, other control record,
    /// data.
    fn check(batches: &[&str]) -> Result<bool, StructureError> {
        let id = OffsetAndEpoch {
            offset: Offset(5),
            epoch: Epoch(1),
        };
        let mut frame = CheckpointStructure::new(id);
        for letters in batches {
            let (offset, time) = (Offset(0), Timestamp(1));
            let mut builder = match *letters {
                "d" => BatchBuilder::data(offset, id.epoch, time),
                _ => BatchBuilder::control(offset, id.epoch, time),
            };
            for letter in letters.chars() {
                let control: ControlRecord = match letter {
                    'h' => SnapshotHeader::default().into(),
                    'f' => SnapshotFooter::default().into(),
                    'c' => KRaftVersion::default().into(),
                    _ => {
                        builder.push(None, Some(b"x"));
                        continue;
                    }
                };
                builder.push_control(&control).unwrap();
            }
            frame.check(&builder.build())?;
        }
        Ok(frame.is_complete())
    }

    #[test]
    fn checkpoint_has_one_header_first_and_a_footer_last() {
        for complete in [&["h", "d", "f"][..], &["hc", "d", "d", "f"], &["hcf"]] {
            assert_eq!(check(complete), Ok(true), "{complete:?}");
        }
        for part in [&[][..], &["h"], &["h", "d"], &["h", "fc"]] {
            assert_eq!(check(part), Ok(false), "{part:?}");
        }
        for invalid in [
            &["d"][..],
            &["c"],
            &["ch"],
            &["f"],
            &["hh"],
            &["hch", "f"],
            &["h", "h", "f"],
            &["h", "d", "fh"],
            &["h", "f", "d"],
            &["h", "f", "f"],
        ] {
            assert!(check(invalid).is_err(), "{invalid:?}");
        }
    }
}
