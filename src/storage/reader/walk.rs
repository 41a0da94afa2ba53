//! Iterates over the batches of a file or of the whole log, and reports damage between them.
//!
//! Every returned batch is complete and has a valid checksum. The only records that are decoded are
//! the control records of a checkpoint, to check its structure. Memory use is limited to one read
//! buffer or one batch, whatever lengths a file claims. After invalid bytes, the walk continues
//! with the next complete batch, if there is one.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use kraftd_core::records::batch::{Batch, BatchFault, BatchHeader, HEADER_BYTES};
use kraftd_core::types::{Epoch, Offset};

use super::file::{MetadataFile, Role};
use super::frame::CheckpointStructure;
use super::scan::{
    BatchScan, LaterBatch, SEARCH_BYTES_MAX, ScanResult, find_later_batch, has_unwritten_sector,
    read_at,
};
use super::seek::BatchLocation;
use crate::fault::{IoContext as _, Result};
use crate::fs::File;

/// What a [`Walk`] returns: a valid batch, or the damage that it found.
#[derive(Clone, Debug)]
pub enum Item {
    /// A complete batch with a valid checksum.
    Batch {
        position: u64,
        batch: Batch,
    },
    Damage(Box<Damage>),
}

/// The kind of damage that a [`Walk`] has found in a segment or checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// Invalid bytes at the end of the log, which a crash or a write in progress can have left.
    TornTail,
    /// Invalid bytes that no crash explains: they were valid once and have been corrupted.
    Rot,
    /// A batch or segment starts at an unexpected offset. The walk still returns the batch next.
    Gap,
    /// A batch has a lower epoch than the previous batch. The walk still returns the batch next.
    EpochDecrease,
    /// A checkpoint is cut off or has an invalid structure or name.
    Incomplete,
}

/// Damage in a segment or checkpoint: what is wrong, where it is, and which valid batch follows.
#[derive(Clone, Debug)]
pub struct Damage {
    pub path: PathBuf,
    pub position: u64,
    /// The offset that the log should have had at `position`.
    pub offset: Offset,
    pub kind: DamageKind,
    /// Why the bytes are not a valid batch. `None` if the batch itself is valid but misplaced.
    pub fault: Option<BatchFault>,
    /// The batch header at `position`, if its numbers are plausible.
    pub header: Option<BatchHeader>,
    /// The number of bytes from `position` to the end of the file.
    pub bytes_left: u64,
    /// The file, position and base offset of the next complete batch. If the search for it used up
    /// its checksum budget, this batch's checksum was not verified.
    pub next_batch: Option<(PathBuf, u64, Offset)>,
    /// The description of the damage, in one sentence without a full stop.
    pub description: String,
}

/// A walk gives up on a file after it has reported damage this many times.
const DAMAGES_MAX: u32 = 1000;

/// How often a walk tolerates that the file turns out shorter than its reported size, as after a
/// truncation by another process. Beyond that, the short read is returned as an error.
const TRUNCATIONS_MAX: u32 = 100;

/// An iterator over the batches and the damage in one file. It ends after an IO error.
#[derive(Debug)]
pub struct Walk<'a> {
    /// The file that is walked, followed by the later segments of the log.
    files: &'a [MetadataFile],
    scan: BatchScan<'a>,
    /// The file position at which the walk ends.
    end: u64,
    /// The base offset that the next batch must have.
    next_offset: Offset,
    /// The epoch of the previous batch.
    epoch: Option<Epoch>,
    is_checkpoint: bool,
    /// Checks the structure of a checkpoint. `None` for a segment, and once the structure was
    /// reported as invalid.
    checkpoint_structure: Option<CheckpointStructure>,
    /// The items that were found but not returned yet.
    pending_items: VecDeque<Item>,
    search_budget: u64,
    damage_count: u32,
    truncations_seen: u32,
    is_done: bool,
}

impl<'a> Walk<'a> {
    /// Walks the first of `files`. For a segment, `epoch` is the epoch of the last batch in the
    /// previous segment.
    pub(crate) fn new(files: &'a [MetadataFile], epoch: Option<Epoch>) -> Self {
        let file = &files[0];
        let (next_offset, frame) = match file.role {
            Role::Segment { base } => (base, None),
            Role::Checkpoint { id } => (Offset::ZERO, Some(CheckpointStructure::new(id))),
        };
        Self {
            files,
            scan: BatchScan::new(&file.file, 0, file.bytes),
            end: file.bytes,
            next_offset,
            epoch,
            is_checkpoint: frame.is_some(),
            checkpoint_structure: frame,
            pending_items: VecDeque::new(),
            search_budget: SEARCH_BYTES_MAX,
            damage_count: 0,
            truncations_seen: 0,
            is_done: false,
        }
    }

