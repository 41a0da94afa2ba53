//! The images of a node, and how far the log is committed.

use bytes::Bytes;

use super::elections::{PendingElections, ReplayedElection};
use super::interface::{Effect, PublishedState};
use super::load::incomplete::log_skipped_records;
use super::load::replayer::NodeImage;
use super::status::Status;
use super::status::counters::Counters;
use crate::controller::{Settings, View};
use crate::image::Image;
use crate::image::replayer::BadRecord;
use crate::raft::{FetchResponse, Raft, RaftError};
use crate::records::Record;
use crate::records::batch::Batch;
use crate::types::{Epoch, NodeId, Now, Offset};

/// Why a replay stopped.
pub(super) enum ReplayStop {
    /// All given batches are replayed.
    AtEnd,
    /// The next batch is not completely committed.
    NotCommitted,
}

/// The working, committed and published images of a node, with its high watermark.
pub(super) struct Metadata {
    /// The image into which records are replayed. On the leader it includes uncommitted records; on
    /// other nodes it has only committed records.
    working: NodeImage,
    /// The image of all records up to the last published offset. Unlike `published`, it includes
    /// the changes of an open metadata transaction.
    committed: NodeImage,
    /// The state that readers see.
    published: PublishedState,
    /// All records below this offset are committed.
    high_watermark: Offset,
    /// The high watermark that the leader reported last.
    reported_high_watermark: Option<Offset>,
    /// The elections in `working` that are not published yet.
    pending_elections: PendingElections,
}

impl Metadata {
    /// Starts with `initial_image`, the image of the newest snapshot. For `local_log_image`, see
    /// [`super::NodeParts::local_log_image`].
    pub(super) fn new(
        initial_image: NodeImage,
        local_log_image: Option<Image>,
        raft: &Raft,
    ) -> Self {
        let end = initial_image.end();
        let published = PublishedState {
            image: initial_image.image().without_open_transaction().clone(),
            end,
            features_end: end,
            local_log_image,
            last_epoch: raft.epoch_of(end.prev()),
            last_timestamp: initial_image.timestamp(),
            log_start: raft.log_start(),
            ..PublishedState::empty()
        };

        Self {
            working: initial_image.clone(),
            committed: initial_image,
            published,
            high_watermark: end,
            reported_high_watermark: None,
            pending_elections: PendingElections::default(),
        }
    }

    pub(super) const fn working(&self) -> &NodeImage {
        &self.working
    }

    pub(super) const fn committed(&self) -> &NodeImage {
        &self.committed
    }

    pub(super) const fn published(&self) -> &PublishedState {
        &self.published
    }

    pub(super) const fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The high watermark that the leader reported last.
    pub(super) const fn reported_high_watermark(&self) -> Option<Offset> {
        self.reported_high_watermark
    }

    /// Whether the working image has all committed records.
    pub(super) fn has_replayed_all_committed(&self) -> bool {
        self.working.end() >= self.high_watermark
    }

