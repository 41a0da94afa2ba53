//! The copy of another node's log in the observer's directory, with its image.
//!
//! Nothing is synced but the snapshots: what a power cut takes away is copied again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::image::replayer::{BadRecord, OnFault, Replayer, Visitor};
use crate::node::RetentionRules;
use crate::records::batch::Batch;
use crate::runtime::snapshot;
use crate::storage::listing::{self, checkpoint_name};
use crate::storage::reader::{Cursor, Tail, log_path};
use crate::types::{Epoch, Offset, OffsetAndEpoch};

pub(super) struct Copy {
    /// The partition's directory.
    dir: PathBuf,
    pub(super) replayer: Replayer,
    /// The records from `start` to `end`, exclusive, follow the oldest snapshot.
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// The first offset of each epoch.
    epochs: BTreeMap<Offset, Epoch>,
    snapshots: BTreeSet<OffsetAndEpoch>,
    /// The base of the last segment, and that file once it is open.
    segment: (Offset, Option<File>),
}

/// Reads the copy again, beside a source that has the same offsets.
pub(super) struct Comparison {
    cursor: Cursor,
    ahead: VecDeque<Batch>,
}

impl Comparison {
    pub(super) fn new(copy: &Copy) -> Self {
        Self {
            cursor: Cursor::new(&copy.dir),
            ahead: VecDeque::new(),
        }
    }

    /// From where the copy differs from the next batch of the source, if it does.
    pub(super) fn conflict(
        &mut self,
        copy: &Copy,
        batch: &Batch,
    ) -> Result<Option<Offset>, String> {
        let base = batch.base_offset();
        if batch.end_offset() <= copy.start {
            return Ok(None);
        }
        if self.ahead.is_empty() {
            let read = self.cursor.read(base, copy.end);
            self.ahead = read.map_err(|fault| fault.sentence)?.into();
        }
        Ok(match self.ahead.pop_front() {
            Some(own) if own.bytes() == batch.bytes() => None,
            own => Some(own.map_or(base, |it| base.min(it.base_offset()))),
        })
    }
}

struct WithoutOffset;

impl Visitor for WithoutOffset {
    fn skip(&mut self, bad: &BadRecord) -> String {
        bad.without_offset()
    }
}

fn failed(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("Cannot write to {}: {error}", path.display())
}

/// The snapshots that a log can follow, and the bases of the segments.
pub(super) fn list(dir: &Path) -> Result<(BTreeSet<OffsetAndEpoch>, BTreeSet<Offset>), String> {
    let mut found = listing::list(dir).map_err(|fault| fault.sentence)?;
    let first = found.logs.first().map_or(Offset::ZERO, |it| *it);
    (found.checkpoints).retain(|it| it.offset > Offset::ZERO && it.offset >= first);
    Ok((found.checkpoints, found.logs))
}

impl Copy {
    fn empty(dir: &Path) -> Self {
        Self {
            dir: dir.to_path_buf(),
            replayer: Replayer::empty(OnFault::Skip),
            start: Offset::ZERO,
            end: Offset::ZERO,
            epochs: BTreeMap::new(),
            snapshots: BTreeSet::new(),
            segment: (Offset::ZERO, None),
        }
    }

    /// Reads the files up to `until` or to the first damage, and deletes everything else.
    pub(super) fn open(dir: &Path, until: Offset) -> Result<Self, String> {
        let mut copy = Self::empty(dir);
        let (mut snapshots, segments) = list(dir)?;
        snapshots.retain(|it| it.offset <= until);
        let first = segments.first().copied().unwrap_or_default();
        let oldest = snapshots.first().copied().filter(|_| first > Offset::ZERO);
        let loaded = snapshots.last().map(|id| copy.load(*id));
        if matches!(loaded, Some(Err(_))) || (first > Offset::ZERO && oldest.is_none()) {
            return Self::empty(dir).keep_only(&BTreeSet::new(), 0);
        }
        copy.start = oldest.map_or(Offset::ZERO, |it| it.offset);
        copy.epochs = oldest
            .map(|it| (it.offset.prev(), it.epoch))
            .into_iter()
            .collect();
        let (mut tail, mut end, mut bytes) = (Tail::new(dir, first), first, 0);
        copy.segment.0 = first;
        while let Some(batches) = tail.read().map_err(|fault| fault.sentence)?
            && batches
                .first()
                .is_some_and(|it| it.1.base_offset() == end && end < until)
        {
            for (position, batch) in batches.iter().filter(|it| it.1.end_offset() <= until) {
                (end, bytes) = (batch.end_offset(), position + batch.size() as u64);
                copy.segment.0 = tail.segment();
                copy.apply(batch);
            }
        }
        if end < copy.end {
            // The log does not reach the newest snapshot.
            return Self::open(dir, end);
        }
        copy.snapshots = snapshots;
        copy.keep_only(&segments, bytes)
    }

    /// Deletes all files but the snapshots and `segments` up to the last one, which keeps `bytes`.
    fn keep_only(self, segments: &BTreeSet<Offset>, bytes: u64) -> Result<Self, String> {
        let logs = segments.range(..=self.segment.0);
        let kept = logs.map(|it| log_path(&self.dir, *it));
        let kept = Vec::from_iter(kept.chain(self.snapshots.iter().map(|it| self.path_of(*it))));
        let prune = || {
            let paths = fs::read_dir(&self.dir)?.map(|it| Ok(it?.path()));
            let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
            paths.sort();
            // The newest first, so that a crash leaves no hole.
            let mut others = paths
                .iter()
                .rev()
                .filter(|it| it.is_file() && !kept.contains(it));
            others.try_for_each(fs::remove_file)?;
            self.open_segment()?.set_len(bytes)
        };
        prune().map_err(failed(&self.dir))?;
        Ok(self)
    }

