//! Reads a growing log from an offset on, without scanning it again for each new batch.

use std::path::{Path, PathBuf};

use kraftd_core::records::batch::Batch;
use kraftd_core::types::Offset;

use super::file::MetadataFile;
use super::scan::{BatchScan, ScanResult};
use super::seek;
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::listing;
use crate::storage::log::segment::log_path;

/// The size limit of one read. The batch that reaches it is the last one returned.
const READ_BYTES_MAX: usize = 1 << 20;

/// A read position in the log of a running node.
#[derive(Debug)]
pub struct Cursor {
    dir: PathBuf,
    /// The segment that is being read, and the file position of its next batch.
    place: Option<(MetadataFile, u64)>,
}

impl Cursor {
    /// Creates a cursor for the log in the partition's directory `dir`.
    pub fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_path_buf(),
            place: None,
        }
    }

    /// Reads the next batches from the offset `from` up to `until` (exclusive). Returns none if
    /// they are not written yet, or already deleted. `from` must not decrease between calls, and
    /// the records below `until` must be committed.
    pub fn read(&mut self, from: Offset, until: Offset) -> Result<Vec<Batch>> {
        let batches = self.read_segment(from, until)?;
        if !batches.is_empty() || from >= until {
            return Ok(batches);
        }

        // The open segment does not have `from`, so look for the one that does.
        let bases = listing::list(&self.dir)?.logs.into_iter();
        let current = self.place.as_ref().map(|(segment, _)| segment.offset());
        let base = bases.filter(|base| *base <= from).max();
        // Open the current segment again only if it has no committed record yet: a truncation may
        // have replaced it.
        let Some(base) = base.filter(|base| Some(*base) != current || *base == from) else {
            return Ok(batches);
        };

        let segment = MetadataFile::segment(&log_path(&self.dir, base), Some(base))?;
        self.place = segment.map(|segment| {
            let first = seek::batch_before(&self.dir, &segment, from);
            (segment, first.map_or(0, |place| place.position))
        });
        self.read_segment(from, until)
    }

    fn read_segment(&mut self, mut from: Offset, until: Offset) -> Result<Vec<Batch>> {
        let mut batches = Vec::new();
        let mut bytes = 0;
        let Some((MetadataFile { file, path, .. }, position)) = &mut self.place else {
            return Ok(batches);
        };

        let size = file.metadata().context("read", path)?.bytes;
        let mut scan = BatchScan::new(file, *position, size.max(*position));
        while from < until && bytes < READ_BYTES_MAX {
            let next = match scan.next() {
                // The node has truncated uncommitted records since the size was read.
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => break,
                next => next.context("read", path)?,
            };
            let ScanResult::Batch(_, batch) = next else {
                break;
            };
            if batch.base_offset() > from || batch.end_offset() > until {
                break;
            }

            *position = scan.position();
            if batch.end_offset() > from {
                from = batch.end_offset();
                bytes += batch.size();
                batches.push(batch);
            }
        }
        Ok(batches)
    }
}
