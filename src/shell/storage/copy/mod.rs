//! The copy of another node's log, in the directory of an observer.
//!
//! Appends are not synced: what a power cut loses is copied again. A truncation is synced, because
//! a start compares only the last segment with the source, and so could miss records that return.

mod extent;
mod writers;

use std::collections::{BTreeSet, VecDeque};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, OffsetAndEpoch, Timestamp};

use self::extent::Extent;
use self::writers::cannot;
pub use self::writers::{CopiedSegment, CopiedSnapshot};
use super::fault::{FaultKind, Result, StorageFault};
use super::fs::{self, File};
use super::named::NamedPath;
use super::reader::{Cursor, Tail, log_path};
use super::{listing, snapshot};

/// What the owner of a copy builds from the files, so that a start reads them only once. The
/// default is that of an empty log.
pub trait Content: Default {
    fn of_snapshot(dir: NamedPath<'_>, id: OffsetAndEpoch) -> anyhow::Result<Self>;
    /// Gets each batch after the snapshot.
    fn add(&mut self, batch: &Batch);
}

/// The snapshots that a log can follow, and the bases of the segments.
pub fn list(dir: &Path) -> Result<(BTreeSet<OffsetAndEpoch>, BTreeSet<Offset>)> {
    let mut found = listing::list(dir)?;
    let first = found.logs.first().map_or(Offset::ZERO, |it| *it);
    (found.checkpoints).retain(|it| it.offset > Offset::ZERO && it.offset >= first);
    Ok((found.checkpoints, found.logs))
}

/// The files of a copy. Only this changes them.
#[derive(Debug)]
pub struct LogCopy {
    /// The partition's directory.
    dir: PathBuf,
    extent: Extent,
    segment: CopiedSegment,
}

impl LogCopy {
    /// Reads the files up to `until` or to the first damage, and deletes everything else. So this
    /// also truncates a copy, whose content must then be built again anyway.
    pub fn open<C: Content>(dir: &Path, until: Offset) -> Result<(Self, C)> {
        let (mut snapshots, mut segments) = list(dir)?;
        snapshots.retain(|it| it.offset <= until);
        let first = segments.first().copied().unwrap_or_default();
        let loaded = match snapshots.last() {
            Some(id) => C::of_snapshot(dir.into(), *id)
                .ok()
                .map(|it| (it, id.offset)),
            None => (first == Offset::ZERO).then(|| (C::default(), first)),
        };
        let Some((mut content, loaded_end)) = loaded else {
            let empty = Self::keep_only(dir, Extent::default(), &BTreeSet::new(), 0)?;
            return Ok((empty, C::default()));
        };
        let (mut extent, mut tail) = (Extent::new(first, snapshots), Tail::new(dir, first));
        let (mut last, mut bytes) = (first, 0);
        while extent.end() < until
            && let Some(batches) = tail.read()?
            && batches.first().map(|it| it.1.base_offset()) == Some(extent.end())
        {
            for (position, batch) in batches.iter().filter(|it| it.1.end_offset() <= until) {
                (last, bytes) = (tail.segment(), position + batch.size() as u64);
                extent.add_batch(batch);
                if batch.end_offset() > loaded_end {
                    content.add(batch);
                }
            }
        }
        if extent.end() < loaded_end {
            // The log does not reach the newest snapshot.
            drop(content);
            return Self::open(dir, extent.end());
        }
        segments.retain(|it| *it <= last);
        Ok((Self::keep_only(dir, extent, &segments, bytes)?, content))
    }

