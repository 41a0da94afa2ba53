//! Fetching the leader's snapshot when the leader has deleted the records that this node needs
//! (KIP-630).
//!
//! Each part is on disk before the next one is fetched, so memory holds one part. A lost connection
//! costs one part; an inconsistent response restarts the download. While the disk is full, the node
//! fetches one byte from time to time: its response contains the size to check the free space for.

use super::AsFollower;
use super::rejection::Rejection;
use super::state::{Download, DownloadProgress, Fetching, Stage};
use crate::raft::calls::CallKind;
use crate::raft::config::RaftConfig;
use crate::raft::messages::{
    FetchSnapshotRequest, FetchSnapshotResponse, RaftError, Request, SnapshotSlice,
};
use crate::raft::output::{Output, Peer, PeerName};
use crate::raft::step::Step;
use crate::types::{Instant, NodeId, Offset, OffsetAndEpoch, ReplicaKey};

/// No metadata snapshot comes near this size: 64 GiB.
const SNAPSHOT_BYTES_MAX: u64 = 1 << 36;

impl AsFollower<'_> {
    /// The leader responded to a fetch with a snapshot id.
    pub(super) fn snapshot_offered(&mut self, id: OffsetAndEpoch) -> Result<(), Rejection> {
        // A log with a later epoch than the quorum could not win votes, nor be opened.
        let has_begun = id.epoch <= self.epoch;
        if has_begun && (Offset(1)..self.log.committed_floor()).contains(&id.offset) {
            return Err(Rejection::LostCommitted(
                "it offers a snapshot that ends before committed records of this node",
            ));
        }
        if id.offset <= Offset::ZERO || !has_begun || !self.log.accepts_snapshot(id) {
            return Err(Rejection::DifferentLog(
                "it offers a snapshot that does not match this log",
            ));
        }
        let leader = self.state.leader;
        let download = &mut self.fetching.download;
        if download.is_none_or(|it| it.id != id || it.leader != leader) {
            tracing::info!(end = id.offset.0, leader = leader.0, "Fetching a snapshot");
            *download = Some(Download::new(leader, id));
        }
        Ok(())
    }

    /// Fetches the next part of the snapshot. Returns false if there is none to fetch.
    pub(in crate::raft) fn fetch_snapshot_part(
        &mut self,
        leader: &Peer,
        replica: ReplicaKey,
        step: &mut Step,
    ) -> bool {
        let Some(download) = self.fetching.download else {
            return false;
        };
        if PeerName::Node(download.leader) != leader.name || !self.log.accepts_snapshot(download.id)
        {
            self.fetching.download = None;
            return false;
        }
        let Some(position) = download.next_position() else {
            return true;
        };
        let (configured, target_ms) =
            (self.config.snapshot_bytes_max, self.config.part_target_ms());
        let part_size = &mut self.fetching.part_size;
        let part_bytes = part_size.request(step.now.instant, configured, target_ms);
        let request = Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: self.config.request_cluster_id(),
            replica,
            current_leader_epoch: self.epoch.0,
            id: download.id,
            position: position.cast_signed(),
            max_bytes: download.bytes_max(part_bytes),
        });
        let kind = CallKind::FetchSnapshot(download.id, position);
        self.send(leader.clone(), kind, request.into(), step);
        true
    }

    /// The leader responded to the request for this part. Returns whether the part is usable.
    pub(in crate::raft) fn accept_part(
        &mut self,
        peer: PeerName,
        (id, position): (OffsetAndEpoch, u64),
        response: FetchSnapshotResponse,
        step: &mut Step,
    ) -> bool {
        let is_wanted = |it: &Download| it.id == id && it.next_position() == Some(position);
        let Some(download) = self.fetching.download.filter(is_wanted) else {
            tracing::debug!(?id, position, "Ignored an outdated part of a snapshot");
            return false;
        };
        let is_found = response.error == RaftError::None
            && response.id.offset >= Offset::ZERO
            && response.id.epoch.0 >= 0;
        match response.slice {
            Some(part) if is_found => {
                let is_same = response.id == id;
                self.snapshot_part_received(peer, (download, position), part, is_same, step)
            }
            _ => {
                self.back_off(peer, step);
                self.fetching.abandon_download(id, self.config, step);
                false
            }
        }
    }

    fn snapshot_part_received(
        &mut self,
        peer: PeerName,
        (mut download, position): (Download, u64),
        slice: SnapshotSlice,
        is_same: bool,
        step: &mut Step,
    ) -> bool {
        let (size, bytes) = (u64::try_from(slice.size).unwrap_or(0), slice.bytes);
        let end = position.saturating_add(bytes.len() as u64);
        let is_valid = is_same
            && u64::try_from(slice.position) == Ok(position)
            && download.size.is_none_or(|known| known == size)
            && (1..=SNAPSHOT_BYTES_MAX).contains(&size)
            && (position + 1..=size).contains(&end);
        let is_loading = download.is_loading();
        if is_loading || (is_valid && end == size) {
            download.stage = Stage::Loading(Some(next_contact(self.config, step)));
        } else if is_valid {
            download.stage = Stage::Writing(end);
        } else {
            download = Download::new(download.leader, download.id);
        }
        if is_valid {
            download.size = Some(size);
        }
        self.fetching.download = Some(download);
        if !is_valid {
            let why = Rejection::InvalidResponse("a part of a snapshot is inconsistent");
            self.reject(peer, why, step);
            return false;
        }
        if !is_loading {
            step.local.push(Output::WriteSnapshotPart {
                id: download.id,
                position,
                bytes,
                size,
            });
        }
        true
    }
}

