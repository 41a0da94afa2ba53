//! Reads a growing log from an offset on, without scanning it again for each new batch.

use std::path::{Path, PathBuf};

use kraftd_core::records::batch::Batch;
use kraftd_core::types::Offset;

use super::file::MetadataFile;
use super::scan::{BatchScan, ScanResult};
use super::seek;
use crate::fault::{IoContext as _, Result};
use crate::listing;
use crate::log::segment::log_path;

/// A read stops adding batches once they have this many bytes in total.
const READ_BYTES_MAX: usize = 1 << 20;

/// A read position in the log of a running node.
#[derive(Debug)]
pub struct Cursor {
    dir: PathBuf,
    /// The segment that is being read, and the file position of its next batch.
    segment_position: Option<(MetadataFile, u64)>,
}

impl Cursor {
    /// Creates a cursor for the log in the partition's directory `dir`.
    pub fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_path_buf(),
            segment_position: None,
        }
    }

    /// Reads the next batches from the offset `start_offset` up to `end_offset` (exclusive).
    /// Returns none if they are not written yet, or already deleted. `start_offset` must not
    /// decrease between calls, and the records below `end_offset` must be committed.
    pub fn read(&mut self, start_offset: Offset, end_offset: Offset) -> Result<Vec<Batch>> {
        let batches = self.read_segment(start_offset, end_offset)?;
        if !batches.is_empty() || start_offset >= end_offset {
            return Ok(batches);
        }

        // The open segment does not have `start_offset`, so look for the one that does.
        let segment_bases = listing::list(&self.dir)?.segment_bases.into_iter();
        let current_base = self
            .segment_position
            .as_ref()
            .map(|(segment, _)| segment.offset());
        let base = segment_bases.filter(|base| *base <= start_offset).max();
        // Reopen the segment that is already open only if `start_offset` is its base offset. Then
        // it had no committed record so far, so a truncation may have replaced it with a new file
        // of the same name.
        let Some(base) = base.filter(|base| Some(*base) != current_base || *base == start_offset)
        else {
            return Ok(batches);
        };

        let segment = MetadataFile::open_segment(&log_path(&self.dir, base), Some(base))?;
        self.segment_position = segment.map(|segment| {
            let start_batch = seek::batch_before(&self.dir, &segment, start_offset);
            (segment, start_batch.map_or(0, |place| place.position))
        });
        self.read_segment(start_offset, end_offset)
    }

    fn read_segment(&mut self, mut start_offset: Offset, end_offset: Offset) -> Result<Vec<Batch>> {
        let mut batches = Vec::new();
        let mut bytes = 0;
        let Some((MetadataFile { file, path, .. }, position)) = &mut self.segment_position else {
            return Ok(batches);
        };

        let size = file.metadata().context("read", path)?.bytes;
        let mut scan = BatchScan::new(file, *position, size.max(*position));
        while start_offset < end_offset && bytes < READ_BYTES_MAX {
            let scan_result = match scan.next() {
                // The node has truncated uncommitted records since the size was read.
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => break,
                scan_result => scan_result.context("read", path)?,
            };
            let ScanResult::Batch(_, batch) = scan_result else {
                break;
            };
            if batch.base_offset() > start_offset || batch.end_offset() > end_offset {
                break;
            }

            *position = scan.position();
            if batch.end_offset() > start_offset {
                start_offset = batch.end_offset();
                bytes += batch.size();
                batches.push(batch);
            }
        }
        Ok(batches)
    }
}
