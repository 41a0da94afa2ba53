//! A follower fetches the leader's snapshot if the leader has deleted the records that the follower
//! needs (KIP-630).
//!
//! Each part is on disk before the next one is fetched, so memory holds one part. A lost connection
//! costs one part; an inconsistent response restarts the download. While the disk is full, the node
//! fetches one byte from time to time, because the response has the size that must be free.

use super::FollowerContext;
use super::rejection::Rejection;
use super::state::{DownloadProgress, DownloadStage, FetchState, SnapshotDownload};
use crate::raft::calls::CallKind;
use crate::raft::config::RaftConfig;
use crate::raft::messages::{
    FetchSnapshotRequest, FetchSnapshotResponse, RaftError, Request, SnapshotSlice,
};
use crate::raft::output::{Output, Peer, PeerName};
use crate::raft::step::Step;
use crate::types::{Instant, NodeId, Offset, OffsetAndEpoch, ReplicaKey};

/// A larger snapshot is invalid. No metadata snapshot comes near these 64 GiB.
const SNAPSHOT_BYTES_MAX: u64 = 1 << 36;

impl FollowerContext<'_> {
    /// Begins to download the snapshot that the leader has named in its fetch response.
    pub(super) fn begin_download(&mut self, id: OffsetAndEpoch) -> Result<(), Rejection> {
        // A log with a later epoch than the quorum's could neither win votes nor be opened.
        let is_epoch_valid = id.epoch <= self.epoch;
        if is_epoch_valid && (Offset(1)..self.log.truncation_floor()).contains(&id.offset) {
            return Err(Rejection::LostCommitted(
                "it offers a snapshot that ends before committed records of this node",
            ));
        }
        if id.offset <= Offset::ZERO || !is_epoch_valid || !self.log.accepts_snapshot(id) {
            return Err(Rejection::DifferentLog(
                "it offers a snapshot that does not match this log",
            ));
        }

        // The same offer of the same leader continues the download that is running.
        let leader = self.state.leader;
        let download = &mut self.fetching.download;
        if download.is_none_or(|running| running.id != id || running.leader != leader) {
            tracing::info!(end = id.offset.0, leader = leader.0, "Fetching a snapshot");
            *download = Some(SnapshotDownload::new(leader, id));
        }
        Ok(())
    }

    /// Sends the next FetchSnapshot request if one is due. Returns whether a download is running,
    /// so that this node must not fetch records.
    pub(in crate::raft) fn continue_download(
        &mut self,
        leader: &Peer,
        replica: ReplicaKey,
        step: &mut Step,
    ) -> bool {
        let Some(download) = self.fetching.download else {
            return false;
        };
        let has_leader_changed = PeerName::Node(download.leader) != leader.name;
        if has_leader_changed || !self.log.accepts_snapshot(download.id) {
            self.fetching.download = None;
            return false;
        }
        let Some(position) = download.next_position() else {
            return true;
        };

        let part_bytes = self.fetching.snapshot_part_size.begin_request(
            step.now.instant,
            self.config.snapshot_bytes_max,
            self.config.transfer_target_ms(),
        );
        let request = Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: self.config.request_cluster_id(),
            replica,
            current_leader_epoch: self.epoch.0,
            id: download.id,
            position: position.cast_signed(),
            max_bytes: download.next_max_bytes(part_bytes),
        });
        let kind = CallKind::FetchSnapshot(download.id, position);
        self.send(leader.clone(), kind, request.into(), step);
        true
    }

    /// Handles the leader's response for the `requested` part. Returns whether that part is usable.
    pub(in crate::raft) fn accept_snapshot_part(
        &mut self,
        peer: PeerName,
        id: OffsetAndEpoch,
        position: u64,
        response: FetchSnapshotResponse,
        step: &mut Step,
    ) -> bool {
        let awaits_part = |download: &SnapshotDownload| {
            download.id == id && download.next_position() == Some(position)
        };
        let Some(download) = self.fetching.download.filter(awaits_part) else {
            tracing::debug!(?id, position, "Ignored an outdated part of a snapshot");
            return false;
        };

        // The leader may have deleted the snapshot since it offered it.
        let is_found = response.error == RaftError::None
            && response.id.offset >= Offset::ZERO
            && response.id.epoch.0 >= 0;
        let (Some(slice), true) = (response.slice, is_found) else {
            self.back_off(peer, step);
            self.fetching.abandon_download(id, self.config, step);
            return false;
        };

        if response.id != id || !continues_file(&download, position, &slice) {
            self.reject_snapshot_part(peer, download, step);
            return false;
        }
        self.write_snapshot_part(download, position, slice, step);
        true
    }

    /// Restarts the download after an inconsistent part, unless this node has the whole file.
    fn reject_snapshot_part(
        &mut self,
        peer: PeerName,
        mut download: SnapshotDownload,
        step: &Step,
    ) {
        if download.is_loading() {
            download.stage = DownloadStage::Loading(Some(next_contact(self.config, step)));
        } else {
            download = SnapshotDownload::new(download.leader, download.id);
        }
        self.fetching.download = Some(download);

        let why = Rejection::InvalidResponse("a part of a snapshot is inconsistent");
        self.reject_response(peer, why, step);
    }

    /// Writes a valid part at `position`, and advances the download.
    fn write_snapshot_part(
        &mut self,
        mut download: SnapshotDownload,
        position: u64,
        slice: SnapshotSlice,
        step: &mut Step,
    ) {
        let size = slice.size.cast_unsigned();
        let end = position + slice.bytes.len() as u64;

        // While the snapshot loads, this node fetches its last byte only to stay in contact.
        let is_loading = download.is_loading();
        if !is_loading {
            step.local.push(Output::WriteSnapshotPart {
                id: download.id,
                position,
                bytes: slice.bytes,
                size,
            });
        }

        download.size = Some(size);
        download.stage = if is_loading || end == size {
            DownloadStage::Loading(Some(next_contact(self.config, step)))
        } else {
            DownloadStage::Writing(end)
        };
        self.fetching.download = Some(download);
    }
}