impl Fetching {
    /// `None` unless this node fetches a snapshot from `leader`.
    pub(in crate::raft) fn download_progress(&self, leader: NodeId) -> Option<DownloadProgress> {
        self.download
            .filter(|it| it.leader == leader)
            .map(Download::progress)
    }

    /// The leader no longer has the snapshot. The next fetch gets a new offer.
    pub(in crate::raft) fn abandon_download(
        &mut self,
        id: OffsetAndEpoch,
        config: &RaftConfig,
        step: &Step,
    ) {
        let next_contact = next_contact(config, step);
        match &mut self.download {
            // This node has the whole file.
            Some(it) if it.is_loading() => it.stage = Stage::Loading(Some(next_contact)),
            _ => {
                tracing::warn!("The leader no longer has the snapshot {id}");
                self.end_download(id);
            }
        }
    }

    /// See [`crate::raft::Input::SnapshotPartWritten`].
    pub(in crate::raft) fn snapshot_bytes_written(&mut self, id: OffsetAndEpoch, end: u64) {
        if let Some(download) = &mut self.download
            && download.id == id
            && download.stage == Stage::Writing(end)
        {
            download.stage = Stage::Written(end);
        }
    }

    /// See [`crate::raft::Input::SnapshotDiskFull`].
    pub(in crate::raft) fn snapshot_disk_full(
        &mut self,
        id: OffsetAndEpoch,
        config: &RaftConfig,
        step: &Step,
    ) {
        let next_contact = next_contact(config, step);
        if let Some(download) = self.download.as_mut().filter(|it| it.id == id) {
            download.size = None;
            download.stage = Stage::DiskFull(Some(next_contact));
        }
    }

    /// Returns whether there was a download of this snapshot.
    pub(in crate::raft) fn end_download(&mut self, id: OffsetAndEpoch) -> bool {
        self.download.take_if(|it| it.id == id).is_some()
    }
}

/// When to contact the leader again while this node loads a snapshot or waits for disk space.
fn next_contact(config: &RaftConfig, step: &Step) -> Instant {
    step.now.instant.plus_ms(config.fetch_timeout_ms / 4)
}