    fn path_of(&self, id: OffsetAndEpoch) -> PathBuf {
        self.dir.join(checkpoint_name(id))
    }

    fn open_segment(&self) -> io::Result<File> {
        let path = log_path(&self.dir, self.segment.0);
        File::options().create(true).append(true).open(path)
    }

    fn load(&mut self, id: OffsetAndEpoch) -> Result<(), String> {
        let loaded = snapshot::load_whole(&self.dir, id, true)?;
        let time = loaded.stored.last_timestamp.unwrap_or_default();
        let replayer = Replayer::new(loaded.image, id.offset, OnFault::Skip);
        (self.replayer, self.end) = (replayer.with_past(time, loaded.incomplete), id.offset);
        Ok(())
    }

    /// The image may have the batch already.
    fn apply(&mut self, batch: &Batch) {
        let (base, epoch) = (batch.base_offset(), batch.epoch());
        if self.epoch_at(base) != Some(epoch) {
            self.epochs.insert(base, epoch);
        }
        if batch.end_offset() <= self.end {
            return;
        }
        let _ = self.replayer.batch(batch, &mut WithoutOffset);
        self.end = batch.end_offset();
    }

    pub(super) fn epoch_at(&self, offset: Offset) -> Option<Epoch> {
        self.epochs.range(..=offset).next_back().map(|it| *it.1)
    }

    /// Whether the log has the record before this end, or once had it.
    pub(super) fn has(&self, id: OffsetAndEpoch) -> bool {
        id.offset < self.start
            || (id.offset <= self.end && self.epoch_at(id.offset.prev()) == Some(id.epoch))
    }

    /// Appends the batch that begins at the end.
    pub(super) fn append(&mut self, batch: &Batch, begins_segment: bool) -> Result<(), String> {
        if begins_segment {
            self.segment = (batch.base_offset(), None);
        }
        let file = self
            .segment
            .1
            .take()
            .map_or_else(|| self.open_segment(), Ok);
        let written = file.and_then(|file| {
            let (length, file) = (file.metadata()?.len(), self.segment.1.insert(file));
            // The next attempt must not follow a part of the batch.
            file.write_all(batch.bytes())
                .inspect_err(|_| drop(file.set_len(length)))
        });
        written.map_err(failed(&self.dir))?;
        self.apply(batch);
        Ok(())
    }

    /// Returns false if the source has deleted the snapshot meanwhile.
    fn fetch(&self, source: &Path, id: OffsetAndEpoch) -> Result<bool, String> {
        let from = source.join(checkpoint_name(id));
        let mut file = match File::open(&from) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file.map_err(|error| format!("Cannot read {}: {error}", from.display()))?,
        };
        let part = self.path_of(id).with_extension("checkpoint.part");
        let mut write = || {
            let mut own = File::create(&part)?;
            io::copy(&mut file, &mut own)?;
            own.sync_all()?;
            fs::rename(&part, self.path_of(id))
        };
        write().map(|()| true).map_err(failed(&part))
    }

    /// Replaces the log with a snapshot of the source.
    pub(super) fn restart(&mut self, source: &Path, id: OffsetAndEpoch) -> Result<(), String> {
        if !self.fetch(source, id)? {
            return Ok(());
        }
        let mut new = Self::empty(&self.dir);
        if let Err(why) = new.load(id) {
            let _ = fs::remove_file(self.path_of(id));
            return Err(why.replace(&*self.dir.to_string_lossy(), &source.to_string_lossy()));
        }
        (new.start, new.segment.0) = (id.offset, id.offset);
        (new.snapshots, new.epochs) = ([id].into(), [(id.offset.prev(), id.epoch)].into());
        *self = new.keep_only(&BTreeSet::new(), 0)?;
        Ok(())
    }

    /// Copies a snapshot of records that the log has, and then deletes what `rules` do not keep.
    pub(super) fn add_snapshot(
        &mut self,
        source: &Path,
        id: OffsetAndEpoch,
        rules: RetentionRules,
    ) -> Result<(), String> {
        let is_new = id.offset > self.start && self.snapshots.last() < Some(&id) && self.has(id);
        if !is_new || !self.fetch(source, id)? {
            return Ok(());
        }
        self.snapshots.insert(id);
        while let Some(next) = self
            .snapshots
            .iter()
            .find(|it| it.offset > self.start)
            .copied()
        {
            let written = fs::metadata(self.path_of(next)).and_then(|it| it.modified());
            let age_ms = written.ok().and_then(|it| it.elapsed().ok());
            let age_ms = age_ms.map_or(0, |it| it.as_millis() as u64);
            if rules.bytes_max.is_none_or(|max| self.bytes() <= max)
                && rules.ms_max.is_none_or(|max| age_ms <= max)
            {
                break;
            }
            let (segments, kept) = (list(&self.dir)?.1, self.snapshots.split_off(&next));
            let mut logs = segments.range(..=next.offset);
            logs.next_back();
            let old = std::mem::replace(&mut self.snapshots, kept).into_iter();
            let logs = logs.map(|it| log_path(&self.dir, *it));
            let mut paths = logs.chain(old.map(|it| self.path_of(it)));
            paths
                .try_for_each(fs::remove_file)
                .map_err(failed(&self.dir))?;
            self.start = next.offset;
        }
        Ok(())
    }

    /// The size of all files.
    pub(super) fn bytes(&self) -> u64 {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        entries
            .flat_map(|it| it.metadata())
            .map(|it| it.len())
            .sum()
    }
}
