//! The batches of a file or of the whole log, with damage as items between them.
//!
//! Every batch is complete and has a valid checksum. Of the records, only the control records of a
//! checkpoint are decoded, for its structure. Memory holds one window or one batch, whatever a file
//! claims. After invalid bytes the walk continues with the next complete batch, if there is one.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use kraftd_core::records::batch::{Batch, BatchFault, BatchHeader, HEADER_BYTES};
use kraftd_core::types::{Epoch, Offset};

use super::file::{MetadataFile, Role};
use super::frame::Frame;
use super::scan::{
    BatchScan, LaterBatch, Next, SEARCH_BYTES_MAX, find_later_batch, is_unwritten, read_at,
};
use super::seek::BatchPlace;
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::File;

/// An item of a walk.
#[derive(Clone, Debug)]
pub enum Item {
    /// A complete batch with a valid checksum.
    Batch {
        position: u64,
        batch: Batch,
    },
    Damage(Box<Damage>),
}

/// The kind of damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// Invalid bytes at the end of the log that a crash or a write in progress explains.
    TornTail,
    /// Other invalid bytes: they were valid once.
    Rot,
    /// A batch or segment starts at another offset than expected. The batch follows as an item.
    Gap,
    /// A batch has a lower epoch than the one before. The batch follows as an item.
    EpochDecrease,
    /// A checkpoint is cut off or has an invalid structure or name.
    Incomplete,
}

/// What is wrong, where, and what follows.
#[derive(Clone, Debug)]
pub struct Damage {
    pub path: PathBuf,
    pub position: u64,
    /// The offset that was expected there.
    pub offset: Offset,
    pub kind: DamageKind,
    /// Why the bytes are not a batch; `None` for a valid batch in the wrong place.
    pub fault: Option<BatchFault>,
    /// The batch header at `position`, if its numbers are plausible.
    pub header: Option<BatchHeader>,
    /// Bytes of the file from `position` on.
    pub bytes_left: u64,
    /// File, position and base offset of the next complete batch. After a long search it can be one
    /// whose checksum was not verified.
    pub next_batch: Option<(PathBuf, u64, Offset)>,
    /// Everything in one sentence without a full stop.
    pub sentence: String,
}

/// A walk ends after this many damages in one file.
const DAMAGES_MAX: u32 = 1000;

/// How often a file may shrink during a walk. More often means that its size is not reliable.
const SHRUNK_MAX: u32 = 100;

/// A walk over one file. It ends after an error.
#[derive(Debug)]
pub struct Walk<'a> {
    /// The file, then the segments after it.
    files: &'a [MetadataFile],
    scan: BatchScan<'a>,
    end: u64,
    next: Offset,
    epoch: Option<Epoch>,
    is_checkpoint: bool,
    /// `None` for a segment, and after the structure of a checkpoint was reported as invalid.
    frame: Option<Frame>,
    pending: VecDeque<Item>,
    search_budget: u64,
    damages: u32,
    shrunk: u32,
    done: bool,
}

impl<'a> Walk<'a> {
    /// Walks the first of `files`. In a segment, `epoch` is the one of the batch before.
    pub(in crate::storage) fn new(files: &'a [MetadataFile], epoch: Option<Epoch>) -> Self {
        let file = &files[0];
        let (next, frame) = match file.role {
            Role::Segment { base } => (base, None),
            Role::Checkpoint { id } => (Offset::ZERO, Some(Frame::new(id))),
        };
        Self {
            files,
            scan: BatchScan::new(&file.file, 0, file.bytes),
            end: file.bytes,
            next,
            epoch,
            is_checkpoint: frame.is_some(),
            frame,
            pending: VecDeque::new(),
            search_budget: SEARCH_BYTES_MAX,
            damages: 0,
            shrunk: 0,
            done: false,
        }
    }

