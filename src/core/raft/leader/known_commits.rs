//! Which commits each replica knows of. kraftd adds this to KRaft.
//!
//! From Kafka 4.1 on, a fetch carries the replica's high watermark (KIP-1166). For an older
//! replica, the leader remembers the one that it sent last. Otherwise, a replica that fetches from
//! the log end just after a commit would learn of that commit only after `maxWaitMs`.
//!
//! This is safe because it only decides when a response leaves, and never what is committed.

use std::collections::BTreeMap;

use crate::raft::messages::FetchRequest;
use crate::types::{NodeId, Offset};

/// Limits the memory, because any peer can fetch with invented ids.
const REPLICAS_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, Default)]
struct KnownCommit {
    /// The high watermark in the last response to the replica; -1 before the leader had one.
    sent: Option<i64>,
    /// The replica's last fetch has shown that it has all records below this offset, and knows that
    /// they are committed.
    received_end: Offset,
}

/// The knowledge of the replicas that have fetched in the leader's epoch.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct KnownCommits {
    by_replica: BTreeMap<NodeId, KnownCommit>,
}

impl KnownCommits {
    /// Records a fetch of a replica whose log is a prefix of the leader's.
    pub(super) fn on_fetch(&mut self, request: &FetchRequest) {
        let Some(known) = self.entry(request.replica.id) else {
            return;
        };

        // A response can have a high watermark beyond its records, which a size limit has cut.
        let high_watermark = request.reported_high_watermark().or(known.sent);
        known.received_end = Offset(high_watermark.unwrap_or(0).min(request.fetch_offset));
    }

    /// Records the high watermark in a successful response to `replica`.
    pub(super) fn on_response(&mut self, replica: NodeId, high_watermark: i64) {
        if let Some(known) = self.entry(replica) {
            known.sent = Some(high_watermark);
        }
    }

    /// Whether the sender of `request` is known to have a high watermark below the leader's.
    pub(super) fn is_outdated(&self, request: &FetchRequest, high_watermark: Offset) -> bool {
        let last_sent = || self.by_replica.get(&request.replica.id)?.sent;
        let known = request.reported_high_watermark().or_else(last_sent);
        known.is_some_and(|known| known < high_watermark.0)
    }

    /// The end of the records that `replica` has, and knows to be committed.
    pub(in crate::raft) fn received_end(&self, replica: NodeId) -> Offset {
        let known = self.by_replica.get(&replica);
        known.map_or(Offset::ZERO, |known| known.received_end)
    }

    /// `None` for a reader without an id, because all such readers would share one entry.
    fn entry(&mut self, replica: NodeId) -> Option<&mut KnownCommit> {
        if replica < NodeId(0) {
            return None;
        }

        // Each real replica is known again after its next fetch, so forgetting all costs little.
        if self.by_replica.len() >= REPLICAS_MAX && !self.by_replica.contains_key(&replica) {
            self.by_replica.clear();
        }
        Some(self.by_replica.entry(replica).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_ids_do_not_exceed_the_limit() {
        let mut known = KnownCommits::default();
        for id in 0..3 * REPLICAS_MAX as i32 {
            known.on_response(NodeId(id), 7);
            assert!(known.by_replica.len() <= REPLICAS_MAX);
            assert_eq!(known.by_replica[&NodeId(id)].sent, Some(7));
        }
    }
}
