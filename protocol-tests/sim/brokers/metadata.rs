//! A broker's copy of the metadata log, which it fetches from the leader of the quorum.

use bytes::{Bytes, BytesMut};
use kraftd_core::image::Image;
use kraftd_core::raft::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, LeaderHint,
    RaftError, Request,
};
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, ReplicaKey};

use crate::invariants::Invariants;
use crate::journal::Journal;

/// More than any run writes.
const LOST_RECORDS: i64 = 1 << 40;

/// A Fetch has the sender's high watermark from Kafka 4.1 on.
#[derive(Clone, Copy)]
pub(crate) enum FetchVersion {
    WithHighWatermark,
    Older,
}

#[derive(Default)]
pub(crate) struct Metadata {
    log: Journal,
    /// The end of the committed records that it has applied.
    pub applied: Offset,
    pub image: Image,
    /// The newest epoch of the quorum that it knows, and the node that leads it.
    pub epoch: Epoch,
    pub leader: Option<usize>,
    /// It applies nothing, but still finds the leader.
    pub is_frozen: bool,
    /// Its fetches claim committed records that no voter has, so that the leader holds it.
    pub has_lost_records: bool,
    download: Option<(OffsetAndEpoch, BytesMut)>,
}

impl Metadata {
    /// The end of its log, and of the committed records in it.
    pub(crate) fn position(&self) -> (Offset, Offset) {
        (self.log.end(), self.applied)
    }

    pub(crate) fn request(&self, replica: ReplicaKey, version: FetchVersion) -> Request {
        let mut request = self.true_request(replica, version);
        if let Request::Fetch(fetch) = &mut request
            && self.has_lost_records
        {
            fetch.fetch_offset += LOST_RECORDS;
            fetch.high_watermark = fetch.fetch_offset;
        }
        request
    }

    fn true_request(&self, replica: ReplicaKey, version: FetchVersion) -> Request {
        match &self.download {
            Some((id, bytes)) => Request::FetchSnapshot(FetchSnapshotRequest {
                cluster_id: None,
                replica,
                current_leader_epoch: self.epoch.0,
                id: *id,
                position: bytes.len() as i64,
                max_bytes: 4_000,
            }),
            None => Request::Fetch(FetchRequest {
                cluster_id: None,
                replica,
                current_leader_epoch: self.epoch.0,
                fetch_offset: self.log.end().0,
                last_fetched_epoch: self.log.last().epoch.0,
                high_watermark: match version {
                    FetchVersion::WithHighWatermark => self.applied.0,
                    FetchVersion::Older => i64::MAX,
                },
                max_wait_ms: 500,
                max_bytes: 1 << 20,
                declines_leadership: false,
            }),
        }
    }

    /// Returns whether the response is valid and of the leader.
    fn learn(&mut self, error: RaftError, hint: &LeaderHint) -> bool {
        let is_current = hint.epoch >= self.epoch && hint.leader.is_some();
        self.leader = hint
            .leader
            .filter(|_| is_current)
            .map(|id| id.0 as usize - 1);
        if is_current {
            self.epoch = hint.epoch;
        }
        is_current && error == RaftError::None && !self.is_frozen
    }

    pub(crate) fn fetched(
        &mut self,
        id: i32,
        response: FetchResponse,
        invariants: &mut Invariants,
    ) {
        if !self.learn(response.error, &response.hint) {
            return;
        }
        if let Some(snapshot) = response.snapshot {
            self.download = Some((snapshot, BytesMut::new()));
        } else if let Some(end) = response.diverging {
            let is_shared = |it: &OffsetAndEpoch| it.epoch <= end.epoch && it.offset <= end.offset;
            let kept = self.log.ends().rev().find(is_shared).unwrap_or_default();
            invariants
                .committed
                .truncates(id, kept.offset, self.applied);
            self.log.truncate(kept.offset);
        } else {
            invariants.logs.append(id, &mut self.log, response.records);
            let committed = self
                .log
                .range(self.applied, Offset(response.high_watermark));
            if let Some(end) = committed.last() {
                // With the same bytes, Java's replay is not in question here.
                invariants.committed.holds("the image of a broker", *end);
                (self.applied, self.image) = (end.offset, invariants.images.at(end.offset).clone());
            }
        }
    }

    /// Returns whether it has loaded a snapshot.
    pub(crate) fn fetched_part(
        &mut self,
        response: FetchSnapshotResponse,
        invariants: &Invariants,
    ) -> bool {
        let is_valid = self.learn(response.error, &response.hint);
        let download = self.download.take().filter(|_| is_valid);
        let (Some((id, mut bytes)), Some(slice)) = (download, response.slice) else {
            return false;
        };
        bytes.extend_from_slice(&slice.bytes);
        if (bytes.len() as i64) < slice.size {
            self.download = Some((id, bytes));
            return false;
        }
        if id.offset <= self.applied {
            return false;
        }
        self.image = replay(id, bytes.freeze());
        invariants.committed.holds("the snapshot of a broker", id);
        invariants
            .images
            .holds("the snapshot of a broker", id.offset, &self.image);
        (self.log, self.applied) = (Journal::new(id), id.offset);
        true
    }
}

fn replay(id: OffsetAndEpoch, mut bytes: Bytes) -> Image {
    let mut image = Image::empty();
    while let Some(batch) = Batch::take_from(&mut bytes).expect("a snapshot has valid batches") {
        for (_, record) in batch.metadata_records().filter(|_| !batch.is_control()) {
            let record = record.expect("a snapshot has valid records").record;
            let replayed = image.replay(&record, id.offset.prev());
            replayed.expect("a snapshot can be replayed");
        }
    }
    image
}
