//! Notices that an observer does not catch up, and finds the reason.

use std::time::Duration;

use kraftd_core::node::Status;
use kraftd_core::raft::{DownloadProgress, PeerName, RoleName};
use kraftd_core::types::Offset;
use kraftd_network::client::PeerStatus;

use crate::runtime::clock::milliseconds;

/// How long an observer may make no progress before that is reported, unless
/// `default.api.timeout.ms` is set.
const DEFAULT_STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Replaying a fetched log shows no progress, so it may take this multiple of the stall timeout.
const REPLAY_TIMEOUT_FACTOR: u64 = 6;

/// Watches an observer until it has caught up.
pub(super) struct StallDetector {
    limit_ms: u64,
    /// The end of the committed log and the progress of the snapshot download, with the node's
    /// uptime when either last changed.
    progress: Option<((Offset, Option<DownloadProgress>), u64)>,
    /// The most bytes of an incomplete response since the last progress. Only more bytes count as
    /// progress.
    partial_bytes: usize,
}

impl StallDetector {
    pub(super) fn new(limit: Option<Duration>) -> Self {
        Self {
            limit_ms: milliseconds(limit.unwrap_or(DEFAULT_STALL_TIMEOUT)),
            progress: None,
            partial_bytes: 0,
        }
    }

    /// Returns a message each time that the limit passes without progress. A leader that responds
    /// only at a bootstrap address does not count: its snapshot comes from its advertised one.
    pub(super) fn check(&mut self, status: &Status, peers: &[PeerStatus]) -> Option<String> {
        let committed = status.high_watermark.filter(|end| *end > Offset::ZERO);
        let committed_end = status.log_end.min(committed.unwrap_or_default());
        let progress = (committed_end, status.download);
        if self.progress.is_some_and(|(last, _)| last != progress) {
            self.partial_bytes = 0;
        }

        let connected = peers.iter().filter(|peer| peer.connected.is_some());
        let partial_bytes = connected.map(|peer| peer.partial_bytes).sum();
        if partial_bytes > self.partial_bytes {
            (self.partial_bytes, self.progress) = (partial_bytes, None);
        }

        // The timeout does not run while the node loads a snapshot, or before the core thread has
        // published its first status.
        let is_busy = status.role == RoleName::Unreported
            || status.download == Some(DownloadProgress::Loading);
        let since = match self.progress {
            Some((last, since)) if last == progress && !is_busy => since,
            _ => status.uptime_ms,
        };
        self.progress = (!is_busy).then_some((progress, since));

        let failed = Vec::from_iter(peers.iter().filter_map(connection_error));
        let ms = status.uptime_ms.saturating_sub(since);
        let leader = if failed.is_empty() {
            status.leader
        } else {
            None
        };
        let may_replay = leader.is_some() && committed.is_some_and(|end| end <= status.log_end);
        let limits = if may_replay { REPLAY_TIMEOUT_FACTOR } else { 1 };
        if ms < self.limit_ms.saturating_mul(limits) {
            return None;
        }

        self.progress = None;
        if let Some(id) = leader {
            return Some(format!(
                "Controller {id} is the quorum leader, but sent no committed records for {} s \
                 (default.api.timeout.ms): check the quorum with `kraftd quorum`",
                ms / 1_000
            ));
        }

        let start = format!("No leader sent the metadata log for {} s", ms / 1_000);
        if failed.is_empty() {
            return Some(format!(
                "{start}: check the quorum with `kraftd quorum`, and that this principal has \
                 CLUSTER_ACTION on the cluster"
            ));
        }
        Some(format!(
            "{start}. Cannot reach {}. If you use port forwarding, also forward the leader's \
             port and add it to --bootstrap-controller; `kraftd quorum` names the leader",
            failed.join("; ")
        ))
    }
}

/// Why there is no connection to a node, if the last attempt has failed.
fn connection_error(peer: &PeerStatus) -> Option<String> {
    let name = peer.name;
    let error = peer.error.as_ref()?;
    let is_down = peer.connected.is_none() && matches!(name, PeerName::Node(_));
    is_down.then(|| format!("{name} at {}: {error}", peer.address()))
}
