//! The state of a connection and of its requests.

use std::collections::VecDeque;

use kraftd::raft::{PeerName, PeerRequest};
use kraftd::types::{CallId, ReplicaKey};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Connecting,
    /// To the process with this number.
    Open(u64),
    /// No message arrives any more.
    Dead,
}

/// A connection.
#[derive(Debug)]
pub(crate) struct Link {
    pub number: u64,
    /// The node with this name.
    pub to: Option<usize>,
    pub state: State,
    /// Requests that wait for the connection.
    pub waits: Vec<(CallId, PeerRequest)>,
    /// Requests without a response.
    pub calls: Vec<CallId>,
    /// The request that the receiver processes: one at a time.
    pub serving: Option<CallId>,
    pub queue: VecDeque<SentRequest>,
}

/// A request on the network.
#[derive(Clone, Debug)]
pub(crate) struct SentRequest {
    pub from: usize,
    pub name: PeerName,
    pub number: u64,
    pub call: CallId,
    pub request: PeerRequest,
    pub to: usize,
    pub life: u64,
    /// A duplicate: no requester waits for the response.
    pub is_duplicate: bool,
}

/// A request without a response.
#[derive(Clone, Debug)]
pub(crate) struct OpenRequest {
    /// Requester and connection; `None` if no requester waits.
    pub by: Option<(usize, PeerName, u64, CallId)>,
    pub to: usize,
    /// The candidate of a vote request.
    pub candidate: Option<ReplicaKey>,
}
