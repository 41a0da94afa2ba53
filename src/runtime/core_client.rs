//! The core as the listeners use it.
//!
//! Requests in the channel are limited by permits (`queued.max.requests`); without a permit the
//! listener has to wait. The core returns the permit when it takes the request out of the channel,
//! so fetches that wait for records do not block others. The server limits the requests that wait
//! inside the core. Events need no permit: the core causes them itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use kraftd_core::node::{Answer, Published, Request};
use kraftd_core::types::{Instant, NodeId, Ticket};
use kraftd_shell::server::{self, core::Busy};
use tokio::sync::{Semaphore, oneshot};

use super::clock::Clock;
use super::core::Core;
use super::message::{Inbox, Message};

pub(super) struct CoreClient {
    sender: Inbox,
    permits: Arc<Semaphore>,
    tickets: AtomicU64,
    published: Arc<ArcSwap<Published>>,
    leader_changed: Arc<AtomicU64>,
    clock: Clock,
}

impl CoreClient {
    pub(super) fn new(
        sender: Inbox,
        requests_max: usize,
        published: Arc<ArcSwap<Published>>,
        core: &Core,
    ) -> Self {
        Self {
            sender,
            permits: Arc::new(Semaphore::new(requests_max)),
            tickets: AtomicU64::new(1),
            published,
            leader_changed: Arc::clone(&core.leader_changed),
            clock: core.clock,
        }
    }
}

impl server::core::Core for CoreClient {
    fn submit(&self, request: Box<Request>) -> Result<oneshot::Receiver<Answer>, Busy> {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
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
        // If the core has ended, the message is dropped, and the receiver of its reply fails.
        self.sender.send(message);
        Ok(receiver)
    }

    fn published(&self) -> Arc<Published> {
        self.published.load_full()
    }

    fn since_leader_change(&self) -> Duration {
        let changed = Instant(self.leader_changed.load(Ordering::SeqCst));
        Duration::from_millis(self.clock.now().instant.since(changed))
    }

    fn disconnected(&self, broker: NodeId) {
        self.sender.send(Message::Disconnected(broker));
    }
}
