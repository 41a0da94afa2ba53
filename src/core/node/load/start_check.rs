//! Checks at startup that this release can replay the whole local log, before the node votes, leads
//! or writes.
//!
//! A newer release may have written records, or finalized a metadata.version, that this release
//! cannot apply. Without the check, the node would notice that only after a commit, and halt. It
//! would then be caught in a loop of restarts, and each restart could start a new epoch and append
//! more records before the node halts again.
//!
//! So the node first replays the whole log, committed or not, on a copy of the image, while all
//! other events wait. Uncommitted records cause no false alarm, because every leader replays its
//! records before it appends them.
//!
//! Once all checked records are committed, the node adopts the copy, so that it need not replay
//! them again.

use bytes::Bytes;

use super::replayer::NodeImage;
use crate::node::disk::{DiskQueue, ReadPurpose, ReadRange};
use crate::node::interface::{Effect, Event};
use crate::raft::Write;
use crate::records::batch::Batch;
use crate::types::Offset;

/// The size limit of one read of the log.
const READ_BYTES_MAX: usize = 4 << 20;

/// The image into which the startup check replays the log.
#[derive(Clone)]
pub(in crate::node) struct CheckedImage {
    image: NodeImage,
    /// The total size of the checked batches, which follow the newest snapshot.
    bytes: usize,
}

/// The stage of the startup check that the whole log can be replayed.
pub(in crate::node) enum StartCheck {
    /// The log is being read and replayed.
    Running {
        checked: CheckedImage,
        /// Events that wait for the end of the check.
        deferred: Vec<Event>,
    },
    /// The check has passed, and its image waits for the commit of its records.
    Passed(CheckedImage),
    /// The check is over and holds no image: the node has adopted the image, the image was
    /// discarded as outdated, or the log had nothing to check.
    Over,
}

impl StartCheck {
    pub(in crate::node) fn new(image: &NodeImage, log_end: Offset) -> Self {
        if image.end() >= log_end {
            return Self::Over;
        }
        Self::Running {
            checked: CheckedImage {
                image: image.clone(),
                bytes: 0,
            },
            deferred: Vec::new(),
        }
    }

    pub(in crate::node) const fn is_running(&self) -> bool {
        matches!(self, Self::Running { .. })
    }

    /// The image of the whole log, from the end of the check until it is used or discarded.
    pub(in crate::node) const fn image(&self) -> Option<&NodeImage> {
        match self {
            Self::Passed(checked) => Some(&checked.image),
            Self::Running { .. } | Self::Over => None,
        }
    }

    /// Returns the event if it can be handled now, or else keeps it until the check ends. Disk
    /// completions are never deferred. The first deferred event starts the first read of the log.
    pub(in crate::node) fn admit(
        &mut self,
        event: Event,
        log_end: Offset,
        disk: &mut DiskQueue,
        effects: &mut Vec<Effect>,
    ) -> Option<Event> {
        let Self::Running { checked, deferred } = self else {
            return Some(event);
        };
        if matches!(event, Event::Disk(_)) {
            return Some(event);
        }

        deferred.push(event);
        if deferred.len() == 1 {
            checked.read_more(log_end, disk, effects);
        }
        None
    }

    /// Replays the next batches that the disk has read. After the last ones, returns the events
    /// that have waited. The error has the offset of a record that cannot be replayed.
    pub(in crate::node) fn check_batches(
        &mut self,
        batches: Bytes,
        log_end: Offset,
        disk: &mut DiskQueue,
        effects: &mut Vec<Effect>,
    ) -> Result<Vec<Event>, (Offset, String)> {
        let Self::Running { checked, deferred } = self else {
            return Ok(Vec::new());
        };

        let previous_end = checked.image.end();
        checked.replay(batches)?;

        // Read on until the log end. A read that yields no new batch also ends the check: the
        // normal replay reports the missing batches once they are committed.
        let end = checked.image.end();
        if end > previous_end && end < log_end {
            checked.read_more(log_end, disk, effects);
            return Ok(Vec::new());
        }

        let events = std::mem::take(deferred);
        *self = Self::Passed(checked.clone());
        Ok(events)
    }

    /// Discards the checked image if `write` can remove records that the image contains.
    pub(in crate::node) fn note_write(&mut self, write: &Write) {
        if matches!(write, Write::Truncate { .. } | Write::Restart { .. }) && !self.is_running() {
            *self = Self::Over;
        }
    }

    /// Takes the checked image and the total size of its batches, if all its records are below
    /// `high_watermark`.
    pub(in crate::node) fn take_committed(
        &mut self,
        high_watermark: Offset,
    ) -> Option<(NodeImage, usize)> {
        let CheckedImage { image, bytes } = match self {
            Self::Passed(checked) if checked.image.end() <= high_watermark => checked.clone(),
            _ => return None,
        };
        *self = Self::Over;
        Some((image, bytes))
    }
}

impl CheckedImage {
    fn read_more(&self, log_end: Offset, disk: &mut DiskQueue, effects: &mut Vec<Effect>) {
        let range = ReadRange {
            from: self.image.end(),
            until: log_end,
            max_bytes: READ_BYTES_MAX,
        };
        effects.push(disk.read_log(range, ReadPurpose::StartCheck));
    }

    fn replay(&mut self, mut batches: Bytes) -> Result<(), (Offset, String)> {
        loop {
            let next_batch = Batch::take_from(&mut batches);
            match next_batch.map_err(|error| (self.image.end(), error.to_string()))? {
                Some(batch) if batch.last_offset() < self.image.end() => {}
                Some(batch) => {
                    self.image.replay_batch(&batch)?;
                    self.bytes += batch.size();
                }
                None => return Ok(()),
            }
        }
    }
}
