//! What a leader has decided, but not committed. Decisions that are made at the same time, or while
//! the log is being written, share a batch, a copy of the image and a write.

use super::batching::{EncodedRecords, OpenBatch};
use super::deferred::DeferredReplies;
use super::forks::{Fork, Forks};
use crate::controller::Reply;
use crate::image::replayer::BadRecord;
use crate::node::load::replayer::NodeImage;
use crate::node::metadata::Metadata;
use crate::raft::Proposal;
use crate::records::batch::BatchBuilder;
use crate::records::{DecodeError, VersionedRecord};
use crate::types::statistics::Series;
use crate::types::{ApiError, Epoch, Instant, Now, Offset, Ticket};

/// A batch of this size no longer waits for further decisions to join it.
const LARGE_BATCH_BYTES: usize = 64 << 10;

/// How long decisions may wait for the previous write of the log. The wait is limited because the
/// other voters can commit them even if this node's disk is slow.
pub(in crate::node) const BATCH_WAIT_MS_MAX: u64 = 5;

/// The result of a request that has not been sent yet.
pub(super) type DecidedReply = (Ticket, Result<Reply, ApiError>);

/// The uncommitted batches and the waiting replies of a leader. It exists only while this node
/// appends records, so nothing in it outlives a leadership.
pub(in crate::node) struct Writer {
    epoch: Epoch,
    /// How long a batch stays open for further records, unless it is full.
    linger_ms: u64,
    /// Decided and replayed records that raft does not have yet.
    open_batch: Option<OpenBatch>,
    forks: Forks,
    /// The replies that wait for a commit.
    deferred_replies: DeferredReplies<Result<Reply, ApiError>>,
}

impl Writer {
    pub(super) fn new(epoch: Epoch, linger_ms: u64) -> Self {
        Self {
            epoch,
            linger_ms,
            open_batch: None,
            forks: Forks::default(),
            deferred_replies: DeferredReplies::default(),
        }
    }

    pub(super) const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The end offset of the open batch, exclusive.
    pub(super) fn open_end(&self) -> Option<Offset> {
        self.open_batch
            .as_ref()
            .map(|batch| batch.builder.next_offset())
    }

    /// When the open batch is proposed at the latest.
    pub(in crate::node) fn deadline(&self) -> Instant {
        let wait_ms = match self.linger_ms {
            0 => BATCH_WAIT_MS_MAX,
            linger_ms => linger_ms,
        };
        let open_batch = self.open_batch.as_ref();
        open_batch.map_or(Instant::NEVER, |batch| {
            batch.opened_at.instant.plus_ms(wait_ms)
        })
    }

    /// Whether the open batch must wait for more records, because of the configured linger. During
    /// a stream of writes, a small batch also waits for the commit of the previous batch: the
    /// voters fetch no further records before that.
    pub(super) fn is_lingering(&self, now: Instant, has_stream: bool) -> bool {
        let awaits_commit = has_stream && self.forks.end().is_some() && !self.has_large_batch();
        (self.linger_ms > 0 || awaits_commit) && now < self.deadline()
    }

    /// Whether periodic work has to wait for a commit.
    pub(in crate::node) fn is_busy(&self) -> bool {
        self.forks.is_busy()
    }

    /// The error message for the client, if too much is uncommitted to accept another request.
    pub(super) fn overload_message(&self) -> Option<String> {
        if self.forks.is_full() {
            return Some(format!(
                "More than {} batches or {} bytes are waiting to be written to disk.",
                Forks::COUNT_MAX,
                Forks::BYTES_MAX
            ));
        }
        self.deferred_replies
            .is_full()
            .then(|| "Too many responses are waiting for disk writes.".to_owned())
    }

    /// Whether an open batch lacks space for the records from the index `from` on.
    pub(super) fn lacks_space(&self, records: &EncodedRecords, from: usize) -> bool {
        self.open_batch
            .iter()
            .any(|batch| !batch.fits(records, from))
    }

    /// Whether the open batch is too large to wait for further decisions.
    pub(super) fn has_large_batch(&self) -> bool {
        let open_batch = self.open_batch.as_ref();
        open_batch.is_some_and(|batch| batch.builder.size() >= LARGE_BATCH_BYTES)
    }