    pub const fn file(&self) -> &'a MetadataFile {
        &self.files[0]
    }

    fn path(&self) -> &'a Path {
        &self.file().path
    }

    /// Reads the next batch or invalid bytes, and queues the resulting items.
    fn scan_next(&mut self) -> Result<()> {
        let scan_result = match self.scan.next() {
            Err(error)
                if error.kind() == io::ErrorKind::UnexpectedEof
                    && self.truncations_seen < TRUNCATIONS_MAX =>
            {
                return self.continue_after_truncation();
            }
            scan_result => scan_result.context("read", self.path())?,
        };

        match scan_result {
            ScanResult::End => {
                self.is_done = true;
                if self
                    .checkpoint_structure
                    .is_some_and(|frame| !frame.is_complete())
                {
                    self.report_invalid_structure(self.end, None, "the footer is missing");
                }
            }
            ScanResult::Batch(position, batch)
                if batch.base_offset() != self.next_offset && self.is_offset_torn(position)? =>
            {
                self.report_invalid(position, BatchFault::Truncated)?;
            }
            ScanResult::Batch(position, batch) => {
                self.check_offset_and_epoch(position, batch.header());
                if let Some(frame) = &mut self.checkpoint_structure
                    && let Err(error) = frame.check(&batch)
                {
                    self.report_invalid_structure(
                        position,
                        Some(*batch.header()),
                        &error.to_string(),
                    );
                }

                self.next_offset = batch.end_offset();
                self.epoch = Some(batch.epoch());
                self.pending_items
                    .push_back(Item::Batch { position, batch });
            }
            ScanResult::Invalid(position, fault) => self.report_invalid(position, fault)?,
        }
        Ok(())
    }

    /// Whether the wrong base offset of the batch at `position` comes from a torn write. The
    /// batch's checksum does not cover its base offset. So the batch still looks valid if the only
    /// unwritten sector is the one that ends inside that field.
    fn is_offset_torn(&self, position: u64) -> Result<bool> {
        // A torn write can only be in the last segment.
        if self.is_checkpoint || self.files.len() > 1 {
            return Ok(false);
        }
        has_unwritten_sector(
            &self.file().file,
            self.end,
            position..position + 1,
            self.next_offset,
        )
        .context("read", self.path())
    }

    /// Adopts the new size of the file, after another process has truncated it.
    fn continue_after_truncation(&mut self) -> Result<()> {
        self.truncations_seen += 1;
        let file = &self.file().file;
        let bytes = file.metadata().context("read", self.path())?.bytes;
        let position = self.scan.position();
        self.end = self.end.min(bytes.max(position));
        self.scan = BatchScan::new(file, position, self.end);
        Ok(())
    }

    fn check_offset_and_epoch(&mut self, position: u64, header: &BatchHeader) {
        let path = self.path().display();
        let base_offset = header.base_offset;
        if base_offset != self.next_offset {
            let description = format!(
                "{path}: the batch at byte {position} starts at offset {base_offset} instead of {}",
                self.next_offset
            );
            self.report(self.damage(position, DamageKind::Gap, Some(*header), description));
        }

        if let Some(epoch) = self.epoch.filter(|epoch| header.epoch < *epoch) {
            let description = format!(
                "{path}: the batch at byte {position} (offset {base_offset}) has epoch {}, but \
                 follows epoch {epoch}",
                header.epoch
            );
            self.report(self.damage(
                position,
                DamageKind::EpochDecrease,
                Some(*header),
                description,
            ));
        }
    }

    /// Reports that the structure of the checkpoint is invalid, and stops checking that structure.
    fn report_invalid_structure(
        &mut self,
        position: u64,
        header: Option<BatchHeader>,
        problem: &str,
    ) {
        self.checkpoint_structure = None;
        let path = self.path().display();
        let description =
            format!("{path} is not a complete checkpoint: at byte {position} {problem}");
        self.report(self.damage(position, DamageKind::Incomplete, header, description));
    }

    /// Reports the invalid bytes at `position`, and continues at the next valid batch of the file,
    /// if any.
    fn report_invalid(&mut self, position: u64, fault: BatchFault) -> Result<()> {
        let later_files = self.files[1..]
            .iter()
            .map(|segment| (&segment.file, segment.bytes));
        let files: Vec<(&File, u64)> = std::iter::once((&self.file().file, self.end))
            .chain(later_files)
            .collect();
        let has_commit_mark = self.file().has_commit_mark;
        let later_batch = find_later_batch(
            &files,
            position,
            self.next_offset,
            has_commit_mark,
            &mut self.search_budget,
        )
        .context("search", self.path())?;

        // A valid batch after the invalid bytes rules out an interrupted write, unless the sectors
        // of that write reached the disk out of order.
        let kind = match later_batch {
            None if self.is_checkpoint => DamageKind::Incomplete,
            Some(later_batch) if !later_batch.is_torn || self.is_checkpoint => DamageKind::Rot,
            _ => DamageKind::TornTail,
        };

        let bytes = (HEADER_BYTES as u64).min(self.end - position);
        let header = read_at(&self.file().file, position, bytes).ok();
        let description = self.describe(position, &fault, kind, later_batch);
        self.report(Damage {
            fault: Some(fault),
            header: header.and_then(|bytes| BatchHeader::parse(&bytes).ok()),
            next_batch: later_batch.map(|batch| {
                (
                    self.files[batch.file_index].path.clone(),
                    batch.position,
                    batch.offset,
                )
            }),
            ..self.damage(position, kind, None, description)
        });

        // Continue at the later batch only if it is in this file and its checksum was verified. It
        // was not if the search budget is used up.
        match later_batch {
            Some(later_batch) if later_batch.file_index == 0 && self.search_budget > 0 => {
                self.scan = BatchScan::new(&self.file().file, later_batch.position, self.end);
                self.next_offset = later_batch.offset;
            }
            _ => {
                self.is_done = true;
                self.checkpoint_structure = None;
            }
        }
        Ok(())
    }

    fn describe(
        &self,
        position: u64,
        fault: &BatchFault,
        kind: DamageKind,
        later_batch: Option<LaterBatch>,
    ) -> String {
        let path = self.path().display();
        let place_and_cause = format!("at byte {position} (offset {}): {fault}", self.next_offset);
        let bytes_left = self.end - position;

        match (kind, later_batch) {
            (DamageKind::Rot, Some(batch)) => {
                let file_suffix = match batch.file_index {
                    0 => String::new(),
                    file_index => format!(" of {}", self.files[file_index].path.display()),
                };
                format!(
                    "{path} is damaged {place_and_cause}; complete batches follow, the first at \
                     byte {}{file_suffix} (offset {})",
                    batch.position, batch.offset
                )
            }
            (DamageKind::Incomplete, _) => {
                format!("{path} is not a complete checkpoint {place_and_cause}")
            }
            (_, Some(_)) => format!(
                "{path} has a torn tail {place_and_cause}; some pages of the last {bytes_left} \
                 bytes were never written"
            ),
            (_, None) => format!(
                "{path} has a torn tail {place_and_cause}; the last {bytes_left} bytes contain no \
                 complete batch"
            ),
        }
    }

    /// Builds a [`Damage`] at `position`. `header` is given if the batch there is valid but
    /// misplaced.
    fn damage(
        &self,
        position: u64,
        kind: DamageKind,
        header: Option<BatchHeader>,
        description: String,
    ) -> Damage {
        let path = self.path().to_path_buf();
        Damage {
            next_batch: header.map(|header| (path.clone(), position, header.base_offset)),
            path,
            position,
            offset: self.next_offset,
            kind,
            fault: None,
            header,
            bytes_left: self.end.saturating_sub(position),
            description,
        }
    }

    fn report(&mut self, damage: Damage) {
        self.damage_count += 1;
        self.is_done |= self.damage_count >= DAMAGES_MAX;
        self.pending_items.push_back(Item::Damage(Box::new(damage)));
    }
}

