//! Walks the batches of a file, verifies checksums, and searches for batches after invalid bytes.
//!
//! Invalid bytes are a **torn tail** if a crash can have left them: they end the log, and no
//! complete batch follows. Everything else is damage: the bytes were valid once.
//!
//! One kind of crash looks like damage. The sectors of an unsynced write reach the disk in any
//! order, so a complete batch can follow sectors that were never written. Such sectors are near the
//! end of the log and contain only zeros, which a flipped bit would not cause. But a disk that
//! loses a sector later leaves the same pattern, and only kraftd's own state files tell the two
//! cases apart. So in a log that the Java controller wrote, a complete batch after invalid bytes
//! always counts as damage.

use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use kraftd_core::disk::control::decode;
use kraftd_core::records::batch::{
    BATCH_BYTES_MAX, Batch, BatchFault, BatchHeader, HEADER_BYTES, MAGIC, MAGIC_AT, PeekResult,
    peek,
};
use kraftd_core::records::control as wire;
use kraftd_core::types::Offset;

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs::File;

/// How many bytes are read at a time, unless a batch is larger.
const WINDOW_BYTES: u64 = 1 << 20;

/// The checksum budget, in bytes, for finding the next valid batch after invalid bytes. See
/// [`find_batch`].
pub(crate) const SEARCH_BYTES_MAX: u64 = 256 << 20;

/// The smallest unit that a disk writes. A page of the page cache has several sectors.
const SECTOR_BYTES: u64 = 512;

/// The most bytes that are written between two fsyncs. A sector that a crash left unwritten is
/// therefore at most this far from the end of the file.
const UNSYNCED_BYTES_MAX: u64 = 2 * BATCH_BYTES_MAX as u64;

/// What a [`BatchScan`] finds at its position.
#[derive(Debug)]
pub(crate) enum ScanResult {
    /// A batch with a valid checksum, and its position.
    Batch(u64, Batch),
    /// The end of the file, directly after the last batch.
    End,
    /// The position of bytes that are not a batch.
    Invalid(u64, BatchFault),
}

/// Reads the batches in `file[position..end]` one by one, and verifies their checksums.
#[derive(Debug)]
pub(crate) struct BatchScan<'a> {
    file: &'a File,
    position: u64,
    end: u64,
    /// The read buffer: the bytes from `position` on that were already read from the file.
    window: Bytes,
}

impl<'a> BatchScan<'a> {
    pub(crate) const fn new(file: &'a File, position: u64, end: u64) -> Self {
        Self {
            file,
            position,
            end,
            window: Bytes::new(),
        }
    }

    /// The position of the next batch or of invalid bytes.
    pub(crate) const fn position(&self) -> u64 {
        self.position
    }

    /// Advances by one batch. After `End` or `Invalid` the position does not change.
    pub(crate) fn next(&mut self) -> io::Result<ScanResult> {
        loop {
            let bytes_left = self.end - self.position;
            if bytes_left == 0 {
                return Ok(ScanResult::End);
            }

            let bytes_needed = match peek(&self.window) {
                PeekResult::Batch(_) => return Ok(self.take_batch()),
                PeekResult::Garbage(fault) => return Ok(ScanResult::Invalid(self.position, fault)),
                PeekResult::Partial { bytes_needed } => bytes_needed as u64,
            };

            if bytes_needed > bytes_left {
                return Ok(ScanResult::Invalid(self.position, BatchFault::Truncated));
            }
            let bytes = bytes_needed.max(WINDOW_BYTES).min(bytes_left);
            self.extend_window(usize::try_from(bytes).map_err(io::Error::other)?)?;
        }
    }

    /// Extends the window to `bytes`. Reuses its memory unless a batch still refers to it.
    fn extend_window(&mut self, bytes: usize) -> io::Result<()> {
        let bytes_read = self.window.len();
        let mut window = match std::mem::take(&mut self.window).try_into_mut() {
            Ok(window) => window,
            Err(shared_window) => {
                let mut window = BytesMut::with_capacity(bytes);
                window.extend_from_slice(&shared_window);
                window
            }
        };

        window.resize(bytes, 0);
        self.file
            .read_exact_at(&mut window[bytes_read..], self.position + bytes_read as u64)?;
        self.window = window.freeze();
        Ok(())
    }

