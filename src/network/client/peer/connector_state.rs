//! What the core needs of the connection to one other node.

use std::collections::VecDeque;

use kraftd_core::raft::{Peer, PeerRequest};
use kraftd_core::types::CallId;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// A host and a port.
pub(super) type Address = (String, u16);

pub(super) fn address(peer: &Peer) -> Address {
    (peer.host.clone(), peer.port)
}

/// A request that is not sent yet.
pub(super) struct QueuedRequest {
    pub(super) call: CallId,
    pub(super) to: Address,
    pub(super) request: PeerRequest,
    pub(super) deadline: Instant,
}

/// The core's pending requests and connection target for this node.
#[derive(Default)]
pub(super) struct ConnectorState {
    pub(super) queue: VecDeque<QueuedRequest>,
    /// Requests that the task has sent and that wait for responses.
    pub(super) sent: usize,
    /// Where to stay connected without requests, and how often the core changed that.
    pub(super) keep_open: Option<Address>,
    pub(super) keep_changes: u64,
    pub(super) hangups: u64,
    /// `PeerLost` was reported since the last open connection.
    pub(super) is_lost: bool,
    pub(super) task: Option<AbortHandle>,
}
