//! Loads the image of a snapshot file.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use anyhow::{Context as _, anyhow};
use kraftd_core::disk::StoredSnapshot;
use kraftd_core::image::Image;
use kraftd_core::image::replayer::{BadRecord, OnFault, Replayer, SkippedRecords, Visitor};
use kraftd_core::node::{Event, FailedSnapshotLoad, ReplayedSnapshot};
use kraftd_core::records::{DecodeError, VersionedRecord};
use kraftd_core::types::{Offset, OffsetAndEpoch};
use kraftd_storage::named::NamedPath;
use kraftd_storage::reader::read_ahead;
use kraftd_storage::snapshot::{self, SnapshotFile};

use super::progress::SnapshotLoadProgress;
use super::thread;

pub(super) const PANIC: &str = "Loading a snapshot panicked, which is a bug";

/// Runs [`load_whole`] on a new thread, and passes the result to `notify`.
pub(super) fn spawn_load(
    dir: PathBuf,
    id: OffsetAndEpoch,
    skips: bool,
    notify: impl FnOnce(Event) + Clone + Send + 'static,
) {
    let notify = move |loaded: anyhow::Result<ReplayedSnapshot>| {
        // The core only logs the error.
        let loaded = loaded.map_err(|error| FailedSnapshotLoad {
            id,
            reason: format!("{error:#}"),
        });
        notify(Event::SnapshotLoaded(loaded.map(Box::new)));
    };

    let notify_from_thread = notify.clone();
    let spawned = thread::spawn("kraftd-load", move || {
        let loaded = catch_unwind(AssertUnwindSafe(|| load_whole(&dir, id, skips)));
        notify_from_thread(loaded.unwrap_or_else(|_| Err(anyhow!(PANIC))));
    });
    if let Err(error) = spawned {
        notify(Err(error).context("Cannot start a thread to load a snapshot"));
    }
}

/// Loads the image and everything else that a running node needs from the snapshot `id` in the
/// partition's directory. The clock only paces its log lines.
///
/// # Errors
/// The file and what is wrong with it. With `skips`, records that cannot be applied are counted.
pub fn load_whole<'a>(
    dir: impl Into<NamedPath<'a>>,
    id: OffsetAndEpoch,
    skips: bool,
) -> anyhow::Result<ReplayedSnapshot> {
    let dir = dir.into();
    let path = snapshot::path(dir.path, id);
    let file = SnapshotFile::open(&path)?.with_display_path(dir.name_of(&path));
    let summary = file.verify()?;
    let (image, skipped_records) = load(dir, id, skips)?;

    Ok(ReplayedSnapshot {
        stored: StoredSnapshot {
            id,
            bytes: file.bytes(),
            last_timestamp: Some(summary.last_timestamp),
        },
        image,
        skipped_records,
        control_records: summary.control_records,
    })
}

/// The records of one batch, or why they cannot be used.
#[derive(Default)]
struct DecodedBatch {
    /// The position of the batch in the file.
    position: u64,
    /// The number of the first record in the snapshot.
    first_number: Offset,
    records: Vec<Result<VersionedRecord, DecodeError>>,
}

/// Replays the snapshot `id` of the partition's directory from the empty image. A second thread
/// reads and decodes meanwhile. This one builds the image, so it can reuse the image's memory.
///
/// # Errors
/// The file and the record that is unknown or invalid. With `skips`, such records are only counted.
pub(super) fn load<'a>(
    dir: impl Into<NamedPath<'a>>,
    id: OffsetAndEpoch,
    skips: bool,
) -> anyhow::Result<(Image, Option<SkippedRecords>)> {
    let dir = dir.into();
    let path = snapshot::path(dir.path, id);
    let name = dir.name_of(&path);
    let file = SnapshotFile::open(&path)?.with_display_path(name.clone());
    let file_name = || name.display().to_string();

    let mut batches = file.batches();
    let mut end = 0;
    let mut loading = SnapshotLoadProgress::start(file.bytes());
    let mut replayer = Replayer::empty(if skips { OnFault::Skip } else { OnFault::Stop });
    let decode = |decoded: &mut DecodedBatch| {
        // Batches follow one another without a gap.
        decoded.position = end;
        // Take the records out of the buffer: `read_ahead` also replays it after the end of the
        // file or an error, and it must be empty then.
        let mut records = std::mem::take(&mut decoded.records);
        let Some(batch) = batches.next().transpose()? else {
            return Ok(false);
        };
        end += batch.size() as u64;

        batch.decode_into(&mut records).with_context(file_name)?;
        records.iter_mut().for_each(reject_transaction_mark);
        decoded.first_number = batch.base_offset();
        decoded.records = records;
        Ok(true)
    };

    read_ahead(decode, |batch| {
        loading.at(batch.position, replayer.image().partition_count());
        replay(&mut replayer, batch, id.offset.prev()).with_context(file_name)
    })?;

    let skipped_records = replayer.skipped_records().cloned();
    Ok((replayer.into_image(), skipped_records))
}

