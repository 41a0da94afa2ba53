//! The images of a node, and how far the log is committed.

use bytes::Bytes;

use super::elections::{Elected, Elections};
use super::interface::{Effect, Published};
use super::load::incomplete::log_skipped;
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
pub(super) enum Stop {
    /// No more batches.
    AtEnd,
    /// Not the whole next batch is committed.
    NotCommitted,
}

pub(super) struct Metadata {
    /// On the leader the image with uncommitted records, else like `committed`.
    working: NodeImage,
    committed: NodeImage,
    published: Published,
    /// All records below it are committed.
    high_watermark: Offset,
    /// The high watermark that the leader reported last.
    reported: Option<Offset>,
    /// The elections in `working` that are not published yet.
    elected: Elections,
}

impl Metadata {
    /// `first` is the image of the newest snapshot. See [`super::Parts::own_log`].
    pub(super) fn new(first: NodeImage, own_log: Option<Image>, raft: &Raft) -> Self {
        let end = first.end();
        let published = Published {
            image: first.image().settled().clone(),
            end,
            features_end: end,
            own_log,
            last_epoch: raft.epoch_of(end.prev()),
            last_timestamp: first.timestamp(),
            log_start: raft.log_start(),
            ..Published::nothing()
        };
        Self {
            working: first.clone(),
            committed: first,
            published,
            high_watermark: end,
            reported: None,
            elected: Elections::default(),
        }
    }

    pub(super) const fn working(&self) -> &NodeImage {
        &self.working
    }

    pub(super) const fn committed(&self) -> &NodeImage {
        &self.committed
    }

    pub(super) const fn published(&self) -> &Published {
        &self.published
    }

    pub(super) const fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub(super) const fn reported(&self) -> Option<Offset> {
        self.reported
    }

    /// Whether the working image has all committed records.
    pub(super) fn is_replayed(&self) -> bool {
        self.working.end() >= self.high_watermark
    }

