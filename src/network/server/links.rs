//! The heartbeat and fetch connections of each broker. The system closes both when a process dies.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};

use kraftd_core::types::NodeId;
use kraftd_core::{controller, raft};

use super::core::{Core, Request};
use super::credentials::{LinkKind, NodeAuthentications, Presented};
use crate::lock;

/// One pair for each [`LinkKind`]: how many of a broker's connections are open, and whether the
/// broker closed the last one.
type Counts = [(usize, bool); 2];

#[derive(Clone, Default)]
pub(crate) struct Links {
    /// The connection counts of each broker that has an open connection.
    counts: Arc<Mutex<HashMap<NodeId, Counts>>>,
    pub(crate) authentications: NodeAuthentications,
}

/// Counts one connection until it is dropped.
pub(crate) struct Link {
    links: Links,
    core: Arc<dyn Core>,
    broker: NodeId,
    pub(crate) kind: LinkKind,
    /// Keeps the connection's entry in [`Links::authentications`] alive.
    presented: Option<Arc<Presented>>,
    is_closed_by_broker: bool,
}

impl Links {
    /// Starts to count the connection of an authorized request. Returns `None` unless the request
    /// is a heartbeat or the fetch of a node.
    pub(crate) fn open(&self, core: &Arc<dyn Core>, request: &Request) -> Option<Link> {
        let (broker, kind) = match request {
            Request::Controller {
                request: controller::Request::BrokerHeartbeat(heartbeat),
                ..
            } => (NodeId(heartbeat.broker_id.0), LinkKind::Heartbeats),
            Request::Raft {
                request: raft::Request::Fetch(fetch),
                ..
            } if fetch.replica.id.0 >= 0 => (fetch.replica.id, LinkKind::Fetches),
            _ => return None,
        };

        lock(&self.counts).entry(broker).or_default()[kind as usize].0 += 1;
        Some(Link {
            links: self.clone(),
            core: Arc::clone(core),
            broker,
            kind,
            presented: None,
            is_closed_by_broker: false,
        })
    }
}

impl Link {
    /// Records the credentials of the connection, in place of those of an earlier authentication.
    pub(crate) fn set_credentials(&mut self, presented: Presented) {
        let presented = self.presented.insert(Arc::new(presented));
        self.links.authentications.add(self.broker, presented);
    }

    /// Ends the link after a read has found the end of the stream, or `error`. A timeout does not
    /// count as a close by the broker.
    pub(crate) fn end(mut self, error: Option<&io::Error>) {
        use io::ErrorKind::{ConnectionReset, UnexpectedEof};
        self.is_closed_by_broker =
            error.is_none_or(|error| matches!(error.kind(), ConnectionReset | UnexpectedEof));
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let mut links = lock(&self.links.counts);
        let Some(counts) = links.get_mut(&self.broker) else {
            return;
        };
        let (open, is_closed_by_broker) = &mut counts[self.kind as usize];
        *open -= 1;
        *is_closed_by_broker = self.is_closed_by_broker;
        if counts.iter().any(|(open, _)| *open > 0) {
            return;
        }

        // Only the close of both kinds by the broker looks like the end of its process.
        if links.remove(&self.broker) == Some([(0, true); 2]) {
            self.core.disconnected(self.broker);
        }
    }
}