fn reject_transaction_mark(decoded: &mut Result<VersionedRecord, DecodeError>) {
    if let Ok(VersionedRecord { record, .. }) = decoded
        && record.is_transaction_mark()
    {
        *decoded = Err(DecodeError::TransactionInSnapshot(record.name()));
    }
}

/// The number of a record in the snapshot, where all records have the same offset.
struct RecordNumber(Offset);

impl Visitor for RecordNumber {
    fn skip(&mut self, bad: &BadRecord) -> String {
        format!("record {} of the snapshot: {}", self.0, bad.cause)
    }
}

fn replay(replayer: &mut Replayer, batch: &DecodedBatch, offset: Offset) -> anyhow::Result<()> {
    let numbers = (0..).map(|index| batch.first_number.plus(index));
    let numbered_records = Vec::from_iter(numbers.zip(&batch.records));
    replayer.replay_in_bulk(
        &numbered_records,
        |(_, decoded)| Some((&decoded.as_ref().ok()?.record, offset)),
        |replayer, (number, decoded)| {
            let record = decoded.as_ref().map(|versioned| &versioned.record);
            let replayed = replayer.visit(record, offset, &mut RecordNumber(*number));
            replayed.map_err(|bad| {
                let position = batch.position;
                let why = bad.cause;
                anyhow!("record {number} of the snapshot, in the batch at byte {position}: {why}")
            })
        },
    )
}

#[cfg(test)]
mod tests {
    use kraftd_core::records::{BeginTransactionRecord, EndTransactionRecord, Record};
    use kraftd_core::types::{Epoch, Timestamp};
    use kraftd_storage::snapshot::SnapshotWriter;

    use super::*;

    #[test]
    fn transaction_marks_are_rejected() {
        let id = OffsetAndEpoch {
            offset: Offset(9),
            epoch: Epoch(2),
        };
        let begin = Record::from(BeginTransactionRecord::default());
        let end = Record::from(EndTransactionRecord::default());
        for (marks, allowed) in [
            (vec![], true),
            (vec![begin.clone()], false),
            (vec![begin, end.clone()], false),
            (vec![end], false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let mut writer =
                SnapshotWriter::create(dir.path(), id, Timestamp(1), Timestamp(1), &[]).unwrap();
            for mark in marks {
                writer.push(&mark.at(0)).unwrap();
            }
            writer.finish().unwrap();
            match load(dir.path(), id, false) {
                Ok(_) => assert!(allowed),
                Err(error) => {
                    let sentence = format!("{error:#}");
                    assert!(!allowed, "{sentence}");
                    assert!(sentence.contains("is invalid in a snapshot"), "{sentence}");
                }
            }
        }
    }

    #[test]
    fn changed_bytes_are_rejected() {
        let id = OffsetAndEpoch {
            offset: Offset(64),
            epoch: Epoch(0),
        };
        let recorded = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/fixtures/4.4.0/formatted/standalone/__cluster_metadata-0/",
            "00000000000000000000-0000000000.checkpoint"
        );
        let good = std::fs::read(recorded).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let path = snapshot::path(dir.path(), id);
        std::fs::write(&path, &good).unwrap();
        load(dir.path(), id, false).unwrap();
        for at in 0..good.len() {
            for mask in [0x01, 0x80, 0xff] {
                let mut bytes = good.clone();
                bytes[at] ^= mask;
                std::fs::write(&path, &bytes).unwrap();
                // No checksum covers the epoch of a batch, but the file's name has it, too.
                let error = load(dir.path(), id, false).expect_err("must be refused");
                let sentence = format!("{error:#}");
                assert!(sentence.contains(path.to_str().unwrap()), "{sentence}");
                assert!(!sentence.contains('\n'), "{sentence}");
            }
            std::fs::write(&path, &good[..at]).unwrap();
            assert!(load(dir.path(), id, false).is_err(), "cut at {at}");
        }
    }
}
