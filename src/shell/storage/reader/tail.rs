//! Reads the growing log of another process, which may truncate that log at any time.

use std::path::{Path, PathBuf};

use kraftd_core::records::batch::Batch;
use kraftd_core::types::Offset;

use super::file::MetadataFile;
use super::scan::{BatchScan, Next};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::log::segment::log_path;

/// A read ends with the batch that reaches this size.
const READ_BYTES_MAX: u64 = 1 << 20;

/// A position in a log. It holds no file open, so it never reads a deleted one.
#[derive(Debug)]
pub struct Tail {
    dir: PathBuf,
    segment: Offset,
    /// The last batch that was read of the segment, with its position.
    last: Option<(u64, Batch)>,
    /// The last read ended at bytes that are no batch, or not yet.
    pub is_blocked: bool,
}

/// Batches that follow each other in one segment, each with its position.
type Batches = Vec<(u64, Batch)>;

impl Tail {
    /// Begins with a segment in the partition's directory `dir`.
    pub fn new(dir: &Path, segment: Offset) -> Self {
        Self {
            dir: dir.to_path_buf(),
            segment,
            last: None,
            is_blocked: false,
        }
    }

    /// The segment of the last batches.
    pub const fn segment(&self) -> Offset {
        self.segment
    }

    /// The next complete batches; `None` if the log no longer has the last one.
    pub fn read(&mut self) -> Result<Option<Batches>> {
        let found = self.read_segment()?;
        if let (Some([]), Some((_, last))) = (found.as_deref(), &self.last) {
            let mut next = Self::new(&self.dir, last.end_offset());
            if let Some(batches) = next.read_segment()?.filter(|it| !it.is_empty()) {
                *self = next;
                return Ok(Some(batches));
            }
        }
        Ok(found)
    }

    fn read_segment(&mut self) -> Result<Option<Batches>> {
        let path = log_path(&self.dir, self.segment);
        let Some(segment) = MetadataFile::segment(&path, Some(self.segment))? else {
            return Ok(None);
        };
        let start = self.last.as_ref().map_or(0, |it| it.0);
        let mut scan = BatchScan::new(&segment.file, start, segment.bytes.max(start));
        let mut next = || match scan.next() {
            Ok(Next::Batch(position, batch)) => Ok(Some((position, batch))),
            Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => {
                Err(error).context("read", &path)
            }
            _ => Ok(None),
        };
        if let Some((_, last)) = &self.last
            && next()?.is_none_or(|it| it.1.bytes() != last.bytes())
        {
            return Ok(None);
        }
        let mut batches = Batches::new();
        while batches
            .last()
            .is_none_or(|it| it.0 - batches[0].0 < READ_BYTES_MAX)
            && let Some((position, batch)) = next()?
            && (self.last.as_ref()).is_none_or(|it| it.1.end_offset() == batch.base_offset())
        {
            self.last = Some((position, batch.clone()));
            batches.push((position, batch));
        }
        let end = self.last.as_ref().map_or(0, |it| it.0 + it.1.size() as u64);
        self.is_blocked = batches.is_empty() && end < segment.bytes;
        Ok(Some(batches))
    }
}