    /// Builds the read-only input for the controller's request handlers and periodic tasks.
    pub(super) fn view<'a>(
        &'a self,
        settings: &'a Settings,
        raft: &'a Raft,
        next_offset: Offset,
        now: Now,
        voters: &'a [NodeId],
    ) -> View<'a> {
        View {
            image: self.working.image(),
            committed: &self.published.image,
            settings,
            now,
            next_offset,
            kraft_version: raft.kraft_version().cast_signed(),
            voters,
            held_nodes: raft.held_nodes(),
        }
    }

    /// Records that all records below `end` are committed. Returns whether the high watermark has
    /// advanced.
    pub(super) fn raise_high_watermark(&mut self, end: Offset) -> bool {
        let has_advanced = end > self.high_watermark;
        self.high_watermark = self.high_watermark.max(end);
        has_advanced
    }

    /// Keeps the high watermark of a fetch response, unless the response has an error or is from
    /// before `epoch`.
    pub(super) fn note_reported_high_watermark(&mut self, response: &FetchResponse, epoch: Epoch) {
        if response.error == RaftError::None
            && response.hint.epoch >= epoch
            && response.high_watermark >= 0
        {
            self.reported_high_watermark = Some(Offset(response.high_watermark));
        }
    }

    /// Replays a record of this leader on the working image.
    pub(super) fn replay_leader_record(
        &mut self,
        record: &Record,
        offset: Offset,
    ) -> Result<(), BadRecord> {
        self.pending_elections.add(ReplayedElection::from_record(
            record,
            offset,
            self.working.image(),
        ));
        self.working.replay_record(record, offset)
    }

    /// Tells the working image that the records from the offset `begin` on are all the records of
    /// one controller operation.
    pub(super) fn end_decision(&mut self, begin: Offset) {
        self.working.end_decision(begin);
    }

    /// Rolls the working image back to `earlier_image`, which lacks the records from the offset
    /// `begin` on.
    pub(super) fn undo(&mut self, begin: Offset, earlier_image: NodeImage) {
        self.pending_elections.discard_from(begin);
        self.working = earlier_image;
    }

    /// Resets the working image to the committed image, because this node has lost its leadership.
    pub(super) fn discard_uncommitted(&mut self) {
        self.pending_elections = PendingElections::default();
        self.working = self.committed.clone();
    }

    /// Replays the batches in `bytes` on the working image, as far as they are committed. The error
    /// has the offset that cannot be replayed, and the reason.
    pub(super) fn replay_batches(
        &mut self,
        mut bytes: Bytes,
    ) -> Result<ReplayStop, (Offset, String)> {
        loop {
            let next_batch = Batch::take_from(&mut bytes);
            let next_batch = next_batch.map_err(|error| (self.working.end(), error.to_string()))?;
            let Some(batch) = next_batch else {
                return Ok(ReplayStop::AtEnd);
            };

            if batch.last_offset() < self.working.end() {
                continue;
            }
            if batch.last_offset() >= self.high_watermark {
                return Ok(ReplayStop::NotCommitted);
            }

            let elections = self.working.replay_batch(&batch)?;
            self.pending_elections.add(elections);
        }
    }

    /// Replaces the working image with `image`, which has only committed records, if `image` ends
    /// at a later offset. Returns whether the working image was replaced.
    pub(super) fn adopt_image_if_ahead(&mut self, image: NodeImage) -> bool {
        let is_ahead = image.end() > self.working.end();
        if is_ahead {
            self.working = image;
        }
        is_ahead
    }

    /// Replaces the working image with the image of the leader's snapshot. `replaces_log` tells
    /// whether the snapshot also replaces the local log.
    pub(super) fn adopt_snapshot(&mut self, image: NodeImage, replaces_log: bool) {
        self.working = image;
        if self.working.image().without_open_transaction().features()
            == self.published.image.features()
        {
            self.working.keep_features_end(self.published.features_end);
        }
        if replaces_log {
            self.published.replaced_log_end = self.working.end();
        }

        // The high watermark that the leader reported last predates the snapshot, so the node must
        // catch up anew.
        self.reported_high_watermark = None;
        self.published.is_current = false;
        self.published.local_log_image = None;
    }

    /// Whether the published image has caught up with the quorum, but is not yet marked as current.
    pub(super) fn has_become_current(&self, raft: &Raft) -> bool {
        let published = &self.published;
        !published.is_current && self.has_caught_up(&published.image, published.end, raft)
    }

    /// Publishes a committed image, without the changes of an open metadata transaction.
    /// `last_epoch` is the epoch of its last record.
    pub(super) fn publish(
        &mut self,
        committed: NodeImage,
        last_epoch: Epoch,
        raft: &Raft,
        is_active: bool,
        counters: &mut Counters,
    ) -> Effect {
        let end = committed.end();
        tracing::debug!(
            target: super::LOAD_LOG_TARGET,
            end = end.0,
            "Publishing the committed metadata"
        );

        // Elections that a node replays while it catches up are not reported. Otherwise every
        // restart would raise the alarm for old elections again.
        self.pending_elections
            .commit(end, self.published.is_current.then_some(&mut *counters));

        let image = committed.image().without_open_transaction().clone();
        let is_current = self.published.is_current || self.has_caught_up(&image, end, raft);
        let local_log_image = if is_current {
            None
        } else {
            self.published.local_log_image.take()
        };
        self.published = PublishedState {
            features_end: committed.features_end(),
            last_epoch,
            last_timestamp: committed.timestamp(),
            has_open_transaction: committed.image().open_transaction().is_some(),
            replaced_log_end: self.published.replaced_log_end,
            log_start: self.published.replaced_log_end.max(raft.log_start()),
            image,
            end,
            role: raft.role_name(),
            leader: raft.leader(),
            leader_endpoint: raft.leader_peer().map(|peer| (peer.host, peer.port)),
            epoch: raft.epoch(),
            kraft_version: raft.kraft_version().cast_signed(),
            is_active,
            is_current,
            is_provisional: false,
            local_log_image,
        };

        log_skipped_records(
            committed.skipped_records(),
            self.committed.skipped_records(),
        );
        self.committed = committed;
        Effect::Publish(Box::new(self.published.clone()))
    }

    /// Whether an image that ends at `end` has all records that are known to be committed. An image
    /// without a metadata.version never counts, because the first leader has yet to write the
    /// bootstrap records.
    fn has_caught_up(&self, image: &Image, end: Offset, raft: &Raft) -> bool {
        // A new leader knows the high watermark only after it has committed a record of its own
        // epoch.
        let high_watermark = if raft.is_leader() {
            raft.active_epoch().and_then(|_| raft.high_watermark())
        } else {
            self.reported_high_watermark
        };
        let has_records = image.features().metadata_version().is_some()
            || self.working.skipped_records().is_some();
        has_records && high_watermark.is_some_and(|high_watermark| high_watermark <= end)
    }

    /// Adds the state of the metadata to `status`.
    pub(super) fn fill_status(&self, status: &mut Status) {
        status.is_active = self.published.is_active;
        status.is_current = self.published.is_current;
        status.high_watermark = status.high_watermark.max(self.reported_high_watermark);
        status.skipped_records = self.committed.skipped_records().cloned();
        status.counters.metadata_errors += status
            .skipped_records
            .as_ref()
            .map_or(0, |incomplete| incomplete.skipped_count);
    }

    #[cfg(test)]
    pub(super) const fn set_policy(&mut self, policy: super::load::replayer::ReplayPolicy) {
        self.working.set_policy(policy);
    }
}
