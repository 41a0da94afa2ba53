//! The state of a replica that fetches from its leader. It outlives role changes.

use std::fmt;

use super::rejection::Rejection;
use crate::raft::config::RaftConfig;
use crate::raft::election::watch::ResponseDelay;
use crate::raft::log::Log;
use crate::raft::messages::{FetchSnapshotResponse, FetchedBatch};
use crate::raft::output::PeerName;
use crate::types::{Instant, NodeId, Offset, OffsetAndEpoch};

#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct Fetching {
    /// Receiver and log end of the last fetch. A response counts only if the log still ends there.
    pub(super) sent: Option<(PeerName, OffsetAndEpoch)>,
    pub(in crate::raft) download: Option<Download>,
    fetch_size: PartSize,
    pub(super) part_size: PartSize,
    pub(in crate::raft) delay: ResponseDelay,
    /// Rejected responses.
    pub(in crate::raft) rejected: u64,
    pub(in crate::raft) last_rejection: Option<(PeerName, Rejection)>,
}

/// Smaller parts would only add round trips.
const PART_BYTES_MIN: u64 = 16 * 1024;

/// The size of the fetched records, or of the parts of a snapshot. Only a request shows Kafka's
/// leader that this node is alive, so a part has to arrive well within the fetch timeout, even over
/// a slow link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PartSize {
    /// `None` until the first request.
    bytes: Option<u64>,
    /// Time of the last request, until its part arrives.
    requested_at: Option<Instant>,
}

impl PartSize {
    /// The limit for a request that is sent now. `target_ms` is the time that a part should take.
    pub(super) fn request(&mut self, now: Instant, configured: u32, target_ms: u64) -> u32 {
        let mut bytes = self.bytes.unwrap_or(u64::MAX).min(configured.into());
        let unanswered = self.requested_at.replace(now);
        if unanswered.is_some_and(|at| now.since(at) > target_ms) {
            bytes /= 4;
        }
        let bytes = bytes.max(PART_BYTES_MIN).min(configured.into());
        self.bytes = Some(bytes);
        u32::try_from(bytes).unwrap_or(configured)
    }

    /// A response with `size` bytes arrived. The next one is at most twice the limit. A small one
    /// shows nothing about the link: it may have waited for records.
    pub(super) fn received(&mut self, size: usize, now: Instant, target_ms: u64) {
        let (Some(at), Some(bytes)) = (self.requested_at.take(), &mut self.bytes) else {
            return;
        };
        let (size, took_ms) = (size as u64, now.since(at).max(1));
        if size >= PART_BYTES_MIN / 2 && (took_ms > target_ms || size >= *bytes / 2) {
            *bytes = (size.saturating_mul(target_ms) / took_ms).min(*bytes * 2);
        }
    }
}

/// A snapshot that is being fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) struct Download {
    /// Another node's snapshot with the same id may have other bytes.
    pub(super) leader: NodeId,
    pub(super) id: OffsetAndEpoch,
    /// Size of the whole file, after the first response.
    pub(super) size: Option<u64>,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// This many bytes are on disk.
    Written(u64),
    /// Bytes up to this position are being written.
    Writing(u64),
    /// The file is complete and the state machine loads it. That may take longer than the leader
    /// waits for a voter, so this node fetches the last byte again at this time, or now.
    Loading(Option<Instant>),
    /// The disk has no space. This node fetches the first byte again at this time, or now.
    DiskFull(Option<Instant>),
}

/// The state of a snapshot download, for the log and for health checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownloadProgress {
    /// `size` is known after the first response.
    Fetching {
        bytes: u64,
        size: Option<u64>,
    },
    Loading,
    DiskFull,
}

