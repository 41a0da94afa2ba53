//! Connections to other controllers.
//!
//! ```text
//! core thread -> Peers -> a connector for each other node (one task, one connection at a time)
//!                           |- resolver, dial: name to addresses to a connection
//!                           `- protocol: requests and responses of one connection, without IO
//! ```
//!
//! The core thread never waits here: it leaves requests for the connector, whose task is woken. A
//! request without an open connection opens one at once, because the core has its own backoff. Only
//! connections that are kept open without requests are retried after backoff. Such a connection is
//! also probed with ApiVersions, and fails without a response.
//!
//! Everything is limited: at most eight requests wait for one node, one more fails with
//! `Silent` at once; `CONNECTORS_MAX` nodes are known; a response gets memory as its bytes
//! arrive. Responses are checked like requests.
//!
//! A registration has its own connection: its response waits for the commit, for which the leader
//! may need fetches of this node, and responses come in the order of the requests.

mod buffers;
pub(super) mod connection;
mod connector;
mod connector_state;
mod describe;
mod detour;
pub(super) mod dial;
mod elections;
pub(super) mod errors;
mod login;
mod port;
pub(super) mod protocol;
mod register;
pub(super) mod resolver;
pub(super) mod shared;
mod status;
mod steps;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use kraftd_core::controller::brokers::register_controller::Registration;
use kraftd_core::node::Event;
use kraftd_core::raft::{CallFault, Peer, PeerName, PeerRequest};
use kraftd_core::types::{CallId, HostPort};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

pub use self::connection::Connection;
use self::connector::Connector;
pub use self::describe::{Cluster, Features, Settings};
pub use self::dial::forbid_connections;
pub use self::elections::Changes;
pub use self::errors::PeerError;
pub use self::port::{Port, Service, Unusable, explain_broker, visit};
pub use self::protocol::{PEER_REQUESTS, PEER_RESPONSES, Traffic};
use self::resolver::Resolver;
use self::shared::PeerContext;
pub use self::shared::{Outgoing, PeerSettings};
pub use self::status::PeerStatus;
use crate::lock;
use crate::open_files::OpenFiles;

/// The most nodes that have a connector. Above this number, an unused one is forgotten.
const CONNECTORS_MAX: usize = 128;

/// The connections to other nodes. Dropping it closes them.
pub struct Peers {
    runtime: Handle,
    shared: Arc<PeerContext>,
    connectors: Mutex<HashMap<PeerName, Arc<Connector>>>,
    registration: Mutex<Option<AbortHandle>>,
}

impl Peers {
    /// Creates the set, without connections yet. Their tasks run on `runtime`; `notify` gets the
    /// results and must not block.
    #[must_use]
    pub fn new(
        settings: PeerSettings,
        runtime: Handle,
        notify: impl Fn(Event) + Send + Sync + 'static,
    ) -> Self {
        Self::with_resolver(settings, runtime, notify, resolver::system())
    }

    fn with_resolver(
        settings: PeerSettings,
        runtime: Handle,
        notify: impl Fn(Event) + Send + Sync + 'static,
        resolver: Arc<Resolver>,
    ) -> Self {
        let shared = PeerContext {
            settings,
            notify: Box::new(notify),
            resolver,
        };
        Self {
            runtime,
            shared: Arc::new(shared),
            connectors: Mutex::default(),
            registration: Mutex::default(),
        }
    }

    /// Registers this controller with the active one; [`Event::Registered`] has the result. Cancels
    /// an earlier registration.
    pub fn register(&self, to: Peer, registration: Registration) {
        let shared = Arc::clone(&self.shared);
        let task = self.runtime.spawn(async move {
            let outcome = register::register(&shared, &to, &registration).await;
            let outcome = outcome.map_err(|error| error.fault);
            (shared.notify)(Event::Registered(outcome));
        });
        let earlier = lock(&self.registration).replace(task.abort_handle());
        if let Some(earlier) = earlier {
            earlier.abort();
        }
    }

    /// Sends a request. [`Event::Answered`] with the same `call` follows, unless [`Self::hangup`]
    /// comes first.
    pub fn send(&self, call: CallId, to: &Peer, request: PeerRequest) {
        let connector = self.connector(to);
        if !connector.is_some_and(|found| found.send(&self.runtime, call, to, request)) {
            let outcome = Err(CallFault::Silent);
            (self.shared.notify)(Event::Answered { call, outcome });
        }
    }

    /// Closes the connection, if there is one. Earlier requests get no response.
    pub fn hangup(&self, name: PeerName) {
        if let Some(connector) = lock(&self.connectors).get(&name) {
            connector.hang_up();
        }
    }

    /// Connects to these nodes and stays connected; other connections are closed when idle.
    pub fn keep_open(&self, peers: &[Peer]) {
        let others: Vec<_> = lock(&self.connectors)
            .iter()
            .filter(|(name, _)| !peers.iter().any(|peer| peer.name == **name))
            .map(|(_, connector)| Arc::clone(connector))
            .collect();
        for connector in others {
            connector.keep_open(&self.runtime, None);
        }

        for peer in peers {
            if let Some(connector) = self.connector(peer) {
                connector.keep_open(&self.runtime, Some(peer));
            }
        }
    }

    /// Forgets why the last connection to `name` has failed, unless this node keeps trying to
    /// connect, and so notices by itself when the failure ends.
    pub fn forget_untested_failure(&self, name: PeerName) {
        if let Some(connector) = lock(&self.connectors).get(&name) {
            connector.forget_untested_failure();
        }
    }

    /// The status of all known nodes, by name.
    #[must_use]
    pub fn status(&self) -> Vec<PeerStatus> {
        let connectors = lock(&self.connectors);
        let mut all: Vec<_> = connectors.values().map(|known| known.status()).collect();
        all.sort_by_key(|status| status.name);
        all
    }

    fn is_this_node(&self, peer: &Peer) -> bool {
        let settings = &self.shared.settings;
        let mut own = settings.own.iter();
        match peer.name {
            PeerName::Node(id) => id == settings.node_id,
            PeerName::Bootstrap(_) | PeerName::Moved(_) => {
                own.any(|(host, port)| HostPort::new(host, *port) == peer.address())
            }
        }
    }

    /// The connector for a node. `None` for this node, and when there are too many.
    fn connector(&self, peer: &Peer) -> Option<Arc<Connector>> {
        if self.is_this_node(peer) {
            return None;
        }

        let mut connectors = lock(&self.connectors);
        if let Some(connector) = connectors.get(&peer.name) {
            return Some(Arc::clone(connector));
        }
        if connectors.len() >= CONNECTORS_MAX.min(OpenFiles::current().outgoing_max() as usize) {
            let unused = connectors.iter().find(|(_, known)| known.is_unused());
            let unused = unused.map(|(name, _)| *name)?;
            connectors.remove(&unused);
        }

        let connector = Arc::new(Connector::new(peer.name, Arc::clone(&self.shared)));
        connectors.insert(peer.name, Arc::clone(&connector));
        Some(connector)
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        for connector in lock(&self.connectors).values() {
            connector.stop();
        }
        if let Some(task) = lock(&self.registration).take() {
            task.abort();
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