    /// What a rule of the controller reads.
    pub(super) fn view<'a>(
        &'a self,
        settings: &'a Settings,
        raft: &Raft,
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
        }
    }

    /// All records below `end` are committed. Returns whether that is new.
    pub(super) fn raise_high_watermark(&mut self, end: Offset) -> bool {
        let is_new = end > self.high_watermark;
        self.high_watermark = self.high_watermark.max(end);
        is_new
    }

    /// Keeps the high watermark of a valid response that is not older than `epoch`.
    pub(super) fn note_response(&mut self, response: &FetchResponse, epoch: Epoch) {
        if response.error == RaftError::None
            && response.hint.epoch >= epoch
            && response.high_watermark >= 0
        {
            self.reported = Some(Offset(response.high_watermark));
        }
    }

    /// Replays a record of this leader on the working image.
    pub(super) fn replay_own(&mut self, record: &Record, offset: Offset) -> Result<(), BadRecord> {
        self.elected
            .add(Elected::by(record, offset, self.working.image()));
        self.working.replay_record(record, offset)
    }

    /// The records from `begin` on are one decision.
    pub(super) fn end_decision(&mut self, begin: Offset) {
        self.working.end_decision(begin);
    }

    /// Returns to `earlier`, an image without the decision that starts at `begin`.
    pub(super) fn undo(&mut self, begin: Offset, earlier: NodeImage) {
        self.elected.discard_from(begin);
        self.working = earlier;
    }

    /// The leadership has ended.
    pub(super) fn discard_uncommitted(&mut self) {
        self.elected = Elections::default();
        self.working = self.committed.clone();
    }

    /// Replays the committed ones of these batches on the working image.
    pub(super) fn replay_batches(&mut self, mut bytes: Bytes) -> Result<Stop, (Offset, String)> {
        loop {
            let next = Batch::take_from(&mut bytes);
            let next = next.map_err(|fault| (self.working.end(), fault.to_string()))?;
            let Some(batch) = next else {
                return Ok(Stop::AtEnd);
            };
            if batch.last_offset() < self.working.end() {
                continue;
            }
            if batch.last_offset() >= self.high_watermark {
                return Ok(Stop::NotCommitted);
            }
            let elected = self.working.replay_batch(&batch)?;
            self.elected.add(elected);
        }
    }

    /// Continues from an image of committed records. Returns false if it has no new ones.
    pub(super) fn skip_to(&mut self, image: NodeImage) -> bool {
        let is_ahead = image.end() > self.working.end();
        if is_ahead {
            self.working = image;
        }
        is_ahead
    }

    /// Continues from a snapshot of the leader. `restarts`: it replaces the log.
    pub(super) fn adopt_snapshot(&mut self, image: NodeImage, restarts: bool) {
        self.working = image;
        if self.working.image().settled().features() == self.published.image.features() {
            self.working.keep_features_end(self.published.features_end);
        }
        if restarts {
            self.published.replaced_end = self.working.end();
        }
        // The reported high watermark is older than the snapshot.
        self.reported = None;
        self.published.is_current = false;
        self.published.own_log = None;
    }

    /// Whether the published image is current, but does not say so yet.
    pub(super) fn has_become_current(&self, raft: &Raft) -> bool {
        let published = &self.published;
        !published.is_current && self.reaches_quorum(&published.image, published.end, raft)
    }

    /// Publishes a committed image, without the changes of an open metadata transaction.
    /// `last_epoch` is that of its last record.
    pub(super) fn publish(
        &mut self,
        committed: NodeImage,
        last_epoch: Epoch,
        raft: &Raft,
        active: bool,
        counters: &mut Counters,
    ) -> Effect {
        let end = committed.end();
        tracing::debug!(target: super::LOAD, end = end.0, "Publishing the committed metadata");
        // Those that a node replays while it catches up are history: every restart would raise the
        // alarm again.
        self.elected
            .commit(end, self.published.is_current.then_some(&mut *counters));
        let image = committed.image().settled().clone();
        let is_current = self.published.is_current || self.reaches_quorum(&image, end, raft);
        self.published = Published {
            features_end: committed.features_end(),
            last_epoch,
            last_timestamp: committed.timestamp(),
            has_open_transaction: committed.image().open_transaction().is_some(),
            replaced_end: self.published.replaced_end,
            log_start: self.published.replaced_end.max(raft.log_start()),
            image,
            end,
            role: raft.role_name(),
            leader: raft.leader(),
            leader_endpoint: raft.leader_peer().map(|peer| (peer.host, peer.port)),
            epoch: raft.epoch(),
            kraft_version: raft.kraft_version().cast_signed(),
            active,
            is_current,
            is_provisional: false,
            own_log: self.published.own_log.take().filter(|_| !is_current),
        };
        log_skipped(committed.incomplete(), self.committed.incomplete());
        self.committed = committed;
        Effect::Publish(Box::new(self.published.clone()))
    }

    /// Whether an image that ends at `end` has all records that are known to be committed. An image
    /// without a metadata.version does not: the first leader writes the bootstrap records.
    fn reaches_quorum(&self, image: &Image, end: Offset, raft: &Raft) -> bool {
        let committed = match raft.is_leader() {
            true => raft.active_epoch().and_then(|_| raft.high_watermark()),
            false => self.reported,
        };
        let has_records =
            image.features().metadata_version().is_some() || self.working.incomplete().is_some();
        has_records && committed.is_some_and(|committed| committed <= end)
    }

    pub(super) fn describe(&self, status: &mut Status) {
        status.is_active = self.published.active;
        status.is_current = self.published.is_current;
        status.high_watermark = status.high_watermark.max(self.reported);
        status.incomplete = self.committed.incomplete().cloned();
        status.counters.metadata_errors += status.incomplete.as_ref().map_or(0, |it| it.skipped);
    }

    #[cfg(test)]
    pub(super) const fn set_policy(&mut self, policy: super::load::replayer::Policy) {
        self.working.set_policy(policy);
    }
}
