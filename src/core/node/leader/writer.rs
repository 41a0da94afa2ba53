//! The leader's uncommitted records and the replies that wait for them. Requests that are decided
//! together, or while the log is being written, share one batch, one copy of the image and one disk
//! write.

use super::batching::{EncodedRecords, OpenBatch};
use super::deferred::DeferredReplies;
use super::forks::Forks;
use crate::controller::Reply;
use crate::image::replayer::BadRecord;
use crate::node::load::replayer::NodeImage;
use crate::node::metadata::Metadata;
use crate::raft::Proposal;
use crate::records::batch::BatchBuilder;
use crate::records::{DecodeError, VersionedRecord};
use crate::types::{ApiError, Epoch, Instant, Now, Offset, Ticket};

/// A batch of this size no longer waits for further decisions to join it.
const LARGE_BATCH_BYTES: usize = 64 << 10;

/// The longest time that an open batch waits for the previous write of the log, if no linger is
/// configured. The wait is limited because the other voters can commit the batch even if this
/// node's disk is slow.
pub(in crate::node) const BATCH_WAIT_MS_MAX: u64 = 5;

/// The ticket and the result of a request that is decided, but whose reply has not been sent yet.
pub(super) type DecidedReply = (Ticket, Result<Reply, ApiError>);

/// The uncommitted batches and the waiting replies of a leader. It exists only while this node
/// appends records, so nothing in it outlives a leadership.
pub(in crate::node) struct Writer {
    epoch: Epoch,
    /// How long a batch stays open for further records, unless it is full.
    linger_ms: u64,
    /// Decided and replayed records that raft does not have yet.
    open_batch: Option<OpenBatch>,
    pub(in crate::node) forks: Forks,
    /// The replies that wait for a commit.
    pub(super) deferred_replies: DeferredReplies<Result<Reply, ApiError>>,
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
    pub(super) fn open_batch_end(&self) -> Option<Offset> {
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

    /// Whether the open batch must wait for more records, because of the configured linger. While
    /// commits follow each other closely (`has_stream_of_writes`), a small batch also waits for the
    /// commit of the previous batch, because the voters fetch no further records before that
    /// commit.
    pub(super) fn is_lingering(&self, now: Instant, has_stream_of_writes: bool) -> bool {
        let awaits_commit =
            has_stream_of_writes && self.forks.end().is_some() && !self.has_large_batch();
        (self.linger_ms > 0 || awaits_commit) && now < self.deadline()
    }

    /// The size of the open batch, and of those that wait for their commit.
    pub(super) fn uncommitted_bytes(&self) -> usize {
        let open_batch = self.open_batch.as_ref();
        self.forks.uncommitted_bytes() + open_batch.map_or(0, |batch| batch.builder.size())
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
                Forks::UNCOMMITTED_BATCHES_MAX,
                Forks::UNCOMMITTED_BYTES_MAX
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
            .any(|batch| !batch.has_space_for(records, from))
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

    /// Rolls back the records from the offset `begin` on, in the open batch and in the working
    /// image.
    ///
    /// The image is rebuilt by replaying the remaining records on the image after the last closed
    /// batch. Saving a copy of the image before each request would be slower, because each request
    /// would then have to copy the shared parts that it changes.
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
        self.open_batch = rebuild_batch_until(log_end, begin, open_batch, &mut image)?;
        if self.open_batch.is_some() {
            image.keep_features_end(features_end);
        }
        metadata.undo(begin, image);
        Ok(())
    }

    /// Closes the open batch and returns it as a proposal for raft. Keeps a copy of
    /// `working_image`, which includes the batch, to publish at the commit.
    pub(super) fn close_batch(
        &mut self,
        working_image: &NodeImage,
        now: Instant,
    ) -> Option<Proposal> {
        let open_batch = self.open_batch.take()?;
        let batch = open_batch.builder.build();
        let mut image = working_image.clone();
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

    /// Defers a reply until all records that are uncommitted now are committed, because any result,
    /// even an error, may depend on them. Returns the reply if nothing is uncommitted.
    pub(super) fn defer(&mut self, reply: DecidedReply) -> Option<DecidedReply> {
        let Some(end) = self.open_batch_end().or_else(|| self.forks.end()) else {
            return Some(reply);
        };
        let (ticket, result) = reply;
        self.deferred_replies.push(end, ticket, result);
        None
    }

    /// The base offset of the open batch, if there is one. Raft has only the records below it.
    pub(super) fn open_batch_start(&self) -> Option<Offset> {
        self.open_batch.as_ref().map(OpenBatch::first_offset)
    }

    /// Discards the uncommitted records at the end of the leadership. Returns the tickets of the
    /// requests that wait for a reply.
    pub(super) fn abandon(mut self, metadata: &mut Metadata) -> Vec<Ticket> {
        metadata.discard_uncommitted();
        self.deferred_replies.drain()
    }
}

/// Why a rollback has failed: the earlier records of the open batch could not be replayed a second
/// time. This is always a bug.
#[derive(Debug, thiserror::Error)]
pub(super) enum UndoError {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Replay(#[from] BadRecord),
}

/// Builds a batch with only the records of `open_batch` below `end_offset`, and replays them on
/// `image`. `base_offset` is the first offset of `open_batch`. Returns `None` if no record remains.
fn rebuild_batch_until(
    base_offset: Offset,
    end_offset: Offset,
    open_batch: OpenBatch,
    image: &mut NodeImage,
) -> Result<Option<OpenBatch>, UndoError> {
    let opened_at = open_batch.opened_at;
    if end_offset <= base_offset {
        return Ok(None);
    }

    let batch = open_batch.builder.build();
    let mut builder = BatchBuilder::data(base_offset, batch.epoch(), opened_at.wall);
    for record in batch.records() {
        let record = record.map_err(DecodeError::Batch)?;
        if record.offset >= end_offset {
            break;
        }
        let value = record.value.unwrap_or_default();
        let decoded = VersionedRecord::decode(&value).map_err(DecodeError::Record)?;
        image.replay_record(&decoded.record, record.offset)?;
        builder.push(None, Some(&value));
    }
    Ok(Some(OpenBatch { opened_at, builder }))
}
