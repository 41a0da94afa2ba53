//! The changes that an observer has seen at the brokers, in the format of a metadata log. So the
//! timeline and the pages read them like any log. The offsets are the journal's own.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anyhow::Context as _;
use kraftd_core::node::PublishedState;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{NoOpRecord, Record, VersionedRecord};
use kraftd_core::types::format::age_ms;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};
use kraftd_storage::copy::CopiedSegment;
use kraftd_storage::snapshot::SnapshotWriter;
use tempfile::TempDir;

/// The id of the snapshot with the first state. A log from offset 0 would claim the whole history.
const FIRST_SNAPSHOT_ID: OffsetAndEpoch = OffsetAndEpoch {
    offset: Offset(1),
    epoch: Epoch(1),
};
const BATCH_RECORDS: usize = 2_000;
/// After this time without changes, the journal gets a no-op record, which shows that its state is
/// still current.
const NO_OP_INTERVAL_MS: u64 = 5_000;
const JOURNAL_BYTES_MAX: u64 = 256 << 20;

pub(super) struct Journal {
    dir: TempDir,
    segment: CopiedSegment,
    end: Offset,
    time: Timestamp,
}

impl Journal {
    /// Creates a journal in a new directory below `parent`. `state` has the encoded records of the
    /// first image.
    pub(super) fn create(
        parent: &Path,
        state: Vec<Vec<u8>>,
        time: Timestamp,
    ) -> anyhow::Result<Self> {
        // A cleaner of temporary files may have removed the empty directory.
        let _ = DirBuilder::new().mode(0o700).create(parent);
        let dir = tempfile::tempdir_in(parent)
            .with_context(|| format!("Cannot write to {}", parent.display()))?;

        let mut snapshot = SnapshotWriter::create(dir.path(), FIRST_SNAPSHOT_ID, time, time, &[])?;
        for bytes in state {
            snapshot.push(&VersionedRecord::decode(&bytes)?)?;
        }
        snapshot.finish()?;

        let segment = CopiedSegment::create(dir.path(), FIRST_SNAPSHOT_ID.offset)?;
        Ok(Self {
            dir,
            segment,
            end: FIRST_SNAPSHOT_ID.offset,
            time,
        })
    }

    pub(super) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.segment.bytes() > JOURNAL_BYTES_MAX
    }

    pub(super) fn append(
        &mut self,
        mut records: Vec<Vec<u8>>,
        time: Timestamp,
    ) -> anyhow::Result<()> {
        let needs_record =
            self.end == FIRST_SNAPSHOT_ID.offset || age_ms(self.time, time) >= NO_OP_INTERVAL_MS;
        if records.is_empty() && needs_record {
            records.extend(Record::from(NoOpRecord::default()).at(0).encode());
        }

        for values in records.chunks(BATCH_RECORDS) {
            let mut batch = BatchBuilder::data(self.end, FIRST_SNAPSHOT_ID.epoch, time);
            for value in values {
                batch.push(None, Some(value));
            }
            let batch = batch.build();
            self.segment.append(batch.bytes())?;
            (self.end, self.time) = (batch.end_offset(), time);
        }
        Ok(())
    }

    /// The extent of the journal, as readers see it. The caller adds the image.
    pub(super) fn published(&self) -> PublishedState {
        PublishedState {
            end: self.end,
            last_epoch: FIRST_SNAPSHOT_ID.epoch,
            last_timestamp: self.time,
            log_start: FIRST_SNAPSHOT_ID.offset,
            is_current: true,
            ..PublishedState::empty()
        }
    }
}