    /// Verifies the complete batch at the start of the window, and advances past it if it is valid.
    fn take_batch(&mut self) -> ScanResult {
        let mut rest = self.window.clone();
        let verified_batch = match Batch::take_from(&mut rest) {
            Ok(Some(batch)) => batch.verify_crc().map(|()| batch),
            Ok(None) => Err(BatchFault::Truncated),
            Err(fault) => Err(fault),
        };

        let position = self.position;
        match verified_batch {
            Ok(batch) => {
                self.position += batch.size() as u64;
                self.window = rest;
                ScanResult::Batch(position, batch)
            }
            Err(fault) => ScanResult::Invalid(position, fault),
        }
    }
}

/// Reads exactly `bytes` bytes from `position`. It allocates that much, so the caller must limit
/// it.
pub(crate) fn read_at(file: &File, position: u64, bytes: u64) -> io::Result<Bytes> {
    let bytes = usize::try_from(bytes).map_err(io::Error::other)?;
    let mut buffer = vec![0; bytes];
    file.read_exact_at(&mut buffer, position)?;
    Ok(Bytes::from(buffer))
}

/// Searches `file[from..end]` for a batch with a valid checksum and a base offset of at least
/// `min_offset`. Length fields inside invalid bytes mean nothing, so every position is tried.
///
/// `budget` is the number of bytes that may still be checksummed. If a candidate exceeds it, the
/// search sets it to 0 and returns that candidate unverified. The caller then treats the invalid
/// bytes as damage rather than as a torn tail, which is the safe choice.
pub(crate) fn find_batch(
    file: &File,
    from: u64,
    end: u64,
    min_offset: Offset,
    budget: &mut u64,
) -> io::Result<Option<(u64, BatchHeader)>> {
    let mut start = skip_hole(file, from);
    while start + HEADER_BYTES as u64 <= end {
        let bytes = (end - start).min(WINDOW_BYTES);
        let window = read_at(file, start, bytes)?;
        let position_count = window.len() - HEADER_BYTES + 1;

        // Only a position with Kafka's magic byte in the right place can start a batch.
        let magic_bytes = &window[MAGIC_AT..MAGIC_AT + position_count];
        for index in memchr::memchr_iter(MAGIC as u8, magic_bytes) {
            let Ok(header) = BatchHeader::parse(&window[index..]) else {
                continue;
            };
            let position = start + index as u64;
            let size = header.size() as u64;
            if header.base_offset < min_offset || size > end - position {
                continue;
            }

            if size > *budget {
                *budget = 0;
                return Ok(Some((position, header)));
            }
            *budget -= size;
            let bytes = read_at(file, position, size)?;
            if Batch::parse(bytes).is_ok_and(|batch| batch.verify_crc().is_ok()) {
                return Ok(Some((position, header)));
            }
        }

        start = skip_hole(file, start + position_count as u64);
    }
    Ok(None)
}

/// The first position at or after `position` where a batch can start. Skips a hole in a sparse
/// file, which can be too large to read. A batch's leading zero bytes can lie in the hole, but its
/// magic byte cannot, so the result is up to `MAGIC_AT` bytes before the hole's end.
fn skip_hole(file: &File, position: u64) -> u64 {
    match file.next_data_position(position) {
        Some(data_position) => position.max(data_position.saturating_sub(MAGIC_AT as u64)),
        None => u64::MAX - HEADER_BYTES as u64, // The rest is a hole.
    }
}

/// A complete batch after invalid bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LaterBatch {
    /// The index of the batch's file among the files that were searched.
    pub(crate) file_index: usize,
    pub(crate) position: u64,
    pub(crate) offset: Offset,
    /// Whether the invalid bytes count as a torn write even though this batch follows them. They do
    /// if they are near the end of the log and contain sectors that were never written.
    pub(crate) is_torn: bool,
}

