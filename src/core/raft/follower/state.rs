//! The state of a replica's fetches and snapshot downloads. It outlives role changes.

use std::fmt;

use super::rejection::Rejection;
use crate::raft::config::RaftConfig;
use crate::raft::failover::fetch_monitor::ResponseDelay;
use crate::raft::log::Log;
use crate::raft::messages::{FetchSnapshotResponse, FetchedBatch};
use crate::raft::output::PeerName;
use crate::types::{Instant, NodeId, Offset, OffsetAndEpoch};

/// What this node knows about its own Fetch and FetchSnapshot requests.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct FetchState {
    /// The receiver of the open fetch, and the log end from which it fetches.
    pub(super) open_fetch: Option<(PeerName, OffsetAndEpoch)>,
    pub(in crate::raft) download: Option<SnapshotDownload>,
    fetch_size: AdaptiveMaxBytes,
    pub(super) snapshot_part_size: AdaptiveMaxBytes,
    pub(in crate::raft) response_delay: ResponseDelay,
    /// How many responses of a leader this process has rejected.
    pub(in crate::raft) rejected_responses: u64,
    /// The sender of the last rejected response, and the reason for the rejection.
    pub(in crate::raft) last_rejection: Option<(PeerName, Rejection)>,
}

/// The lower limit of `maxBytes`. Smaller responses would only add round trips.
const MAX_BYTES_MIN: u64 = 16 * 1024;

/// The `maxBytes` of Fetch or FetchSnapshot, adapted to the speed of the link.
///
/// Only a request shows Kafka's leader that this node is alive. So each response has to arrive well
/// within the fetch timeout, even over a slow link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AdaptiveMaxBytes {
    /// The current limit; `None` until the first request.
    max_bytes: Option<u64>,
    /// When the last request was sent, until its response arrives.
    requested_at: Option<Instant>,
}

impl AdaptiveMaxBytes {
    /// Returns the limit for a request that is sent now. It is at most `configured`. `target_ms` is
    /// the time that a response should take.
    pub(super) fn begin_request(&mut self, now: Instant, configured: u32, target_ms: u64) -> u32 {
        let mut max_bytes = self.max_bytes.unwrap_or(u64::MAX).min(configured.into());

        // If the last request got no response in time, that response may have been too large.
        let unanswered_since = self.requested_at.replace(now);
        if unanswered_since.is_some_and(|at| now.since(at) > target_ms) {
            max_bytes /= 4;
        }

        let max_bytes = max_bytes.max(MAX_BYTES_MIN).min(configured.into());
        self.max_bytes = Some(max_bytes);
        u32::try_from(max_bytes).unwrap_or(configured)
    }

    /// Adapts the limit to the time that a response of `size` bytes has taken.
    pub(super) fn on_response(&mut self, size: usize, now: Instant, target_ms: u64) {
        let (Some(requested_at), Some(max_bytes)) = (self.requested_at.take(), &mut self.max_bytes)
        else {
            return;
        };
        let size = size as u64;
        let took_ms = now.since(requested_at).max(1);

        // A small response shows nothing about the link: the fetch may have waited for records.
        let is_meaningful =
            size >= MAX_BYTES_MIN / 2 && (took_ms > target_ms || size >= *max_bytes / 2);
        if is_meaningful {
            let bytes_in_target_time = size.saturating_mul(target_ms) / took_ms;
            *max_bytes = bytes_in_target_time.min(*max_bytes * 2);
        }
    }
}

/// A snapshot that this node is fetching from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) struct SnapshotDownload {
    /// The source of all parts. Another node's snapshot with the same id may have other bytes.
    pub(super) leader: NodeId,
    pub(super) id: OffsetAndEpoch,
    /// The size of the whole file, which the first response reports.
    pub(super) size: Option<u64>,
    pub(super) stage: DownloadStage,
}

/// What a snapshot download does or waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DownloadStage {
    /// This many bytes are on disk, and the next part can be fetched.
    Written(u64),
    /// The bytes up to this position are being written.
    Writing(u64),
    /// The file is complete, and the state machine loads it. That may take longer than the leader
    /// waits for a voter, so this node fetches the last byte again: at this time, or with `None`
    /// now.
    Loading(Option<Instant>),
    /// The disk has no space. This node fetches the first byte again: at this time, or with `None`
    /// now.
    DiskFull(Option<Instant>),
}

