//! Reads the growing log of another process, which may truncate that log at any time.

use std::path::{Path, PathBuf};

use kraftd_core::records::batch::Batch;
use kraftd_core::types::Offset;

use super::file::MetadataFile;
use super::scan::{BatchScan, ScanResult};
use crate::fault::{IoContext as _, Result};
use crate::log::segment::log_path;

/// A read stops adding batches once they span this many bytes.
const READ_BYTES_MAX: u64 = 1 << 20;

/// A read position in the log of another process. It reopens the segment for each read, so it never
/// reads from a deleted file.
#[derive(Debug)]
pub struct Tail {
    dir: PathBuf,
    /// The base offset of the segment that is being read.
    segment: Offset,
    /// The last batch that was read from the segment, with its file position.
    last_batch: Option<(u64, Batch)>,
    /// Whether the last read found no batch, but bytes that are invalid or not completely written
    /// yet.
    pub is_at_invalid_bytes: bool,
}

/// Batches that follow each other in one segment, each with its position.
type Batches = Vec<(u64, Batch)>;

impl Tail {
    /// Starts at the segment with the base offset `segment` in the partition's directory `dir`.
    pub fn new(dir: &Path, segment: Offset) -> Self {
        Self {
            dir: dir.to_path_buf(),
            segment,
            last_batch: None,
            is_at_invalid_bytes: false,
        }
    }

    /// The base offset of the segment from which the last batches were read.
    pub const fn segment(&self) -> Offset {
        self.segment
    }

    /// Reads the next complete batches. `None` if the log no longer has the last batch that was
    /// read, because it was truncated or deleted.
    pub fn read(&mut self) -> Result<Option<Batches>> {
        let new_batches = self.read_segment()?;

        // If the segment has nothing new, the log may have rolled to the next one.
        if let (Some([]), Some((_, last_batch))) = (new_batches.as_deref(), &self.last_batch) {
            let mut next_segment_tail = Self::new(&self.dir, last_batch.end_offset());
            if let Some(batches) = next_segment_tail
                .read_segment()?
                .filter(|batches| !batches.is_empty())
            {
                *self = next_segment_tail;
                return Ok(Some(batches));
            }
        }
        Ok(new_batches)
    }

    fn read_segment(&mut self) -> Result<Option<Batches>> {
        let path = log_path(&self.dir, self.segment);
        let Some(segment) = MetadataFile::open_segment(&path, Some(self.segment))? else {
            return Ok(None);
        };
        let start = self
            .last_batch
            .as_ref()
            .map_or(0, |(position, _)| *position);
        let mut scan = BatchScan::new(&segment.file, start, segment.bytes.max(start));
        let mut next_batch = || match scan.next() {
            Ok(ScanResult::Batch(position, batch)) => Ok(Some((position, batch))),
            Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => {
                Err(error).context("read", &path)
            }
            _ => Ok(None),
        };

        // Read the last batch again: if its bytes have changed, the log was truncated.
        if let Some((_, last)) = &self.last_batch
            && next_batch()?.is_none_or(|(_, batch)| batch.bytes() != last.bytes())
        {
            return Ok(None);
        }

        let mut batches = Batches::new();
        while let Some((position, batch)) = next_batch()? {
            let continues_log = self
                .last_batch
                .as_ref()
                .is_none_or(|(_, last)| last.end_offset() == batch.base_offset());
            if !continues_log {
                break;
            }
            self.last_batch = Some((position, batch.clone()));
            batches.push((position, batch));

            let (first_position, _) = batches[0];
            if position - first_position >= READ_BYTES_MAX {
                break;
            }
        }

        let end = self
            .last_batch
            .as_ref()
            .map_or(0, |(position, last)| position + last.size() as u64);
        self.is_at_invalid_bytes = batches.is_empty() && end < segment.bytes;
        Ok(Some(batches))
    }
}