/// Searches for a complete batch after the invalid bytes at `position` in the first of `files`. The
/// files are in log order, each with its size. `expected_offset` is the offset that the batch at
/// `position` should have. See also [`find_batch`] for `budget`, and
/// `MetadataFile::has_commit_mark`.
pub(crate) fn find_later_batch(
    files: &[(&File, u64)],
    position: u64,
    expected_offset: Offset,
    has_commit_mark: bool,
    budget: &mut u64,
) -> io::Result<Option<LaterBatch>> {
    for (file_index, (file, bytes)) in files.iter().enumerate() {
        let from = if file_index == 0 { position + 1 } else { 0 };
        let Some((batch_position, header)) =
            find_batch(file, from, *bytes, expected_offset, budget)?
        else {
            continue;
        };

        let is_torn = has_commit_mark
            && has_unwritten_sector(file, *bytes, position..batch_position, expected_offset)?;
        return Ok(Some(LaterBatch {
            file_index,
            position: batch_position,
            offset: header.base_offset,
            is_torn,
        }));
    }
    Ok(None)
}

/// Whether a sector that overlaps `range` is all zeros, as if a crash had left it unwritten. `file`
/// is the last segment and has `size` bytes. The batch with the offset `expected_offset` belongs at
/// the start of `range`.
pub(crate) fn has_unwritten_sector(
    file: &File,
    size: u64,
    range: Range<u64>,
    expected_offset: Offset,
) -> io::Result<bool> {
    // A crash explains a zeroed sector only if the whole sector lies inside the file, and close
    // enough to its end to be part of the last unsynced write.
    let rest_of_sector = SECTOR_BYTES - range.start % SECTOR_BYTES;
    if !(rest_of_sector..=UNSYNCED_BYTES_MAX).contains(&(size - range.start)) {
        return Ok(false);
    }

    let end = range.end.next_multiple_of(SECTOR_BYTES).min(size);
    let bytes = read_at(file, range.start, end - range.start)?;
    let (first_sector, later_bytes) = bytes.split_at(rest_of_sector as usize);
    let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);

    // The first sector may hold only the first bytes of the batch, the high bytes of its base
    // offset, which are zeros anyway. So zeros there are suspicious only if the sector extends to a
    // nonzero byte of the offset, or to the magic byte.
    let offset_bytes = expected_offset.0.to_be_bytes();
    let must_have_content = first_sector.len() > MAGIC_AT
        || !is_zero(&offset_bytes[..first_sector.len().min(offset_bytes.len())]);
    let (later_sectors, _) = later_bytes.as_chunks::<{ SECTOR_BYTES as usize }>();
    let has_later_hole = later_sectors.iter().any(|sector| is_zero(sector));
    Ok((must_have_content && is_zero(first_sector)) || has_later_hole)
}

/// Decodes the records of a control batch that this release knows, with their offsets. An error
/// names `path` as the batch's file.
pub(crate) fn decode_control_records(
    path: &Path,
    batch: &Batch,
) -> Result<Vec<(Offset, wire::ControlRecord)>> {
    decode(batch).map_err(|(offset, reason)| {
        let what = format!(
            "{} has a control record at offset {offset} that this release cannot read: {reason}",
            path.display()
        );
        StorageFault::without_full_stop(FaultKind::Unsupported, path, &what)
    })
}

#[cfg(test)]
mod tests {
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::records::control::SnapshotFooter;
    use kraftd_core::types::{Epoch, Offset, Timestamp};

    use super::*;
    use crate::FaultKind;
    use crate::fs::Mode;
    use crate::tests::{batch, write_file};

