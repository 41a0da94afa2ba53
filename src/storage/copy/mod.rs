//! The copy of another node's log, in the directory of an observer.
//!
//! Appends are not fsynced: whatever a power cut loses is copied again. A truncation is fsynced. At
//! its start, the observer compares only its last segment with the source, so it could miss
//! truncated records that reappear in an earlier segment.

mod extent;
mod writers;

use std::collections::{BTreeSet, VecDeque};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, OffsetAndEpoch, Timestamp};

use self::extent::Extent;
use self::writers::io_fault_mapper;
pub use self::writers::{CopiedSegment, CopiedSnapshot};
use super::fault::{FaultKind, Result, StorageFault};
use super::fs::{self, File};
use super::named::NamedPath;
use super::reader::{Cursor, Tail, log_path};
use super::{listing, snapshot};

/// The in-memory state that the user of a [`LogCopy`] builds from its records. It is built while
/// the copy is opened, so that the files are read only once. The default is the state of an empty
/// log.
pub trait Content: Default {
    /// Builds the state from the snapshot `id` in `dir`.
    fn from_snapshot(dir: NamedPath<'_>, id: OffsetAndEpoch) -> anyhow::Result<Self>;
    /// Applies the next batch after the snapshot.
    fn add(&mut self, batch: &Batch);
}

/// Lists the snapshots in `dir` from which its log can continue, and the base offsets of its
/// segments.
pub fn list(dir: &Path) -> Result<(BTreeSet<OffsetAndEpoch>, BTreeSet<Offset>)> {
    let mut files = listing::list(dir)?;
    let log_start = files.segment_bases.first().copied().unwrap_or(Offset::ZERO);
    files
        .checkpoints
        .retain(|id| id.offset > Offset::ZERO && id.offset >= log_start);
    Ok((files.checkpoints, files.segment_bases))
}

/// An observer's copy of another node's log. Nothing else changes its files.
#[derive(Debug)]
pub struct LogCopy {
    /// The partition's directory that holds the copy.
    dir: PathBuf,
    extent: Extent,
    /// The last segment, to which batches are appended.
    segment: CopiedSegment,
}

impl LogCopy {
    /// Reads the copy up to the offset `end_limit` or to the first damage, and deletes everything
    /// after that. Callers also use this to truncate a copy, because the [`Content`] must be
    /// rebuilt after a truncation anyway.
    pub fn open<C: Content>(dir: &Path, end_limit: Offset) -> Result<(Self, C)> {
        let (mut snapshots, mut segments) = list(dir)?;
        snapshots.retain(|id| id.offset <= end_limit);
        let first_offset = segments.first().copied().unwrap_or_default();

        // Start from the newest snapshot, or from the empty state if the log begins at offset 0. If
        // neither is possible, everything is copied again.
        let initial_content = match snapshots.last() {
            Some(id) => C::from_snapshot(dir.into(), *id)
                .ok()
                .map(|content| (content, id.offset)),
            None => (first_offset == Offset::ZERO).then(|| (C::default(), first_offset)),
        };
        let Some((mut content, snapshot_end)) = initial_content else {
            let empty_copy = Self::keep_only(dir, Extent::default(), &BTreeSet::new(), 0)?;
            return Ok((empty_copy, C::default()));
        };

        let mut extent = Extent::new(first_offset, snapshots);
        let mut tail = Tail::new(dir, first_offset);
        let mut last_segment = first_offset;
        let mut last_segment_bytes = 0;
        while extent.end() < end_limit
            && let Some(batches) = tail.read()?
            && batches.first().map(|(_, batch)| batch.base_offset()) == Some(extent.end())
        {
            for (position, batch) in batches
                .iter()
                .filter(|(_, batch)| batch.end_offset() <= end_limit)
            {
                last_segment = tail.segment();
                last_segment_bytes = position + batch.size() as u64;
                extent.add_batch(batch);
                if batch.end_offset() > snapshot_end {
                    content.add(batch);
                }
            }
        }

        // If the log does not reach the newest snapshot, start again from an older one.
        if extent.end() < snapshot_end {
            drop(content);
            return Self::open(dir, extent.end());
        }

        segments.retain(|base| *base <= last_segment);
        Ok((
            Self::keep_only(dir, extent, &segments, last_segment_bytes)?,
            content,
        ))
    }

    /// Deletes all files except the snapshots of `extent` and the `segments`, and durably truncates
    /// the last segment to `last_segment_bytes`.
    fn keep_only(
        dir: &Path,
        extent: Extent,
        segments: &BTreeSet<Offset>,
        last_segment_bytes: u64,
    ) -> Result<Self> {
        let logs = segments.iter().map(|base| log_path(dir, *base));
        let snapshots = extent.snapshots().iter().map(|id| snapshot::path(dir, *id));
        let kept_paths = BTreeSet::from_iter(logs.chain(snapshots));

        // Delete the newest files first, so that a crash leaves no gap in the log.
        let paths = listing::sorted_names(dir)?
            .into_iter()
            .rev()
            .map(|name| dir.join(name));
        delete(
            dir,
            paths.filter(|path| fs::is_file(path) && !kept_paths.contains(path)),
        )?;

        let base = segments.last().copied().unwrap_or_else(|| extent.end());
        let segment = CopiedSegment::open(dir, base, last_segment_bytes)?;
        segment.make_durable()?;
        Ok(Self {
            dir: dir.to_path_buf(),
            extent,
            segment,
        })
    }

