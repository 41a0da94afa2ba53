//! Reads and damages the files of a broker's replica.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, Bytes};
use kafka_protocol::records::RecordBatchDecoder;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::types::{Epoch, Offset, Timestamp};

/// From the header of a batch.
pub(crate) struct Batch {
    pub(crate) position: usize,
    /// The offset after its records.
    pub(crate) end: i64,
    pub(crate) epoch: i32,
    pub(crate) bytes: i64,
}

/// The segments in a replica's folder with their first offsets, in order.
pub(crate) fn list(folder: &Path) -> Vec<(i64, PathBuf)> {
    let files = fs::read_dir(folder).expect("a replica").flatten();
    let mut all = Vec::from_iter(files.filter_map(|it| {
        let first = it
            .file_name()
            .to_str()?
            .strip_suffix(".log")?
            .parse()
            .ok()?;
        Some((first, it.path()))
    }));
    all.sort();
    all
}

/// None if the broker has just deleted the segment.
pub(crate) fn batches(segment: &Path) -> Vec<Batch> {
    let (bytes, mut position, mut all) = (fs::read(segment).unwrap_or_default(), 0, Vec::new());
    while let Some(mut header) = bytes.get(position..position + 27) {
        let (first, length, epoch) = (header.get_i64(), header.get_u32(), header.get_i32());
        // The version, the checksum and the attributes.
        header.advance(7);
        let end = first + i64::from(header.get_i32()) + 1;
        all.push(Batch {
            position,
            end,
            epoch,
            bytes: 12 + i64::from(length),
        });
        position += 12 + length as usize;
    }
    all
}

/// The offset and the timestamp of each message.
pub(crate) fn timestamps(segment: &Path) -> Vec<(i64, i64)> {
    let mut bytes = Bytes::from(fs::read(segment).unwrap_or_default());
    let mut all = Vec::new();
    // The last batch can be incomplete.
    while let Ok(batch) = RecordBatchDecoder::decode(&mut bytes) {
        all.extend(
            batch
                .records
                .iter()
                .map(|record| (record.offset, record.timestamp)),
        );
    }
    all
}

/// Loses the end of the segment before the last one, as a power cut does just after a roll. The
/// last segment stays, but is empty.
pub(crate) fn leave_hole(folder: &Path, from: i64) {
    let all = list(folder);
    let [.., (_, old), (_, new)] = &all[..] else {
        panic!("no roll in {all:?}");
    };
    let lost = batches(old).into_iter().find(|batch| batch.end > from);
    for (segment, length) in [(old, lost.expect("a longer segment").position), (new, 0)] {
        let file = fs::File::options().write(true).open(segment);
        file.and_then(|file| file.set_len(length as u64))
            .expect("a writable file");
    }
}

/// Appends messages as a leader has them before a follower fetches.
pub(crate) fn add_tail(folder: &Path, count: usize) {
    let (_, segment) = list(folder).pop().expect("a segment");
    let last = batches(&segment).pop().expect("a batch");
    let mut batch = BatchBuilder::data(Offset(last.end), Epoch(last.epoch), Timestamp(0));
    for _ in 0..count {
        batch.push(None, Some(b"unacknowledged"));
    }
    let mut bytes = fs::read(&segment).expect("a segment");
    bytes.extend(batch.build().into_bytes());
    fs::write(segment, bytes).expect("a writable file");
}

/// Cuts the last segment as a power cut does: within the first batch that reaches beyond `end`.
pub(crate) fn cut(folder: &Path, end: i64) {
    let (_, segment) = list(folder).pop().expect("a segment");
    let torn = batches(&segment).into_iter().find(|it| it.end > end);
    let length = torn.expect("a longer log").position as u64 + 30;
    let file = fs::File::options().write(true).open(segment);
    file.and_then(|it| it.set_len(length))
        .expect("a writable file");
}

/// The same within the last batch, which can be in an earlier segment.
pub(crate) fn cut_last_batch(folder: &Path) {
    let (_, segment) = list(folder).pop().expect("a segment");
    match batches(&segment).pop() {
        Some(last) => cut(folder, last.end - 1),
        None => {
            fs::remove_file(segment).expect("a writable folder");
            cut_last_batch(folder);
        }
    }
}
