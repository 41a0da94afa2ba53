//! Snapshots ahead of the log: whether a restart of the log can have left them there.
//!
//! A node whose log the leader cannot continue fetches the leader's snapshot, renames it to its
//! final name and restarts its log after it (KIP-630). A crash in between leaves a complete
//! snapshot beside a complete log that ends before it or has an older epoch. The next start
//! completes the restart, which drops the log. A renamed or copied snapshot and a log that lost
//! records look the same, so the start refuses the directory if anything contradicts the restart. A
//! snapshot that was really fetched can be fetched again.

use kraftd_core::raft::{Loss, QuorumState, VoterNode};
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, Timestamp};

/// Whether a log that ends at `end` in the epoch `last` must restart at the snapshot, as in Java.
pub(crate) fn is_ahead(id: OffsetAndEpoch, last: Option<Epoch>, end: Offset) -> bool {
    match last {
        None => id.offset > end,
        Some(epoch) => id.epoch > epoch || (id.epoch == epoch && id.offset > end),
    }
}

/// The end of the log, and what the node knows about itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence<'a> {
    /// Exclusive.
    pub(crate) end: Offset,
    pub(crate) epoch: Option<Epoch>,
    /// Epoch and timestamp of the last batch with metadata records.
    pub(crate) newest: Option<(Epoch, Timestamp)>,
    pub(crate) node_id: Option<NodeId>,
    pub(crate) quorum_state: Option<&'a QuorumState>,
    /// The newest voter set of the log, else of the snapshot.
    pub(crate) voters: Option<&'a [VoterNode]>,
}

impl Evidence<'_> {
    fn is_only_voter(&self) -> bool {
        let Some(own) = self.node_id else {
            return false;
        };
        match (self.voters, self.quorum_state) {
            // The voter set is outdated if the node follows another one, or has lost records.
            (_, Some(state)) if state.leader.is_some_and(|leader| leader != own) => false,
            (_, Some(state)) if lacks_records(state) => false,
            (Some([voter]), _) => voter.key.id == own,
            (None, Some(state)) => state.voters == [own],
            _ => false,
        }
    }

    /// Why no restart can have left the snapshot `id` beside the log; `None` when one can have, or
    /// when the snapshot is not ahead. `covers` is the timestamp of its newest record.
    pub(crate) fn contradiction(&self, id: OffsetAndEpoch, covers: Timestamp) -> Option<String> {
        if !is_ahead(id, self.epoch, self.end) {
            let epoch = self.epoch.filter(|_| id.offset > self.end)?;
            return Some(format!("the log already has epoch {epoch} there"));
        }
        if let Some(state) = self.quorum_state.filter(|state| state.epoch < id.epoch) {
            return Some(format!("this node knows no epoch above {}", state.epoch));
        }
        if self.is_only_voter() {
            return Some("this node is the only voter, so no leader can have sent it".to_owned());
        }
        let (_, newest) = self.newest.filter(|(epoch, _)| *epoch == id.epoch)?;
        (covers < newest).then(|| {
            format!(
                "its newest record has the timestamp {} ms, but the log has records of that epoch \
                 with {} ms",
                covers.0, newest.0
            )
        })
    }
}

fn lacks_records(state: &QuorumState) -> bool {
    matches!(state.loss, Some(Loss::Records(..) | Loss::VoteAndRecords))
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::{ReplicaKey, Uuid};

    use super::*;

    #[test]
    fn follower_adopts_a_snapshot_from_its_time_as_the_only_voter() {
        let (id, directory) = (NodeId(2), Uuid::from_u128(7));
        let voters = [VoterNode {
            key: ReplicaKey { id, directory },
            endpoints: Vec::new(),
            kraft_versions: (0, 1),
        }];
        let snapshot = OffsetAndEpoch {
            offset: Offset(200),
            epoch: Epoch(9),
        };
        for (leader, loss, is_adopted) in [
            (Some(NodeId(1)), None, true),
            (None, Some(Loss::VoteAndRecords), true),
            (Some(id), None, false),
            (None, Some(Loss::Copied), false),
        ] {
            let state = QuorumState {
                epoch: Epoch(10),
                leader,
                loss,
                ..QuorumState::default()
            };
            let evidence = Evidence {
                end: Offset::ZERO,
                epoch: None,
                newest: None,
                node_id: Some(id),
                quorum_state: Some(&state),
                voters: Some(&voters),
            };
            let why = evidence.contradiction(snapshot, Timestamp(1));
            assert_eq!(why.is_none(), is_adopted, "{state:?}: {why:?}");
        }
    }
}
