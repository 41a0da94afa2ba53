//! Passes the requests of the listeners to the core.
//!
//! Requests in the channel are limited by permits (`queued.max.requests`); without a permit the
//! listener has to wait. Each lane has its own, and so have the fetches of observers, so that no
//! crowd can keep a voter or a heartbeat out. The core returns the permit when it handles the
//! request, so fetches that wait for records do not block others. The server limits the requests
//! that wait inside the core. Events need no permit: the core causes them itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use kraftd_core::node::{Answer, PublishedState, Request};
use kraftd_core::types::{Instant, NodeId, ReplicaKey, Ticket};
use kraftd_network::server::{self, core::Busy};
use kraftd_storage::threads::Downloads;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::clock::Clock;
use super::core::{Core, CoreSender};
use super::inbox::Lane;
use super::message::Message;

pub(super) struct CoreClient {
    sender: CoreSender,
    permits: Permits,
    voters: Arc<ArcSwap<Vec<ReplicaKey>>>,
    downloads: Arc<Downloads>,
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
            permits: Permits::new(requests_max),
            voters: Arc::clone(&core.voters),
            downloads: core.disk.downloads(),
            tickets: AtomicU64::new(1),
            published,
            leader_changed: Arc::clone(&core.leader_changed),
            clock: core.clock,
        }
    }
}

impl server::core::Core for CoreClient {
    fn submit(&self, request: Box<Request>) -> Result<oneshot::Receiver<Answer>, Busy> {
        let Some(permit) = self.permits.try_take(&request) else {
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

    fn is_confirmed_voter(&self, replica: ReplicaKey) -> bool {
        self.voters.load().contains(&replica)
    }

    fn downloads(&self) -> Option<&Downloads> {
        Some(&self.downloads)
    }

    fn since_leader_change(&self) -> Duration {
        let changed = Instant(self.leader_changed.load(Ordering::SeqCst));
        Duration::from_millis(self.clock.now().instant.since(changed))
    }

    fn disconnected(&self, broker: NodeId) {
        self.sender.deliver(Message::Disconnected(broker));
    }
}

/// The places in the core's queue.
struct Permits {
    /// Indexed by [`Lane`].
    lanes: [Arc<Semaphore>; Lane::ALL.len()],
    observer_fetches: Arc<Semaphore>,
}

impl Permits {
    fn new(requests_max: usize) -> Self {
        let new_permits = || Arc::new(Semaphore::new(requests_max));
        Self {
            lanes: Lane::ALL.map(|_| new_permits()),
            observer_fetches: new_permits(),
        }
    }

    fn try_take(&self, request: &Request) -> Option<OwnedSemaphorePermit> {
        let permits = match request {
            Request::ObserverFetch { .. } => &self.observer_fetches,
            _ => &self.lanes[Lane::of_request(request) as usize],
        };
        Arc::clone(permits).try_acquire_owned().ok()
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::{controller, raft};

    use super::*;

    #[test]
    fn no_kind_of_request_takes_the_places_of_another() {
        let listener = || Arc::from("CONTROLLER");
        let for_controller = |request| Request::Controller {
            version: 0,
            context: Box::default(),
            request,
        };
        let kinds = [
            for_controller(controller::Request::CreateTopics(Default::default())),
            Request::Raft {
                listener: listener(),
                request: raft::Request::DescribeLocalStatus,
            },
            Request::ObserverFetch {
                listener: listener(),
                request: raft::Request::fetch_in_epoch_0(None),
            },
            for_controller(controller::Request::BrokerHeartbeat(Default::default())),
            Request::Raft {
                listener: listener(),
                request: raft::Request::fetch_in_epoch_0(None),
            },
        ];

        let permits = Permits::new(500);
        let crowds =
            kinds.map(|kind| Vec::from_iter(std::iter::from_fn(|| permits.try_take(&kind))));
        assert_eq!(crowds.each_ref().map(Vec::len), [500; 5]);
    }
}