    /// Adds an encoded record to the open batch, or to a new one at `log_end`. Returns its offset.
    pub(super) fn push(&mut self, value: &[u8], log_end: Offset, now: Now) -> Offset {
        let open_batch = self.open_batch.get_or_insert_with(|| OpenBatch {
            opened_at: now,
            builder: BatchBuilder::data(log_end, self.epoch, now.wall),
        });
        open_batch.push(value)
    }

    /// Removes the records from `begin` on from the open batch and the working image.
    ///
    /// The image is rebuilt from the last full batch. A copy before each decision would be slower,
    /// because each decision would then copy the parts that it changes.
    pub(super) fn undo(
        &mut self,
        begin: Offset,
        features_end: Offset,
        log_end: Offset,
        metadata: &mut Metadata,
    ) -> Result<(), UndoError> {
        let Some(open_batch) = self.open_batch.take() else {
            return Ok(());
        };

        let committed = metadata.committed();
        let mut image = self.forks.newest().unwrap_or(committed).clone();
        self.open_batch = rebuild_until(log_end, begin, open_batch, &mut image)?;
        if self.open_batch.is_some() {
            image.keep_features_end(features_end);
        }
        metadata.undo(begin, image);
        Ok(())
    }

    /// Closes the open batch for raft, and keeps a copy of `working`, the image after it.
    pub(super) fn close_batch(&mut self, working: &NodeImage, now: Instant) -> Option<Proposal> {
        let open_batch = self.open_batch.take()?;
        let batch = open_batch.builder.build();
        let mut image = working.clone();
        image.end_leader_batch(open_batch.opened_at.wall);

        let proposal = Proposal {
            epoch: batch.epoch(),
            first: batch.base_offset(),
            end: batch.end_offset(),
            batches: batch.into_bytes(),
        };
        self.forks.push(proposal.batches.len(), image, now);
        Some(proposal)
    }

    /// Defers a reply until all uncommitted records are committed, because any decision, even an
    /// error, depends on them. Returns the reply if there are no such records.
    pub(super) fn defer(&mut self, reply: DecidedReply) -> Option<DecidedReply> {
        let Some(end) = self.open_end().or_else(|| self.forks.end()) else {
            return Some(reply);
        };
        let (ticket, result) = reply;
        self.deferred_replies.push(end, ticket, result);
        None
    }

    /// Returns the newest fork whose records are all below `end`. See [`Forks::commit`].
    pub(in crate::node) fn commit(
        &mut self,
        end: Offset,
        now: Instant,
        latency_ms: &mut Series,
    ) -> Option<Fork> {
        self.forks.commit(end, now, latency_ms)
    }

    /// Removes the next reply that depends only on the records below `end`.
    pub(super) fn pop_committed(&mut self, end: Offset) -> Option<DecidedReply> {
        self.deferred_replies.pop(end)
    }

    /// The first offset that raft does not have, if there is an open batch.
    pub(super) fn open_start(&self) -> Option<Offset> {
        self.open_batch.as_ref().map(OpenBatch::first_offset)
    }

    /// Discards the uncommitted records at the end of the leadership. Returns the tickets of the
    /// requests that wait for a reply.
    pub(super) fn abandon(mut self, metadata: &mut Metadata) -> Vec<Ticket> {
        metadata.discard_uncommitted();
        self.deferred_replies.drain()
    }
}

/// Why the records before a rejected decision cannot be replayed again, which is a bug.
#[derive(Debug, thiserror::Error)]
pub(super) enum UndoError {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Replay(#[from] BadRecord),
}

/// Builds a batch with only the records of `open_batch` from `first` up to `begin`, exclusive, and
/// replays them on `image`. `None` if there are no such records.
fn rebuild_until(
    first: Offset,
    begin: Offset,
    open_batch: OpenBatch,
    image: &mut NodeImage,
) -> Result<Option<OpenBatch>, UndoError> {
    let since = open_batch.opened_at;
    if begin <= first {
        return Ok(None);
    }

    let batch = open_batch.builder.build();
    let mut builder = BatchBuilder::data(first, batch.epoch(), since.wall);
    for record in batch.records() {
        let record = record.map_err(DecodeError::Batch)?;
        if record.offset >= begin {
            break;
        }
        let value = record.value.unwrap_or_default();
        let decoded = VersionedRecord::decode(&value).map_err(DecodeError::Record)?;
        image.replay_record(&decoded.record, record.offset)?;
        builder.push(None, Some(&value));
    }
    Ok(Some(OpenBatch {
        opened_at: since,
        builder,
    }))
}
