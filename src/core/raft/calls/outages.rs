//! Since when each other voter has not responded. This state outlives role changes.

use std::collections::BTreeMap;

use crate::raft::messages::VoterNode;
use crate::types::{CallId, Instant, NodeId};

/// The voters from which this node awaits a response or a connection.
#[derive(Debug, Default)]
pub(super) struct VoterOutages {
    by_voter: BTreeMap<NodeId, Outage>,
}

/// The time in which one voter has shown no sign of life.
#[derive(Debug)]
struct Outage {
    since: Instant,
    /// The request whose response ends the outage; `None` after a failed connection.
    newest_call: Option<CallId>,
}

impl VoterOutages {
    /// Starts or continues the outage of `voter`: this node has sent it the request `call`, or with
    /// `None`, has failed to connect. Nodes that are not among the `voters` are forgotten.
    pub(super) fn record(
        &mut self,
        voter: NodeId,
        call: Option<CallId>,
        now: Instant,
        voters: &[VoterNode],
    ) {
        let outage = self.by_voter.entry(voter).or_insert(Outage {
            since: now,
            newest_call: None,
        });
        outage.newest_call = call;

        self.by_voter
            .retain(|id, _| voters.iter().any(|voter| voter.key.id == *id));
    }

    /// Ends the outage of the voter whose newest request is `call`.
    pub(super) fn on_response(&mut self, call: CallId) {
        self.by_voter
            .retain(|_, outage| outage.newest_call != Some(call));
    }

    /// Ends the outage of a voter that has accepted a connection.
    pub(super) fn on_connected(&mut self, voter: NodeId) {
        self.by_voter.remove(&voter);
    }

    /// When the outage of `voter` began; `None` if it has responded since the last request.
    pub(super) fn since(&self, voter: NodeId) -> Option<Instant> {
        self.by_voter.get(&voter).map(|outage| outage.since)
    }
}