    pub const fn file(&self) -> &'a MetadataFile {
        &self.files[0]
    }

    fn path(&self) -> &'a Path {
        &self.file().path
    }

    fn step(&mut self) -> Result<()> {
        let next = match self.scan.next() {
            Err(error)
                if error.kind() == io::ErrorKind::UnexpectedEof && self.shrunk < SHRUNK_MAX =>
            {
                return self.shrink();
            }
            next => next.context("read", self.path())?,
        };
        match next {
            Next::End => {
                self.done = true;
                if self.frame.is_some_and(|frame| !frame.is_complete()) {
                    self.report_frame(self.end, None, "the footer is missing");
                }
            }
            Next::Batch(position, batch)
                if batch.base_offset() != self.next && self.is_offset_torn(position)? =>
            {
                self.report_invalid(position, BatchFault::Truncated)?;
            }
            Next::Batch(position, batch) => {
                self.check_place(position, batch.header());
                if let Some(frame) = &mut self.frame
                    && let Err(error) = frame.check(&batch)
                {
                    self.report_frame(position, Some(*batch.header()), &error.to_string());
                }
                self.next = batch.end_offset();
                self.epoch = Some(batch.epoch());
                self.pending.push_back(Item::Batch { position, batch });
            }
            Next::Invalid(position, fault) => self.report_invalid(position, fault)?,
        }
        Ok(())
    }

    /// No checksum covers the offset of a batch, so a batch stays valid if only the sector with
    /// its first bytes was never written.
    fn is_offset_torn(&self, position: u64) -> Result<bool> {
        if self.is_checkpoint || self.files.len() > 1 {
            return Ok(false);
        }
        let (file, range) = (self.file(), position..position + 1);
        is_unwritten(&file.file, self.end, range, self.next).context("read", self.path())
    }

    /// Continues after a process truncated the open file.
    fn shrink(&mut self) -> Result<()> {
        self.shrunk += 1;
        let file = &self.file().file;
        let bytes = file.metadata().context("read", self.path())?.bytes;
        let position = self.scan.position();
        self.end = self.end.min(bytes.max(position));
        self.scan = BatchScan::new(file, position, self.end);
        Ok(())
    }

    fn check_place(&mut self, position: u64, header: &BatchHeader) {
        let (path, found) = (self.path().display(), header.base_offset);
        if found != self.next {
            let sentence = format!(
                "{path}: the batch at byte {position} starts at offset {found} instead of {}",
                self.next
            );
            self.report(self.damage(position, DamageKind::Gap, Some(*header), sentence));
        }
        if let Some(epoch) = self.epoch.filter(|epoch| header.epoch < *epoch) {
            let sentence = format!(
                "{path}: the batch at byte {position} (offset {found}) has epoch {}, but follows \
                 epoch {epoch}",
                header.epoch
            );
            self.report(self.damage(position, DamageKind::EpochDecrease, Some(*header), sentence));
        }
    }

    /// Reports an invalid structure, which is then not checked any more.
    fn report_frame(&mut self, position: u64, header: Option<BatchHeader>, what: &str) {
        self.frame = None;
        let path = self.path().display();
        let sentence = format!("{path} is not a complete checkpoint: at byte {position} {what}");
        self.report(self.damage(position, DamageKind::Incomplete, header, sentence));
    }

    /// Reports invalid bytes and continues after them.
    fn report_invalid(&mut self, position: u64, fault: BatchFault) -> Result<()> {
        let later = self.files[1..].iter().map(|it| (&it.file, it.bytes));
        let files: Vec<(&File, u64)> = std::iter::once((&self.file().file, self.end))
            .chain(later)
            .collect();
        let (has_mark, budget) = (self.file().has_commit_mark, &mut self.search_budget);
        let later = find_later_batch(&files, position, self.next, has_mark, budget)
            .context("search", self.path())?;
        let kind = match later {
            None if self.is_checkpoint => DamageKind::Incomplete,
            Some(later) if !later.is_torn || self.is_checkpoint => DamageKind::Rot,
            _ => DamageKind::TornTail,
        };
        let bytes = (HEADER_BYTES as u64).min(self.end - position);
        let header = read_at(&self.file().file, position, bytes).ok();
        let sentence = self.describe(position, &fault, kind, later);
        self.report(Damage {
            fault: Some(fault),
            header: header.and_then(|bytes| BatchHeader::parse(&bytes).ok()),
            next_batch: later.map(|it| (self.files[it.file].path.clone(), it.position, it.offset)),
            ..self.damage(position, kind, None, sentence)
        });
        match later {
            Some(later) if later.file == 0 && self.search_budget > 0 => {
                self.scan = BatchScan::new(&self.file().file, later.position, self.end);
                self.next = later.offset;
            }
            _ => {
                self.done = true;
                self.frame = None;
            }
        }
        Ok(())
    }

    fn describe(
        &self,
        position: u64,
        fault: &BatchFault,
        kind: DamageKind,
        later: Option<LaterBatch>,
    ) -> String {
        let path = self.path().display();
        let at = format!("at byte {position} (offset {}): {fault}", self.next);
        let left = self.end - position;
        match (kind, later) {
            (DamageKind::Rot, Some(it)) => {
                let file = match it.file {
                    0 => String::new(),
                    other => format!(" of {}", self.files[other].path.display()),
                };
                format!(
                    "{path} is damaged {at}; complete batches follow, the first at byte {}{file} \
                     (offset {})",
                    it.position, it.offset
                )
            }
            (DamageKind::Incomplete, _) => format!("{path} is not a complete checkpoint {at}"),
            (_, Some(_)) => format!(
                "{path} has a torn tail {at}; some pages of the last {left} bytes were never \
                 written"
            ),
            (_, None) => format!(
                "{path} has a torn tail {at}; the last {left} bytes contain no complete batch"
            ),
        }
    }

    /// Damage at `position`. `header` is that of a valid batch there.
    fn damage(
        &self,
        position: u64,
        kind: DamageKind,
        header: Option<BatchHeader>,
        sentence: String,
    ) -> Damage {
        let path = self.path().to_path_buf();
        Damage {
            next_batch: header.map(|header| (path.clone(), position, header.base_offset)),
            path,
            position,
            offset: self.next,
            kind,
            fault: None,
            header,
            bytes_left: self.end.saturating_sub(position),
            sentence,
        }
    }

    fn report(&mut self, damage: Damage) {
        self.damages += 1;
        self.done |= self.damages >= DAMAGES_MAX;
        self.pending.push_back(Item::Damage(Box::new(damage)));
    }
}