    /// Deletes all files but the snapshots of `extent` and `segments`, whose last keeps `bytes`.
    fn keep_only(
        dir: &Path,
        extent: Extent,
        segments: &BTreeSet<Offset>,
        bytes: u64,
    ) -> Result<Self> {
        let logs = segments.iter().map(|it| log_path(dir, *it));
        let snapshots = extent.snapshots().iter().map(|it| snapshot::path(dir, *it));
        let kept = BTreeSet::from_iter(logs.chain(snapshots));
        // The newest first, so that a crash leaves no hole.
        let paths = listing::names(dir)?
            .into_iter()
            .rev()
            .map(|it| dir.join(it));
        delete(
            dir,
            paths.filter(|it| fs::is_file(it) && !kept.contains(it)),
        )?;
        let base = segments.last().copied().unwrap_or_else(|| extent.end());
        let segment = CopiedSegment::open(dir, base, bytes)?;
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

    /// The size of all files.
    pub fn bytes(&self) -> u64 {
        let names = fs::read_dir(&self.dir).unwrap_or_default().into_iter();
        let files = names.flat_map(|it| fs::metadata(&self.dir.join(it)));
        files.map(|it| it.bytes).sum()
    }

    /// When a snapshot was copied, if the file system knows that.
    pub fn copied_at(&self, id: OffsetAndEpoch) -> Option<Timestamp> {
        fs::modified(&snapshot::path(&self.dir, id))
    }

    /// Appends the batch that begins at the end.
    pub fn append(&mut self, batch: &Batch, begins_segment: bool) -> Result<()> {
        if begins_segment {
            self.segment = CopiedSegment::create(&self.dir, batch.base_offset())?;
        }
        self.segment.append(batch.bytes())?;
        self.extent.add_batch(batch);
        Ok(())
    }

    /// Copies a snapshot from the directory `source`, if it is the newest one and the log has its
    /// records. Returns whether it was added.
    pub fn add_snapshot(&mut self, source: &Path, id: OffsetAndEpoch) -> Result<bool> {
        let is_new = id.offset > self.extent.start() && self.extent.snapshots().last() < Some(&id);
        let is_added = is_new && self.extent.has(id) && self.fetch(source, id)?;
        if is_added {
            self.extent.add_snapshot(id);
        }
        Ok(is_added)
    }

    /// Replaces the log with a snapshot from `source`; `None` if that was deleted meanwhile.
    pub fn restart<C: Content>(&mut self, source: &Path, id: OffsetAndEpoch) -> Result<Option<C>> {
        if !self.fetch(source, id)? {
            return Ok(None);
        }

        // The copy has the same bytes, so an error names the file of the source.
        let copy = NamedPath {
            path: &self.dir,
            name: source,
        };
        let content = match C::of_snapshot(copy, id) {
            Ok(content) => content,
            Err(error) => {
                let _ = fs::remove_file(&snapshot::path(&self.dir, id));
                let sentence = format!("{error:#}");
                return Err(StorageFault::new(FaultKind::Damaged, source, sentence));
            }
        };

        let extent = Extent::new(id.offset, [id].into());
        *self = Self::keep_only(&self.dir, extent, &BTreeSet::new(), 0)?;
        Ok(Some(content))
    }

    /// Deletes the segments and snapshots that the snapshot `id` replaces.
    pub fn delete_before(&mut self, id: OffsetAndEpoch) -> Result<()> {
        let (dir, (_, segments)) = (&self.dir, list(&self.dir)?);
        let mut logs = segments.range(..=id.offset);
        logs.next_back();
        delete(dir, logs.map(|it| log_path(dir, *it)))?;
        let older = Vec::from_iter(self.extent.snapshots().range(..id).copied());
        self.extent.start_at(id);
        delete(dir, older.into_iter().map(|it| snapshot::path(dir, it)))
    }

    /// Returns false if the source has deleted the snapshot meanwhile.
    fn fetch(&self, source: &Path, id: OffsetAndEpoch) -> Result<bool> {
        let from = snapshot::path(source, id);
        let file = match File::open(&from) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            file => file.map_err(cannot("read", &from))?,
        };
        let mut own = CopiedSnapshot::create(&self.dir, id)?;
        own.append(file)?;
        own.finish().map(|()| true)
    }
}

fn delete(dir: &Path, mut paths: impl Iterator<Item = PathBuf>) -> Result<()> {
    let deleted = paths.try_for_each(|it| fs::remove_file(&it));
    deleted.map_err(cannot("write to", dir))
}

/// Reads a copy again, beside a source that has the same offsets.
#[derive(Debug)]
pub struct Comparison {
    cursor: Cursor,
    ahead: VecDeque<Batch>,
}

impl Comparison {
    pub fn new(copy: &LogCopy) -> Self {
        Self {
            cursor: Cursor::new(&copy.dir),
            ahead: VecDeque::new(),
        }
    }

    /// From where the copy differs from the next batch of the source, if it does.
    pub fn conflict(&mut self, copy: &LogCopy, batch: &Batch) -> Result<Option<Offset>> {
        let base = batch.base_offset();
        if batch.end_offset() <= copy.extent.start() {
            return Ok(None);
        }
        if self.ahead.is_empty() {
            self.ahead = self.cursor.read(base, copy.extent.end())?.into();
        }
        Ok(match self.ahead.pop_front() {
            Some(own) if own.bytes() == batch.bytes() => None,
            own => Some(own.map_or(base, |it| base.min(it.base_offset()))),
        })
    }
}