/// Whether `slice` has at least one byte, starts at `position`, and fits into the file of
/// `download`.
fn continues_file(download: &SnapshotDownload, position: u64, slice: &SnapshotSlice) -> bool {
    let size = u64::try_from(slice.size).unwrap_or(0);
    let end = position.saturating_add(slice.bytes.len() as u64);

    u64::try_from(slice.position) == Ok(position)
        && download.size.is_none_or(|known_size| known_size == size)
        && (1..=SNAPSHOT_BYTES_MAX).contains(&size)
        && (position + 1..=size).contains(&end)
}

impl FetchState {
    /// The state of the snapshot download from `leader`, if there is one.
    pub(in crate::raft) fn download_progress(&self, leader: NodeId) -> Option<DownloadProgress> {
        self.download
            .filter(|download| download.leader == leader)
            .map(SnapshotDownload::progress)
    }

    /// Ends the download of a snapshot that the leader no longer has. The next fetch gets a new
    /// offer.
    pub(in crate::raft) fn abandon_download(
        &mut self,
        id: OffsetAndEpoch,
        config: &RaftConfig,
        step: &Step,
    ) {
        match &mut self.download {
            // This node already has the whole file.
            Some(download) if download.is_loading() => {
                download.stage = DownloadStage::Loading(Some(next_contact(config, step)));
            }
            _ => {
                tracing::warn!("The leader no longer has the snapshot {id}");
                self.end_download(id);
            }
        }
    }

    /// The first `end` bytes of the snapshot are on disk, so the next part can be fetched.
    pub(in crate::raft) fn on_snapshot_part_written(&mut self, id: OffsetAndEpoch, end: u64) {
        if let Some(download) = &mut self.download
            && download.id == id
            && download.stage == DownloadStage::Writing(end)
        {
            download.stage = DownloadStage::Written(end);
        }
    }

    /// The disk has no space for the snapshot, and its partial file is deleted. The download starts
    /// again later.
    pub(in crate::raft) fn on_disk_full(
        &mut self,
        id: OffsetAndEpoch,
        config: &RaftConfig,
        step: &Step,
    ) {
        if let Some(download) = &mut self.download
            && download.id == id
        {
            download.size = None;
            download.stage = DownloadStage::DiskFull(Some(next_contact(config, step)));
        }
    }

    /// Forgets the download of this snapshot. Returns whether there was one.
    pub(in crate::raft) fn end_download(&mut self, id: OffsetAndEpoch) -> bool {
        let ended = self.download.take_if(|download| download.id == id);
        ended.is_some()
    }
}

/// When to contact the leader again while this node loads a snapshot or waits for disk space.
fn next_contact(config: &RaftConfig, step: &Step) -> Instant {
    step.now.instant.plus_ms(config.fetch_timeout_ms / 4)
}