impl fmt::Display for DownloadProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Fetching {
                bytes,
                size: Some(size),
            } => {
                let (percent, megabytes) = (bytes * 100 / size.max(1), size.div_ceil(1 << 20));
                write!(
                    f,
                    "fetching the leader's snapshot, {percent}% of {megabytes} MiB"
                )
            }
            Self::Fetching { .. } => f.write_str("fetching the leader's snapshot"),
            Self::Loading => f.write_str("loading the leader's snapshot"),
            Self::DiskFull => f.write_str("waiting for disk space for the leader's snapshot"),
        }
    }
}

impl Fetching {
    /// The high watermark in a fetch.
    pub(in crate::raft) fn reported_commit(&self, log: &Log) -> Option<Offset> {
        match self.last_rejection {
            // After a restart, only the stored commit offset proves a loss to the leader.
            Some((_, Rejection::LostCommitted(_))) => Some(log.committed_floor()),
            _ => log.high_watermark(),
        }
    }

    /// A fetch from `tip` goes to `peer`. Returns its limit in bytes.
    pub(in crate::raft) fn begin_fetch(
        &mut self,
        peer: PeerName,
        tip: OffsetAndEpoch,
        config: &RaftConfig,
        now: Instant,
    ) -> u32 {
        self.sent = Some((peer, tip));
        self.fetch_size
            .request(now, config.fetch_bytes_max, config.part_target_ms())
    }

    pub(in crate::raft) fn measure_fetch(
        &mut self,
        batches: &[FetchedBatch],
        config: &RaftConfig,
        now: Instant,
    ) {
        let bytes = batches.iter().map(|it| it.bytes.len()).sum();
        self.fetch_size
            .received(bytes, now, config.part_target_ms());
    }

    pub(in crate::raft) fn measure_part(
        &mut self,
        response: &FetchSnapshotResponse,
        config: &RaftConfig,
        now: Instant,
    ) {
        let bytes = response.slice.as_ref().map_or(0, |it| it.bytes.len());
        self.part_size.received(bytes, now, config.part_target_ms());
    }

    pub(in crate::raft) fn deadline(&self) -> Instant {
        match self.download.map(|download| download.stage) {
            Some(Stage::Loading(Some(at)) | Stage::DiskFull(Some(at))) => at,
            _ => Instant::NEVER,
        }
    }

    pub(in crate::raft) fn remove_expired_timers(&mut self, now: Instant) {
        if let Some(download) = &mut self.download
            && let Stage::Loading(at) | Stage::DiskFull(at) = &mut download.stage
        {
            at.take_if(|at| *at <= now);
        }
    }
}

impl Download {
    pub(super) fn new(leader: NodeId, id: OffsetAndEpoch) -> Self {
        Self {
            leader,
            id,
            size: None,
            stage: Stage::Written(0),
        }
    }

    /// The position to fetch from; `None` while nothing is to be fetched.
    pub(super) fn next_position(&self) -> Option<u64> {
        match self.stage {
            Stage::Written(position) => Some(position),
            Stage::Loading(None) => self.size.map(|size| size.saturating_sub(1)),
            Stage::DiskFull(None) => Some(0),
            Stage::Writing(_) | Stage::Loading(Some(_)) | Stage::DiskFull(Some(_)) => None,
        }
    }

    /// The size of the next fetch: one byte is enough to check for disk space.
    pub(super) fn bytes_max(&self, part_bytes: u32) -> i32 {
        match self.stage {
            Stage::DiskFull(_) => 1,
            _ => i32::try_from(part_bytes).unwrap_or(i32::MAX),
        }
    }

    pub(super) fn progress(self) -> DownloadProgress {
        match self.stage {
            Stage::Written(bytes) | Stage::Writing(bytes) => DownloadProgress::Fetching {
                bytes,
                size: self.size,
            },
            Stage::Loading(_) => DownloadProgress::Loading,
            Stage::DiskFull(_) => DownloadProgress::DiskFull,
        }
    }

    pub(super) fn is_loading(&self) -> bool {
        matches!(self.stage, Stage::Loading(_))
    }
}