/// The progress of a snapshot download, for log messages and health checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownloadProgress {
    /// `bytes` have arrived. The `size` of the whole file is known after the first response.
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
                let percent = bytes * 100 / size.max(1);
                let megabytes = size.div_ceil(1 << 20);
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

impl FetchState {
    /// The high watermark that this node reports in its next fetch (KIP-1166).
    pub(in crate::raft) fn high_watermark_to_report(&self, log: &Log) -> Option<Offset> {
        match self.last_rejection {
            // After a restart, only the stored high watermark proves to the leader what it has
            // lost.
            Some((_, Rejection::LostCommitted(_))) => Some(log.truncation_floor()),
            _ => log.high_watermark(),
        }
    }

    /// Records that a fetch from `log_end` goes to `peer`. Returns the `maxBytes` of that fetch.
    pub(in crate::raft) fn begin_fetch(
        &mut self,
        peer: PeerName,
        log_end: OffsetAndEpoch,
        config: &RaftConfig,
        now: Instant,
    ) -> u32 {
        self.open_fetch = Some((peer, log_end));
        self.fetch_size
            .begin_request(now, config.fetch_bytes_max, config.transfer_target_ms())
    }

    /// Adapts the size of later fetches to the time that these `batches` took to arrive.
    pub(in crate::raft) fn measure_fetch(
        &mut self,
        batches: &[FetchedBatch],
        config: &RaftConfig,
        now: Instant,
    ) {
        let size = batches.iter().map(|batch| batch.bytes.len()).sum();
        self.fetch_size
            .on_response(size, now, config.transfer_target_ms());
    }

    /// Adapts the size of later snapshot parts to the time that this one took to arrive.
    pub(in crate::raft) fn measure_snapshot_part(
        &mut self,
        response: &FetchSnapshotResponse,
        config: &RaftConfig,
        now: Instant,
    ) {
        let size = response.slice.as_ref().map_or(0, |slice| slice.bytes.len());
        self.snapshot_part_size
            .on_response(size, now, config.transfer_target_ms());
    }

    /// When a download that waits for the state machine or for disk space contacts the leader
    /// again.
    pub(in crate::raft) fn deadline(&self) -> Instant {
        match self.download.map(|download| download.stage) {
            Some(DownloadStage::Loading(Some(at)) | DownloadStage::DiskFull(Some(at))) => at,
            _ => Instant::NEVER,
        }
    }

    pub(in crate::raft) fn remove_expired_timers(&mut self, now: Instant) {
        if let Some(download) = &mut self.download
            && let DownloadStage::Loading(timer) | DownloadStage::DiskFull(timer) =
                &mut download.stage
        {
            timer.take_if(|at| *at <= now);
        }
    }
}

impl SnapshotDownload {
    pub(super) fn new(leader: NodeId, id: OffsetAndEpoch) -> Self {
        Self {
            leader,
            id,
            size: None,
            stage: DownloadStage::Written(0),
        }
    }

    /// The byte position of the next FetchSnapshot; `None` while no request is due.
    pub(super) fn next_position(&self) -> Option<u64> {
        match self.stage {
            DownloadStage::Written(position) => Some(position),
            DownloadStage::Loading(None) => self.size.map(|size| size.saturating_sub(1)),
            DownloadStage::DiskFull(None) => Some(0),
            DownloadStage::Writing(_)
            | DownloadStage::Loading(Some(_))
            | DownloadStage::DiskFull(Some(_)) => None,
        }
    }

    /// The `maxBytes` of the next FetchSnapshot. With a full disk, this node only needs the file's
    /// size, so one byte is enough.
    pub(super) fn next_max_bytes(&self, part_bytes: u32) -> i32 {
        match self.stage {
            DownloadStage::DiskFull(_) => 1,
            _ => i32::try_from(part_bytes).unwrap_or(i32::MAX),
        }
    }

    pub(super) fn progress(self) -> DownloadProgress {
        match self.stage {
            DownloadStage::Written(bytes) | DownloadStage::Writing(bytes) => {
                DownloadProgress::Fetching {
                    bytes,
                    size: self.size,
                }
            }
            DownloadStage::Loading(_) => DownloadProgress::Loading,
            DownloadStage::DiskFull(_) => DownloadProgress::DiskFull,
        }
    }

    pub(super) fn is_loading(&self) -> bool {
        matches!(self.stage, DownloadStage::Loading(_))
    }
}
