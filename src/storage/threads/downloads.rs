//! Opens the parts of the log and of snapshots that observers download.
//!
//! This runs on the caller's thread, and the bytes stay in the page cache. So it costs the disk's
//! threads nothing, and needs no memory for each reader.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use kraftd_core::disk::{Completion, SnapshotChunk};
use kraftd_core::node::Download;
use kraftd_core::raft::Response;
use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::completions::Completions;
use crate::fault::Result;
use crate::fs::File;
use crate::log::segment::Segment;
use crate::snapshot::SnapshotFile;
use crate::store::Reader;

/// The largest part, unless one batch is larger. A broker gives up a request after 2 s
/// (`controller.quorum.request.timeout.ms`), so with the 8 MB that Kafka 3.9 asks for, it would
/// never finish over a link of 1 MB/s.
const PART_BYTES_MAX: usize = 1 << 20;

/// The files of a running node, for downloads.
#[derive(Debug)]
pub struct Downloads {
    reader: Reader,
    completions: Arc<Completions>,
    /// The snapshots that are being sent. All readers of one share its file descriptor.
    snapshots: Mutex<Vec<(OffsetAndEpoch, Weak<SnapshotFile>)>>,
}

/// Bytes of an open file that never change. They can be read even after the file's deletion.
#[derive(Debug)]
pub struct FilePart {
    source: Source,
    pub range: Range<u64>,
}

#[derive(Debug)]
enum Source {
    Segment(Arc<Segment>),
    Snapshot(Arc<SnapshotFile>),
}

impl FilePart {
    pub fn file(&self) -> &File {
        match &self.source {
            Source::Segment(segment) => &segment.file,
            Source::Snapshot(snapshot) => snapshot.file(),
        }
    }

    /// All of any file.
    pub fn whole(path: &std::path::Path) -> Result<Self> {
        let snapshot = SnapshotFile::open(path)?;
        Ok(Self {
            range: 0..snapshot.bytes(),
            source: Source::Snapshot(Arc::new(snapshot)),
        })
    }

    /// The number of bytes that are left.
    pub fn remaining_bytes(&self) -> usize {
        usize::try_from(self.range.end - self.range.start).expect("a part has a few megabytes")
    }

    /// Fills `buffer` with the first bytes, and removes them from the part.
    pub fn take_into(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.file().read_exact_at(buffer, self.range.start)?;
        self.range.start += buffer.len() as u64;
        Ok(())
    }
}

impl Downloads {
    pub(super) fn new(reader: Reader, completions: Arc<Completions>) -> Self {
        Self {
            reader,
            completions,
            snapshots: Mutex::default(),
        }
    }

    /// Returns the response without its records or snapshot bytes, and the part of a file that has
    /// them, if there are any.
    pub fn open(&self, download: Download) -> (Response, Option<FilePart>) {
        match download {
            Download::Log {
                response,
                from,
                until,
                max_bytes,
            } => {
                let part = self.log_part(from..until, max_bytes.min(PART_BYTES_MAX));
                (Response::Fetch(response), part)
            }
            Download::Snapshot {
                response,
                position,
                max_bytes,
            } => {
                // As for a voter, a snapshot that cannot be read does not stop the process.
                let (chunk, part) = self
                    .snapshot_part(response.id, position, max_bytes.min(PART_BYTES_MAX))
                    .unwrap_or_else(|fault| (SnapshotChunk::Failed(fault.to_string()), None));
                (chunk.into_response(response, position), part)
            }
        }
    }

    fn log_part(&self, offsets: Range<Offset>, max_bytes: usize) -> Option<FilePart> {
        if offsets.is_empty() {
            return None;
        }

        let located = self
            .reader
            .log
            .locate(offsets.start, offsets.end, max_bytes);
        let (segment, range) = located.unwrap_or_else(|fault| {
            // As after any failed read of the log, the node stops, and another voter takes over.
            self.completions.send(Completion::Failed(fault.to_string()));
            None
        })?;
        let source = Source::Segment(segment);
        Some(FilePart { source, range })
    }

    /// Returns the result of a read without its bytes, and the part that has them.
    fn snapshot_part(
        &self,
        id: OffsetAndEpoch,
        position: i64,
        max_bytes: usize,
    ) -> Result<(SnapshotChunk, Option<FilePart>)> {
        let Some(snapshot) = self.shared_snapshot(id)? else {
            return Ok((SnapshotChunk::NotFound, None));
        };

        let chunk = snapshot.read(position, 0)?;
        let SnapshotChunk::Bytes { size, .. } = chunk else {
            return Ok((chunk, None));
        };

        let start = position.cast_unsigned();
        let range = start..size.min(start + max_bytes as u64);
        let source = Source::Snapshot(snapshot);
        Ok((chunk, Some(FilePart { source, range })))
    }

    fn shared_snapshot(&self, id: OffsetAndEpoch) -> Result<Option<Arc<SnapshotFile>>> {
        let mut snapshots = self
            .snapshots
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        snapshots.retain(|(_, file)| file.strong_count() > 0);
        let open = snapshots.iter().find(|(open_id, _)| *open_id == id);
        if let Some(shared) = open.and_then(|(_, file)| file.upgrade()) {
            return Ok(Some(shared));
        }

        let opened = SnapshotFile::open_served(&self.reader.dir, id)?.map(Arc::new);
        snapshots.extend(opened.iter().map(|file| (id, Arc::downgrade(file))));
        Ok(opened)
    }
}
