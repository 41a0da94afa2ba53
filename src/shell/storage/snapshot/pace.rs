//! Throttles and cancels the writing of a snapshot.
//!
//! Writing a snapshot at full speed would delay requests in two ways. An fsync of the log would
//! wait for the snapshot's dirty pages, and with few cores a request would wait for the thread that
//! encodes the snapshot. So the writer sends its pages to the disk in portions, and pauses after
//! each portion.

use std::convert::Infallible;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::time::Duration;

use crate::storage::fs::File;

/// The number of bytes that are written between two pauses.
const PORTION_BYTES: u64 = 1 << 20;
/// The pause after each [`PORTION_BYTES`] of a snapshot, about three times as long as it takes to
/// write them. A snapshot of a million partitions then takes 2 seconds.
const PAUSE: Duration = Duration::from_millis(10);

/// A handle that cancels the writing of a snapshot when it is dropped.
#[derive(Debug)]
pub(crate) struct CancelOnDrop(
    #[expect(dead_code, reason = "the receiver sees that the sender was dropped")]
    Sender<Infallible>,
);

/// Tells the writer of a snapshot when to pause, and whether the snapshot was cancelled.
#[derive(Debug)]
pub(crate) struct Pace {
    cancellation_receiver: Receiver<Infallible>,
    /// The size of the file at the last pause.
    bytes_at_last_pause: u64,
}

/// Creates the handle that cancels a snapshot, and the [`Pace`] for its writer.
pub(crate) fn pace() -> (CancelOnDrop, Pace) {
    let (sender, cancelled) = channel();
    let pace = Pace {
        cancellation_receiver: cancelled,
        bytes_at_last_pause: 0,
    };
    (CancelOnDrop(sender), pace)
}

impl Pace {
    pub(super) fn is_cancelled(&self) -> bool {
        self.cancellation_receiver.try_recv() == Err(TryRecvError::Disconnected)
    }

    /// Whether a pause is due, now that the file has reached the size `bytes`.
    pub(super) const fn is_pause_due(&self, bytes: u64) -> bool {
        bytes - self.bytes_at_last_pause >= PORTION_BYTES
    }

    /// Asks the kernel to start writing the bytes that were added since the last pause, and sleeps.
    /// Returns true if the snapshot was cancelled.
    pub(super) fn pause(&mut self, file: &File, bytes: u64) -> bool {
        // `evict` only advises the kernel. If that has no effect, the final fsync writes the pages.
        file.evict(self.bytes_at_last_pause, bytes - self.bytes_at_last_pause);
        self.bytes_at_last_pause = bytes;

        // A simulation must not wait in real time.
        match file {
            File::Real(_) | File::Closed(_) => {
                self.cancellation_receiver.recv_timeout(PAUSE)
                    == Err(RecvTimeoutError::Disconnected)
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
        assert!(!pace.is_pause_due(PORTION_BYTES - 1));
        assert!(pace.is_pause_due(PORTION_BYTES));
        assert!(!pace.pause(&file, PORTION_BYTES));
        assert!(!pace.is_pause_due(PORTION_BYTES + 1));
        assert!(!pace.is_cancelled());
        drop(cancel);
        assert!(pace.is_cancelled());
        assert!(pace.pause(&file, 2 * PORTION_BYTES));
    }
}
