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
