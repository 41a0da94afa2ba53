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
use crate::node::core::Node;
use crate::node::interface::{Effect, Event};
use crate::node::state::{Checked, ReadRange, Reading, StartCheck};
use crate::raft::Write;
use crate::records::batch::Batch;
use crate::types::{Now, Offset};

/// Limit of one read.
const READ_BYTES_MAX: usize = 4 << 20;

impl StartCheck {
    /// `None` if the log ends in `image`.
    pub(in crate::node) fn new(image: &NodeImage, log_end: Offset) -> Option<Self> {
        (image.end() < log_end).then(|| Self {
            checked: Checked {
                state: image.clone(),
                bytes: 0,
            },
            deferred: Vec::new(),
        })
    }
}

impl Checked {
    fn replay(&mut self, mut batches: Bytes) -> Result<(), (Offset, String)> {
        loop {
            let next = Batch::take_from(&mut batches);
            match next.map_err(|fault| (self.state.end(), fault.to_string()))? {
                Some(batch) if batch.last_offset() < self.state.end() => {}
                Some(batch) => {
                    self.state.replay_batch(&batch)?;
                    self.bytes += batch.size();
                }
                None => return Ok(()),
            }
        }
    }
}

impl Node {
    /// Checks the first image, and the bootstrap records while the log is empty.
    ///
    /// # Errors
    /// Why this controller must not start.
    pub fn check_first_image(&self) -> Result<(), String> {
        let policy = self.working.policy();
        policy.check_image(self.working.image())?;
        let is_new = self.raft.log_end() == Offset::ZERO;
        let mut bootstrap = self.bootstrap.iter().filter(|_| is_new);
        bootstrap.try_for_each(|it| policy.check_record(&it.record))
    }

    /// Returns the event if the log is checked.
    pub(in crate::node) fn defer_until_checked(
        &mut self,
        event: Event,
        effects: &mut Vec<Effect>,
    ) -> Option<Event> {
        let Some(check) = &mut self.start_check else {
            return Some(event);
        };
        if matches!(event, Event::Disk(_)) {
            return Some(event);
        }
        check.deferred.push(event);
        if check.deferred.len() == 1 {
            self.read_unchecked(effects);
        }
        None
    }

    fn read_unchecked(&mut self, effects: &mut Vec<Effect>) {
        if let Some(check) = &self.start_check {
            let range = ReadRange {
                from: check.checked.state.end(),
                until: self.raft.log_end(),
                max_bytes: READ_BYTES_MAX,
            };
            self.submit_read(range, Reading::StartCheck, effects);
        }
    }

    /// The disk has read the next batches.
    pub(in crate::node) fn check_batches(
        &mut self,
        now: Now,
        batches: Bytes,
        effects: &mut Vec<Effect>,
    ) {
        let Some(check) = &mut self.start_check else {
            return;
        };
        let checked = &mut check.checked;
        let from = checked.state.end();
        if let Err((offset, why)) = checked.replay(batches) {
            let reason = format!("A record in the log cannot be replayed: {why}");
            return self.halt(reason, Some(offset), effects);
        }
        // Missing batches are reported once they are committed.
        let end = checked.state.end();
        if end > from && end < self.raft.log_end() {
            return self.read_unchecked(effects);
        }
        let Some(StartCheck { checked, deferred }) = self.start_check.take() else {
            return;
        };
        self.checked = Some(checked);
        for event in deferred {
            self.process_event(now, event, effects);
        }
    }

    /// Records of the image may be replaced by others.
    pub(in crate::node) fn discard_checked(&mut self, write: &Write) {
        if matches!(write, Write::Truncate { .. } | Write::Restart { .. }) {
            self.checked = None;
        }
    }

    /// Uses the image of the check if all records in it are committed.
    pub(super) fn adopt_checked(&mut self) {
        let committed = self.high_watermark;
        let checked = self.checked.take_if(|it| it.state.end() <= committed);
        if let Some(checked) = checked
            && checked.state.end() > self.working.end()
        {
            self.working = checked.state;
            self.snapshots.add_committed(checked.bytes);
        }
    }
}