    pub const fn extent(&self) -> &Extent {
        &self.extent
    }

    /// Whether another process has deleted the directory.
    pub fn is_deleted(&self) -> bool {
        !fs::exists(&self.dir)
    }

    /// The total size of the copy's files.
    pub fn bytes(&self) -> u64 {
        let names = fs::read_dir(&self.dir).unwrap_or_default().into_iter();
        let files = names.flat_map(|name| fs::metadata(&self.dir.join(name)));
        files.map(|file| file.bytes).sum()
    }

    /// When the snapshot `id` was copied, if the file system records modification times.
    pub fn copied_at(&self, id: OffsetAndEpoch) -> Option<Timestamp> {
        fs::modified_time(&snapshot::path(&self.dir, id))
    }

    /// Appends a batch that begins at the log end offset, to a new segment if `begins_segment` is
    /// set.
    pub fn append(&mut self, batch: &Batch, begins_segment: bool) -> Result<()> {
        if begins_segment {
            self.segment = CopiedSegment::create(&self.dir, batch.base_offset())?;
        }
        self.segment.append(batch.bytes())?;
        self.extent.add_batch(batch);
        Ok(())
    }

    /// Copies the snapshot `id` from the directory `source`, if it is newer than all snapshots of
    /// this copy and the copied log contains its last record. Returns whether it was added.
    pub fn add_snapshot(&mut self, source: &Path, id: OffsetAndEpoch) -> Result<bool> {
        let is_new = id.offset > self.extent.start() && self.extent.snapshots().last() < Some(&id);
        let is_added =
            is_new && self.extent.contains_end_of(id) && self.copy_snapshot(source, id)?;
        if is_added {
            self.extent.add_snapshot(id);
        }
        Ok(is_added)
    }

    /// Replaces the whole copy with the snapshot `id` from the directory `source`. `None` if the
    /// source has deleted that snapshot meanwhile.
    pub fn restart<C: Content>(&mut self, source: &Path, id: OffsetAndEpoch) -> Result<Option<C>> {
        if !self.copy_snapshot(source, id)? {
            return Ok(None);
        }

        // The copied file has the same bytes as the original, so let an error name the original's
        // path.
        let copy = NamedPath {
            path: &self.dir,
            name: source,
        };
        let content = match C::from_snapshot(copy, id) {
            Ok(content) => content,
            Err(error) => {
                let _ = fs::remove_file(&snapshot::path(&self.dir, id));
                let message = format!("{error:#}");
                return Err(StorageFault::new(FaultKind::Damaged, source, message));
            }
        };

        let extent = Extent::new(id.offset, [id].into());
        *self = Self::keep_only(&self.dir, extent, &BTreeSet::new(), 0)?;
        Ok(Some(content))
    }

    /// Deletes the segments and snapshots that the snapshot `id` replaces.
    pub fn delete_before(&mut self, id: OffsetAndEpoch) -> Result<()> {
        let dir = &self.dir;
        let (_, segments) = list(dir)?;

        // The last segment that starts at or below the snapshot's end can have later records, so it
        // stays.
        let mut obsolete_segments = segments.range(..=id.offset);
        obsolete_segments.next_back();
        delete(dir, obsolete_segments.map(|base| log_path(dir, *base)))?;

        let older_snapshots = Vec::from_iter(self.extent.snapshots().range(..id).copied());
        self.extent.start_at(id);
        delete(
            dir,
            older_snapshots
                .into_iter()
                .map(|old| snapshot::path(dir, old)),
        )
    }

    /// Copies the file of the snapshot `id` from the directory `source`. Returns false if the
    /// source has deleted it meanwhile.
    fn copy_snapshot(&self, source: &Path, id: OffsetAndEpoch) -> Result<bool> {
        let source_path = snapshot::path(source, id);
        let file = match File::open(&source_path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            file => file.map_err(io_fault_mapper("read", &source_path))?,
        };

        let mut copy = CopiedSnapshot::create(&self.dir, id)?;
        copy.append(file)?;
        copy.finish().map(|()| true)
    }
}

fn delete(dir: &Path, mut paths: impl Iterator<Item = PathBuf>) -> Result<()> {
    let result = paths.try_for_each(|path| fs::remove_file(&path));
    result.map_err(io_fault_mapper("write to", dir))
}

/// Compares a copy, batch by batch, with a source that has the same offsets.
#[derive(Debug)]
pub struct Comparison {
    cursor: Cursor,
    /// The batches of the copy that are read but not compared yet.
    uncompared_batches: VecDeque<Batch>,
}

impl Comparison {
    pub fn new(copy: &LogCopy) -> Self {
        Self {
            cursor: Cursor::new(&copy.dir),
            uncompared_batches: VecDeque::new(),
        }
    }

    /// Compares the source's next `batch` with the copy. Returns the offset from which they differ,
    /// if they do.
    pub fn first_difference(&mut self, copy: &LogCopy, batch: &Batch) -> Result<Option<Offset>> {
        let base = batch.base_offset();
        if batch.end_offset() <= copy.extent.start() {
            return Ok(None);
        }

        if self.uncompared_batches.is_empty() {
            self.uncompared_batches = self.cursor.read(base, copy.extent.end())?.into();
        }
        Ok(match self.uncompared_batches.pop_front() {
            Some(copied_batch) if copied_batch.bytes() == batch.bytes() => None,
            copied_batch => {
                Some(copied_batch.map_or(base, |copied_batch| base.min(copied_batch.base_offset())))
            }
        })
    }
}
