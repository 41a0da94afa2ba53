//! Messages to the core thread.

use kraftd_core::node::{Answer, Event, Request};
use kraftd_core::types::{Instant, NodeId, Ticket};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// A message to the core thread.
pub(super) enum Message {
    Request {
        ticket: Ticket,
        arrived: Instant,
        request: Box<Request>,
        reply: oneshot::Sender<Answer>,
        permit: OwnedSemaphorePermit,
    },
    /// A broker has closed its connections.
    Disconnected(NodeId),
    Event(Event),
}

impl Message {
    /// Whether a later message must wait for this one, even if another thread could handle that
    /// message at once. The disk's completions have an order, and so have a broker's requests and
    /// the end of its connection.
    pub(super) const fn must_not_be_overtaken(&self) -> bool {
        match self {
            Self::Event(event) => matches!(event, Event::Disk(_)),
            Self::Request { .. } | Self::Disconnected(_) => true,
        }
    }
}