impl Iterator for Walk<'_> {
    type Item = Result<Item>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(item) = self.pending_items.pop_front() {
                return Some(Ok(item));
            }
            if self.is_done {
                return None;
            }
            if let Err(fault) = self.scan_next() {
                self.is_done = true;
                return Some(Err(fault));
            }
        }
    }
}

/// An iterator over the batches and the damage of all segments, as one log. Each item comes with
/// its segment.
#[derive(Debug)]
pub struct LogWalk<'a> {
    /// The segments that the walk has not reached yet.
    remaining_segments: &'a [MetadataFile],
    walk: Option<Walk<'a>>,
}

impl<'a> LogWalk<'a> {
    pub(super) const fn new(segments: &'a [MetadataFile]) -> Self {
        Self {
            remaining_segments: segments,
            walk: None,
        }
    }

    /// Like [`Self::new`], but skips to the batch `first_batch` in the first segment, if one is
    /// given.
    pub(super) fn starting_at(
        segments: &'a [MetadataFile],
        first_batch: Option<BatchLocation>,
    ) -> Self {
        let mut log = Self::new(segments);
        log.start_segment();

        if let Some(walk) = &mut log.walk
            && let Some(BatchLocation { position, offset }) = first_batch
        {
            walk.scan = BatchScan::new(&walk.file().file, position, walk.end);
            walk.next_offset = offset;
        }
        log
    }

    /// Begins to walk the next segment, and reports a gap before it. `None` if no segment is left.
    fn start_segment(&mut self) -> Option<()> {
        let (segment, remaining) = self.remaining_segments.split_first()?;
        let previous_walk = self.walk.take();
        let mut walk = Walk::new(
            self.remaining_segments,
            previous_walk.as_ref().and_then(|walk| walk.epoch),
        );

        // Check for a gap only if the previous walk reached the end of its segment. Otherwise that
        // walk has already reported the missing records.
        let is_complete = |walk: &Walk<'_>| !walk.is_done || walk.scan.position() >= walk.end;
        let expected_offset = previous_walk
            .filter(is_complete)
            .map(|walk| walk.next_offset);
        if let Some(expected_offset) =
            expected_offset.filter(|expected_offset| *expected_offset != walk.next_offset)
        {
            let description = format!(
                "{} starts at offset {}, but the segment before it ends at offset \
                 {expected_offset}",
                segment.path.display(),
                walk.next_offset
            );
            walk.report(Damage {
                offset: expected_offset,
                ..walk.damage(0, DamageKind::Gap, None, description)
            });
        }

        self.remaining_segments = remaining;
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