    #[test]
    fn too_many_records_in_a_batch_are_rejected() {
        let path = Path::new("x.log");
        let batch = |count| {
            let mut builder = BatchBuilder::control(Offset(5), Epoch(1), Timestamp(1));
            for _ in 0..count {
                builder
                    .push_control(&SnapshotFooter::default().into())
                    .unwrap();
            }
            builder.build()
        };
        assert_eq!(
            decode_control_records(path, &batch(1000)).unwrap().len(),
            1000
        );
        let fault = decode_control_records(path, &batch(1001)).unwrap_err();
        assert_eq!(fault.kind, FaultKind::Unsupported);
        assert!(fault.to_string().contains("at offset 5"), "{fault}");
    }

    fn walk(bytes: &[u8]) -> (usize, ScanResult) {
        let (_dir, file) = write_file(bytes);
        let mut scan = BatchScan::new(&file, 0, bytes.len() as u64);
        let mut count = 0;
        loop {
            match scan.next().unwrap() {
                ScanResult::Batch(..) => count += 1,
                other => return (count, other),
            }
        }
    }

    #[test]
    fn batches_of_any_size_are_walked() {
        let sizes = [10, 3 << 20, 0, 1 << 20, 70];
        let mut bytes = Vec::new();
        for (offset, size) in sizes.iter().enumerate() {
            bytes.extend_from_slice(batch(offset as i64, 1, *size).bytes());
        }
        let (count, next) = walk(&bytes);
        assert_eq!(count, sizes.len());
        assert!(matches!(next, ScanResult::End));
    }

    #[test]
    fn walk_ends_at_first_invalid_batch() {
        let first = batch(0, 1, 10);
        let mut bytes = first.bytes().to_vec();
        bytes.extend_from_slice(batch(1, 1, 10).bytes());
        for cut in first.size() + 1..bytes.len() {
            let (count, next) = walk(&bytes[..cut]);
            assert_eq!(count, 1);
            assert!(matches!(next, ScanResult::Invalid(at, _) if at == first.size() as u64));
        }
        bytes[first.size() + 70] ^= 1;
        assert!(matches!(
            walk(&bytes).1,
            ScanResult::Invalid(_, BatchFault::BadCrc { .. })
        ));
    }

    /// A sparse file can be larger than the disk.
    #[test]
    fn batch_after_hole_of_any_size_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let file = File::open_as(&dir.path().join("file"), Mode::ReadWriteOrCreate).unwrap();
        let is_hole = |bytes| file.set_len(bytes).is_ok() && file.next_data_position(0).is_none();
        // A file system without holes or such sizes reads every zero.
        let end = if is_hole(1 << 40) { 1 << 40 } else { 8 << 20 };
        file.set_len(end).unwrap();
        let find = |end| {
            let mut budget = SEARCH_BYTES_MAX;
            let found = find_batch(&file, 7, end, Offset(0), &mut budget).unwrap();
            found.map(|(position, _)| position)
        };
        assert_eq!(find(end), None);
        // The first bytes of a batch at offset 0 are zeros, which may be in the hole.
        let good = batch(0, 1, 50);
        for position in [end - 9, end] {
            file.write_all_at(good.bytes(), position).unwrap();
            assert_eq!(find(position + good.size() as u64), Some(position));
            file.set_len(end - 4096).unwrap();
        }
    }

    #[test]
    fn batch_at_any_position_after_invalid_bytes_is_found() {
        let good = batch(7, 1, 50);
        for shift in [0, 1, 60, 4095, (1 << 20) - 61, (1 << 20) - 1, 1 << 20] {
            let mut bytes = vec![0xa5; shift];
            bytes.extend_from_slice(good.bytes());
            let (_dir, file) = write_file(&bytes);
            let end = bytes.len() as u64;
            let find = |end, offset| {
                let mut budget = SEARCH_BYTES_MAX;
                find_batch(&file, 0, end, Offset(offset), &mut budget).unwrap()
            };
            assert_eq!(find(end, 7).unwrap().0, shift as u64);
            assert!(find(end, 8).is_none());
            assert!(find(end - 1, 7).is_none());
        }
    }
}
