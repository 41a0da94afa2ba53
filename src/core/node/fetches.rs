//! Finds the records for a Fetch response, and the bytes for a FetchSnapshot response.
//!
//! A voter gets them from memory, or through the disk's thread for reads. An observer, such as a
//! broker, gets only small or uncommitted batches from memory. For all else it gets a [`Download`],
//! so that no crowd of brokers costs the core a copy, or stands in a voter's queue.

use super::core::Node;
use super::disk::{ReadPurpose, ReadRange};
use super::interface::{Answer, Download, Effect};
use crate::disk::Command;
use crate::raft::{FetchResponse, FetchSnapshotResponse, RaftError, Response};
use crate::types::{ErrorCode, Ticket};

/// The maximum number of pending disk reads, so that the core thread never blocks on a full disk
/// queue. The connection limit does not bound the reads, because a peer can disconnect before its
/// read completes.
pub(super) const OPEN_READS_MAX: usize = 1_000;

/// With this many pending disk reads, an observer starts no further one.
pub(super) const OBSERVER_READS_MAX: usize = 4;

/// Up to this size, a copy of the newest batches costs less than finding them in the log's file.
pub(super) const OBSERVER_COPY_BYTES_MAX: usize = 32 << 10;

impl Node {
    /// Responds to a fetch with the records of `range`, or starts a read of the disk for them.
    pub(super) fn serve_fetch(
        &mut self,
        ticket: Ticket,
        response: FetchResponse,
        mut range: ReadRange,
    ) -> Effect {
        let from = range.from;
        if self.observer_fetches.remove(&ticket) {
            // A truncation could change other records while they are being sent.
            let until = self.metadata.high_watermark().min(self.raft.durable_end());

            let tail = self.disk.tail();
            let is_download = match tail.contains(from) {
                true => from < until && tail.exceeds(from, OBSERVER_COPY_BYTES_MAX),
                // Only a new leader has uncommitted records that are not in memory.
                false => from < until || self.disk.open_read_count() >= OBSERVER_READS_MAX,
            };
            if is_download {
                let answer = Answer::Download(Box::new(Download::Log {
                    response,
                    from,
                    until,
                    max_bytes: range.max_bytes,
                }));
                return Effect::Reply { ticket, answer };
            }
            range.max_bytes = range.max_bytes.min(OBSERVER_COPY_BYTES_MAX);
        }

        let records = self.disk.tail().read(from, range.until, range.max_bytes);
        if records.is_none() && self.disk.open_read_count() < OPEN_READS_MAX {
            let purpose = ReadPurpose::Fetch {
                ticket,
                response,
                from,
            };
            return self.disk.read_log(range, purpose);
        }

        // With too many open reads, the response has no records, and the replica fetches again.
        let records = records.unwrap_or_default();
        let answer = Answer::Raft(self.raft.fetch_with(response, from, records));
        Effect::Reply { ticket, answer }
    }

    /// Responds to a FetchSnapshot request, or starts a read of the disk for it.
    pub(super) fn serve_snapshot(
        &mut self,
        ticket: Ticket,
        mut response: FetchSnapshotResponse,
        position: i64,
        max_bytes: usize,
    ) -> Effect {
        if self.observer_fetches.remove(&ticket) {
            let answer = Answer::Download(Box::new(Download::Snapshot {
                response,
                position,
                max_bytes,
            }));
            return Effect::Reply { ticket, answer };
        }

        if self.disk.open_read_count() >= OPEN_READS_MAX {
            response.error = RaftError::Top(ErrorCode::BrokerNotAvailable);
            let answer = Answer::Raft(Response::FetchSnapshot(response));
            return Effect::Reply { ticket, answer };
        }

        let id = response.id;
        let token = self.disk.begin_read(ReadPurpose::Snapshot {
            ticket,
            response,
            position,
        });
        Effect::Disk(Command::ReadSnapshot {
            token,
            id,
            position,
            max_bytes,
        })
    }
}
