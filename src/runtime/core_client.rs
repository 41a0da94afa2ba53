//! Passes the requests of the listeners to the core.
//!
//! Requests in the channel are limited by permits (`queued.max.requests`); without a permit the
//! listener has to wait. Each lane has its own, so that other requests cannot keep a heartbeat out.
//! The core returns the permit when it handles the request, so fetches that wait for records do not
//! block others. The server limits the requests that wait inside the core. Events need no permit:
//! the core causes them itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use kraftd_core::node::{Answer, PublishedState, Request};
use kraftd_core::types::{Instant, NodeId, Ticket};
use kraftd_shell::server::{self, core::Busy};
use tokio::sync::{Semaphore, oneshot};

use super::clock::Clock;
use super::core::{Core, CoreSender};
use super::inbox::Lane;
use super::message::Message;

pub(super) struct CoreClient {
    sender: CoreSender,
    /// The permits for queued requests, indexed by [`Lane`].
    permits: [Arc<Semaphore>; 2],
    tickets: AtomicU64,
    published: Arc<ArcSwap<PublishedState>>,
    leader_changed: Arc<AtomicU64>,
    clock: Clock,
}

impl CoreClient {
    pub(super) fn new(
        requests_max: usize,
        published: Arc<ArcSwap<PublishedState>>,
        core: &Core,
    ) -> Self {
        Self {
            sender: core.sender.clone(),
            permits: std::array::from_fn(|_| Arc::new(Semaphore::new(requests_max))),
            tickets: AtomicU64::new(1),
            published,
            leader_changed: Arc::clone(&core.leader_changed),
            clock: core.clock,
        }
    }
}

impl server::core::Core for CoreClient {
    fn submit(&self, request: Box<Request>) -> Result<oneshot::Receiver<Answer>, Busy> {
        let permits = &self.permits[Lane::of_request(&request) as usize];
        let Ok(permit) = Arc::clone(permits).try_acquire_owned() else {
            return Err(Busy(request));
        };

        let (reply, receiver) = oneshot::channel();
        let message = Message::Request {
            ticket: Ticket(self.tickets.fetch_add(1, Ordering::Relaxed)),
            arrived: self.clock.now().instant,
            request,
            reply,
            permit,
        };
        self.sender.deliver(message);
        Ok(receiver)
    }

    fn published(&self) -> Arc<PublishedState> {
        self.published.load_full()
    }

    fn since_leader_change(&self) -> Duration {
        let changed = Instant(self.leader_changed.load(Ordering::SeqCst));
        Duration::from_millis(self.clock.now().instant.since(changed))
    }

    fn disconnected(&self, broker: NodeId) {
        self.sender.deliver(Message::Disconnected(broker));
    }
}
