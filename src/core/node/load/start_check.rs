//! The check of the log before the node votes, leads or writes.
//!
//! A newer release may have written records, or finalized a metadata.version, that this one cannot
//! apply. If the node noticed that only after a commit, each restart would begin with a new epoch
//! and new records. So the first step replays the whole log on a copy of the image, committed or
//! not, while all other events wait. Every leader replays its records before it appends them, so a
//! log that this release supports always passes.
//!
//! The node uses this image once all records in it are committed, so no record is replayed twice.

use bytes::Bytes;

use super::replayer::NodeImage;
use crate::node::disk::{DiskQueue, ReadPurpose, ReadRange};
use crate::node::interface::{Effect, Event};
use crate::raft::Write;
use crate::records::batch::Batch;
use crate::types::Offset;

/// The size limit of one read of the log.
const READ_BYTES_MAX: usize = 4 << 20;

/// The image after the records that were checked.
#[derive(Clone)]
pub(in crate::node) struct CheckedImage {
    image: NodeImage,
    /// The total size of the checked batches, which follow the newest snapshot.
    bytes: usize,
}

/// The stage of the check of the log at the start.
pub(in crate::node) enum StartCheck {
    /// The log is being read and replayed.
    Running {
        checked: CheckedImage,
        /// Events that wait for the end of the check.
        deferred: Vec<Event>,
    },
    /// The check has passed, and its image waits for the commit of its records.
    Passed(CheckedImage),
    /// The checked image is in use or outdated, or the log had nothing to check.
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

    /// Returns the event, unless it has to wait for the check. The first event that waits starts
    /// the check.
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
    pub(in crate::node) fn check(
        &mut self,
        batches: Bytes,
        log_end: Offset,
        disk: &mut DiskQueue,
        effects: &mut Vec<Effect>,
    ) -> Result<Vec<Event>, (Offset, String)> {
        let Self::Running { checked, deferred } = self else {
            return Ok(Vec::new());
        };

        let from = checked.image.end();
        checked.replay(batches)?;

        // A read without progress also ends the check. The missing batches are reported by the
        // replay, once they are committed.
        let end = checked.image.end();
        if end > from && end < log_end {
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

    /// Takes the checked image and the size of its batches, if all its records are below
    /// `committed`.
    pub(in crate::node) fn take_committed(
        &mut self,
        committed: Offset,
    ) -> Option<(NodeImage, usize)> {
        let CheckedImage {
            image: state,
            bytes,
        } = match self {
            Self::Passed(checked) if checked.image.end() <= committed => checked.clone(),
            _ => return None,
        };
        *self = Self::Over;
        Some((state, bytes))
    }
}

impl CheckedImage {
    fn read_more(&self, log_end: Offset, disk: &mut DiskQueue, effects: &mut Vec<Effect>) {
        let range = ReadRange {
            from: self.image.end(),
            until: log_end,
            max_bytes: READ_BYTES_MAX,
        };
        disk.submit_read(range, ReadPurpose::StartCheck, effects);
    }

    fn replay(&mut self, mut batches: Bytes) -> Result<(), (Offset, String)> {
        loop {
            let next = Batch::take_from(&mut batches);
            match next.map_err(|error| (self.image.end(), error.to_string()))? {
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
