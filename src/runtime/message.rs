//! Messages to the core thread.

use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::node::{Answer, Event, Request};
use crate::types::{Instant, NodeId, Ticket};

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
