//! Slows down the writing of a snapshot, and cancels it.
//!
//! No request waits for a snapshot, but requests wait for the log. A sync of the log waits for the
//! unwritten pages of a large file, and with few cores a request waits for the thread that encodes
//! the snapshot. So the writer sends its pages to the disk in portions and pauses after each.

use std::convert::Infallible;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::time::Duration;

use crate::storage::fs::File;

/// Bytes between two pauses.
const PORTION_BYTES: u64 = 1 << 20;
/// About three times as long as a portion takes: a million partitions need 2 seconds.
const PAUSE: Duration = Duration::from_millis(10);

/// Cancels the snapshot when it is dropped.
#[derive(Debug)]
pub(crate) struct CancelOnDrop(
    #[expect(dead_code, reason = "the receiver sees that the sender was dropped")]
    Sender<Infallible>,
);

/// The writer's side.
#[derive(Debug)]
pub(crate) struct Pace {
    cancelled: Receiver<Infallible>,
    /// Bytes of the file at the last pause.
    sent: u64,
}

/// Both sides, for one snapshot.
pub(crate) fn pace() -> (CancelOnDrop, Pace) {
    let (sender, cancelled) = channel();
    let pace = Pace { cancelled, sent: 0 };
    (CancelOnDrop(sender), pace)
}

impl Pace {
    pub(super) fn is_cancelled(&self) -> bool {
        self.cancelled.try_recv() == Err(TryRecvError::Disconnected)
    }

    /// Whether a portion is complete when the file has `bytes` bytes.
    pub(super) const fn is_due(&self, bytes: u64) -> bool {
        bytes - self.sent >= PORTION_BYTES
    }

    /// Starts writing the last portion to the disk and pauses. True when the snapshot was
    /// cancelled.
    pub(super) fn pause(&mut self, file: &File, bytes: u64) -> bool {
        // If the system ignores the advice, the sync at the end writes the pages.
        file.evict(self.sent, bytes - self.sent);
        self.sent = bytes;
        match file {
            File::Real(_) => {
                self.cancelled.recv_timeout(PAUSE) == Err(RecvTimeoutError::Disconnected)
            }
            File::Mounted(..) => self.is_cancelled(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_cancels_and_ends_a_pause() {
        let (cancel, mut pace) = pace();
        let file = File::Real(tempfile::tempfile().unwrap());
        assert!(!pace.is_due(PORTION_BYTES - 1));
        assert!(pace.is_due(PORTION_BYTES));
        assert!(!pace.pause(&file, PORTION_BYTES));
        assert!(!pace.is_due(PORTION_BYTES + 1));
        assert!(!pace.is_cancelled());
        drop(cancel);
        assert!(pace.is_cancelled());
        assert!(pace.pause(&file, 2 * PORTION_BYTES));
    }
}