impl Iterator for Walk<'_> {
    type Item = Result<Item>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(item) = self.pending.pop_front() {
                return Some(Ok(item));
            }
            if self.done {
                return None;
            }
            if let Err(fault) = self.step() {
                self.done = true;
                return Some(Err(fault));
            }
        }
    }
}

/// A walk over all segments as one log. Each item comes with its segment.
#[derive(Debug)]
pub struct LogWalk<'a> {
    /// Segments that were not started yet.
    rest: &'a [MetadataFile],
    walk: Option<Walk<'a>>,
}

impl<'a> LogWalk<'a> {
    pub(super) const fn new(segments: &'a [MetadataFile]) -> Self {
        Self {
            rest: segments,
            walk: None,
        }
    }

    /// Like [`Self::new`], but begins with the batch `first` of the first segment, if that is
    /// known.
    pub(super) fn starting_at(segments: &'a [MetadataFile], first: Option<BatchPlace>) -> Self {
        let mut log = Self::new(segments);
        log.start_segment();

        if let Some(walk) = &mut log.walk
            && let Some(BatchPlace { position, offset }) = first
        {
            walk.scan = BatchScan::new(&walk.file().file, position, walk.end);
            walk.next = offset;
        }
        log
    }

    /// Starts the next segment; `None` after the last.
    fn start_segment(&mut self) -> Option<()> {
        let (first, rest) = self.rest.split_first()?;
        let before = self.walk.take();
        let mut walk = Walk::new(self.rest, before.as_ref().and_then(|walk| walk.epoch));
        // A walk that ended before its file reported what is missing after it.
        let is_complete = |walk: &Walk<'_>| !walk.done || walk.scan.position() >= walk.end;
        let expected = before.filter(is_complete).map(|walk| walk.next);
        if let Some(expected) = expected.filter(|expected| *expected != walk.next) {
            let sentence = format!(
                "{} starts at offset {}, but the segment before it ends at offset {expected}",
                first.path.display(),
                walk.next
            );
            walk.report(Damage {
                offset: expected,
                ..walk.damage(0, DamageKind::Gap, None, sentence)
            });
        }
        self.rest = rest;
        self.walk = Some(walk);
        Some(())
    }
}

impl<'a> Iterator for LogWalk<'a> {
    type Item = Result<(&'a MetadataFile, Item)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(walk) = &mut self.walk
                && let Some(item) = walk.next()
            {
                let file = walk.file();
                return Some(item.map(|item| (file, item)));
            }
            self.start_segment()?;
        }
    }
}
