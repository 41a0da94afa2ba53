//! Reads and damages the files of a broker's replica.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Buf as _;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::types::{Epoch, Offset, Timestamp};

/// From the header of a batch.
pub(crate) struct Batch {
    pub(crate) position: usize,
    pub(crate) first: i64,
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
            first,
            end,
            epoch,
            bytes: 12 + i64::from(length),
        });
        position += 12 + length as usize;
    }
    all
}

/// Loses the end of the segment before the last one, as a power cut does just after a roll. The
/// last segment stays, but is empty.
pub(crate) fn leave_hole(folder: &Path, from: i64) {
    cut_previous_segment(folder, from);
    let (_, last) = list(folder).pop().expect("a segment");
    truncate(&last, 0);
}

/// Loses the end of the segment before the last one.
pub(crate) fn cut_previous_segment(folder: &Path, from: i64) {
    let all = list(folder);
    let [.., (_, previous), _] = &all[..] else {
        panic!("no roll in {all:?}");
    };
    let lost = batches(previous).into_iter().find(|batch| batch.end > from);
    truncate(previous, lost.expect("a longer segment").position);
}

pub(crate) fn lose_last_segment(folder: &Path) {
    let (_, last) = list(folder).pop().expect("a segment");
    fs::remove_file(last).expect("a writable folder");
}

fn truncate(segment: &Path, length: usize) {
    let file = fs::File::options().write(true).open(segment);
    file.and_then(|file| file.set_len(length as u64))
        .expect("a writable file");
}

/// The broker will recover all its segments, as if it had flushed none.
pub(crate) fn forget_flushes(disk: &Path) {
    fs::write(disk.join("recovery-point-offset-checkpoint"), "0\n0\n").expect("a writable disk");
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
    truncate(&segment, torn.expect("a longer log").position + 30);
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
