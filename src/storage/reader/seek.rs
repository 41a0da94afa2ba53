//! Finds a batch in a segment with the segment's `.index` file, so that a reader need not begin at
//! byte 0. The file is only a hint: it may be missing, outdated after a crash, or padded with zeros
//! by the Java controller.

use std::path::Path;

use kraftd_core::types::Offset;

use super::file::MetadataFile;
use super::scan::{BatchScan, ScanResult};
use crate::fs::{File, atomic};
use crate::log::index::Entry;
use crate::log::segment::log_path;

const ENTRY_BYTES: u64 = 8;

/// The index is used only if it lets the reader skip at least this many bytes. A scan from byte 0
/// gets that many with its first read anyway.
const SKIPPED_BYTES_MIN: u64 = 1 << 20;

/// The file position and the base offset of a valid batch in its segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLocation {
    pub(super) position: u64,
    /// The offset of the batch's first record.
    pub(super) offset: Offset,
}

/// Finds a batch of `segment` that begins at or before `offset`, with the index in the partition's
/// directory `dir`. `None` if the reader has to begin at byte 0.
pub(super) fn batch_before(
    dir: &Path,
    segment: &MetadataFile,
    offset: Offset,
) -> Option<BatchLocation> {
    if segment.bytes <= SKIPPED_BYTES_MIN {
        return None;
    }

    let base = segment.offset();
    let path = log_path(dir, base).with_extension("index");
    let index = atomic::open_if_present(&path).ok()??;
    let entry = last_entry_at_or_before(&index, offset.0.checked_sub(base.0)?)?;

    let position = u64::from(entry.position);
    if !(SKIPPED_BYTES_MIN..segment.bytes).contains(&position) {
        return None;
    }

    // The index may be wrong, so check that a valid batch is at that position and begins at or
    // before `offset`.
    let mut scan = BatchScan::new(&segment.file, position, segment.bytes);
    let Ok(ScanResult::Batch(_, batch)) = scan.next() else {
        return None;
    };
    let is_before = (base..=offset).contains(&batch.base_offset());
    is_before.then_some(BatchLocation {
        position,
        offset: batch.base_offset(),
    })
}

/// Binary search for the last index entry whose relative offset is at most `relative_offset`.
fn last_entry_at_or_before(index: &File, relative_offset: i64) -> Option<Entry> {
    let mut candidates = 0..index.metadata().ok()?.bytes / ENTRY_BYTES;
    let mut best_entry = None;

    while !candidates.is_empty() {
        let middle = candidates.start.midpoint(candidates.end);
        let entry = read_entry(index, middle)?;
        let is_padding = entry.position == 0;
        if is_padding || i64::from(entry.relative_offset) > relative_offset {
            candidates.end = middle;
        } else {
            best_entry = Some(entry);
            candidates.start = middle + 1;
        }
    }
    best_entry
}

fn read_entry(index: &File, number: u64) -> Option<Entry> {
    let mut bytes = [0; ENTRY_BYTES as usize];
    index.read_exact_at(&mut bytes, number * ENTRY_BYTES).ok()?;

    let entry_bits = u64::from_be_bytes(bytes);
    Some(Entry {
        relative_offset: (entry_bits >> 32) as u32,
        position: entry_bits as u32,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::log::index::{Index, IndexFiles};
    use crate::reader::Cursor;
    use crate::tests::batch;

    const BASE: Offset = Offset(1_000);
    const BATCH_BYTES: usize = 100_000;

    /// Writes a segment of 50 batches with one record each, and returns its index.
    fn write_segment(dir: &Path) -> Vec<u8> {
        let (mut bytes, mut index) = (Vec::new(), Index::new(BASE));
        for offset in BASE.0..BASE.0 + 50 {
            let batch = batch(offset, 1, BATCH_BYTES);
            index.push(batch.header(), bytes.len() as u64);
            bytes.extend_from_slice(batch.bytes());
        }

        let log = log_path(dir, BASE);
        fs::write(&log, bytes).unwrap();
        IndexFiles::create(&log, &index).unwrap();
        fs::read(log.with_extension("index")).unwrap()
    }

    #[test]
    fn index_is_used_only_if_it_leads_to_an_earlier_batch() {
        let dir = tempfile::tempdir().unwrap();
        let log = log_path(dir.path(), BASE);
        let index = write_segment(dir.path());
        let segment = MetadataFile::open_segment(&log, Some(BASE))
            .unwrap()
            .unwrap();

        let entry =
            |relative: u32, position: u64| (u64::from(relative) << 32 | position).to_be_bytes();
        let batch_size = segment.bytes / 50;
        for (content, found) in [
            (index.clone(), Some(1_040)),
            ([&index[..], &[0; 8_000]].concat(), Some(1_040)),
            (index[..20 * 8 + 3].to_vec(), Some(1_020)),
            (entry(30, 30 * batch_size + 1).to_vec(), None),
            (entry(30, 45 * batch_size).to_vec(), None),
            (entry(30, 70 * batch_size).to_vec(), None),
            (Vec::new(), None),
        ] {
            fs::write(log.with_extension("index"), content).unwrap();
            let first = batch_before(dir.path(), &segment, Offset(1_040));
            assert_eq!(first.map(|place| place.offset.0), found);

            let read = Cursor::new(dir.path()).read(Offset(1_040), Offset(1_041));
            assert_eq!(read.unwrap()[0].base_offset(), Offset(1_040));
        }
    }

    #[test]
    fn cursor_does_not_read_the_log_before_its_offset() {
        let dir = tempfile::tempdir().unwrap();
        write_segment(dir.path());
        let log = log_path(dir.path(), BASE);
        let mut bytes = fs::read(&log).unwrap();
        bytes[..BATCH_BYTES].fill(0xff);
        fs::write(&log, bytes).unwrap();

        let read = Cursor::new(dir.path()).read(Offset(1_040), Offset(1_042));
        assert_eq!(read.unwrap().len(), 2);
    }
}
