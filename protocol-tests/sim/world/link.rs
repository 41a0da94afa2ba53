//! The state of a connection and of its requests.

use std::collections::VecDeque;

use kraftd_core::raft::{PeerName, PeerRequest};
use kraftd_core::types::{CallId, Offset};
use kraftd_core::{controller, node};

use crate::brokers::broker::Channel;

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
    /// When the last response has left a link with a rate limit.
    pub free_at: u64,
    /// When the last part of a response arrived.
    pub progressed_at: u64,
}

impl Link {
    pub(crate) const fn is_open(&self) -> bool {
        matches!(self.state, State::Open(_))
    }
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

/// Who waits for a response.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caller {
    /// No requester waits.
    Absent,
    /// A controller, on this connection.
    Peer(usize, PeerName, u64, CallId),
    /// A controller that registers, with the number of its process.
    Controller(usize, u64),
    /// A broker, with the number of its request.
    Broker(usize, Channel, u64),
    /// A client, with the number of tries that it has left.
    Client(u8),
    /// The operator who follows advice, and waits for the reply.
    Operator,
}

/// A request outside of the connections of the quorum.
#[derive(Debug)]
pub(crate) struct Call {
    pub by: Caller,
    pub to: usize,
    pub request: node::Request,
}

impl Call {
    pub(crate) fn new(by: Caller, to: usize, version: i16, request: controller::Request) -> Self {
        let request = node::Request::Controller {
            version,
            context: Box::default(),
            request,
        };
        Self { by, to, request }
    }
}

/// A request without a response.
#[derive(Debug)]
pub(crate) struct OpenRequest {
    pub by: Caller,
    pub to: usize,
    pub request: node::Request,
    /// The end of the node's published image when the request arrived.
    pub from: Offset,
    pub arrived: u64,
}

impl OpenRequest {
    pub(crate) fn into_call(self) -> Call {
        let (by, to, request) = (self.by, self.to, self.request);
        Call { by, to, request }
    }
}
