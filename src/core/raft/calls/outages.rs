//! Since when other voters have not responded. It outlives role changes.

use std::collections::BTreeMap;

use crate::raft::messages::VoterNode;
use crate::types::{CallId, Instant, NodeId};

/// The start of each outage, and the newest request in it.
#[derive(Debug, Default)]
pub(super) struct Outages(BTreeMap<NodeId, (Instant, Option<CallId>)>);

impl Outages {
    /// A request was sent to a node or, without `call`, its connection failed.
    pub(super) fn begin(
        &mut self,
        id: NodeId,
        call: Option<CallId>,
        now: Instant,
        voters: &[VoterNode],
    ) {
        self.0.entry(id).or_insert((now, call)).1 = call;
        self.0
            .retain(|id, _| voters.iter().any(|it| it.key.id == *id));
    }

    pub(super) fn responded(&mut self, call: CallId) {
        self.0.retain(|_, (_, newest)| *newest != Some(call));
    }

    pub(super) fn connected(&mut self, id: NodeId) {
        self.0.remove(&id);
    }

    pub(super) fn since(&self, id: NodeId) -> Option<Instant> {
        self.0.get(&id).map(|(since, _)| *since)
    }
}
