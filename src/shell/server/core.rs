//! The interface between the listeners and the core.

use std::sync::Arc;
use std::time::Duration;

pub use kraftd_core::node::{Answer, PublishedState, Request};
use kraftd_core::types::NodeId;
use tokio::sync::oneshot;

/// The error for a full queue of the core. It gives the request back to the caller.
#[derive(Debug)]
pub struct Busy(pub Box<Request>);

/// The core as the listeners use it.
pub trait Core: Send + Sync + 'static {
    /// Passes on a request. The receiver fails when the core ends without a response; dropping it
    /// tells the core that it is not needed.
    ///
    /// # Errors
    /// [`Busy`] when the queue is full.
    fn submit(&self, request: Box<Request>) -> Result<oneshot::Receiver<Answer>, Busy>;

    /// The committed metadata and the state of this node.
    fn published(&self) -> Arc<PublishedState>;

    /// The time since [`PublishedState::leader`] last changed, or since the start.
    fn since_leader_change(&self) -> Duration {
        Duration::MAX
    }

    /// Sends [`kraftd_core::controller::safeguards::CrashSignal::Disconnected`] to the core. The
    /// signal arrives after the requests of the closed connections.
    fn disconnected(&self, _broker: NodeId) {}
}
