//! The interface between the listeners and the core.

use std::sync::Arc;
use std::time::Duration;

pub use kraftd_core::node::{Answer, PublishedState, Request};
use kraftd_core::types::{NodeId, ReplicaKey};
use tokio::sync::oneshot;

use kraftd_storage::threads::Downloads;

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

    /// Whether this node leads, and counts the fetches of `replica` as those of a voter.
    fn is_confirmed_voter(&self, _replica: ReplicaKey) -> bool {
        false
    }

    /// The files for an [`Answer::Download`]. A core without files never gives that answer.
    fn downloads(&self) -> Option<&Downloads> {
        None
    }

    /// The time since [`PublishedState::leader`] last changed, or since the start.
    fn since_leader_change(&self) -> Duration {
        Duration::MAX
    }

    /// Sends [`kraftd_core::controller::protections::CrashSignal::Disconnected`] to the core. The
    /// signal arrives after the requests of the closed connections.
    fn disconnected(&self, _broker: NodeId) {}
}
