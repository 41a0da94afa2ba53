//! Decides whether a snapshot that is ahead of the log may replace the log.
//!
//! If a follower's log cannot be continued from the leader's log, the follower fetches the leader's
//! snapshot, renames it to its final name and starts an empty log after it (KIP-630). A crash
//! before that last step leaves a complete snapshot beside a log that ends earlier or has an older
//! epoch. The next start then completes the step, which drops the log.
//!
//! A renamed or copied snapshot, and a log that lost records, look the same. So the start refuses
//! the directory if any evidence says that the snapshot was not fetched. That is the safe choice,
//! because a snapshot that really was fetched can be fetched again.

use kraftd_core::raft::{Loss, QuorumState, VoterNode};
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, Timestamp};

/// Whether the snapshot `id` is ahead of the log, so that the log must be dropped and continue from
/// the snapshot's end. The Java controller has the same rule.
pub(crate) fn is_snapshot_ahead(
    id: OffsetAndEpoch,
    last_epoch: Option<Epoch>,
    log_end: Offset,
) -> bool {
    match last_epoch {
        None => id.offset > log_end,
        Some(epoch) => id.epoch > epoch || (id.epoch == epoch && id.offset > log_end),
    }
}

/// The facts about the log and the node that can show that a snapshot was not fetched from a
/// leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RestartEvidence<'a> {
    /// The log end offset, which is exclusive.
    pub(crate) log_end: Offset,
    /// The epoch of the last batch in the log.
    pub(crate) last_epoch: Option<Epoch>,
    /// The epoch and timestamp of the last batch with metadata records.
    pub(crate) last_data_batch: Option<(Epoch, Timestamp)>,
    pub(crate) node_id: Option<NodeId>,
    pub(crate) quorum_state: Option<&'a QuorumState>,
    /// The newest voter set in the log, or the snapshot's voter set if the log has none.
    pub(crate) voters: Option<&'a [VoterNode]>,
}

impl RestartEvidence<'_> {
    fn is_only_voter(&self) -> bool {
        let Some(local_id) = self.node_id else {
            return false;
        };
        match (self.voters, self.quorum_state) {
            // The voter set is outdated if this node follows another node, or has lost records.
            (_, Some(state)) if state.leader.is_some_and(|leader| leader != local_id) => false,
            (_, Some(state)) if lacks_records(state) => false,
            (Some([voter]), _) => voter.key.id == local_id,
            (None, Some(state)) => state.voters == [local_id],
            _ => false,
        }
    }

    /// Returns the reason why the snapshot `id` cannot have been fetched from a leader just before
    /// a crash. `None` if it can have been, or if the log contains the snapshot's end.
    /// `snapshot_timestamp` is the timestamp of the snapshot's newest record.
    pub(crate) fn reason_not_fetched(
        &self,
        id: OffsetAndEpoch,
        snapshot_timestamp: Timestamp,
    ) -> Option<String> {
        if !is_snapshot_ahead(id, self.last_epoch, self.log_end) {
            // The snapshot reaches beyond the end of a log that already has a newer epoch.
            if let Some(epoch) = self.last_epoch
                && id.offset > self.log_end
            {
                return Some(format!("the log already has epoch {epoch} there"));
            }
            return None;
        }

        // A node enters the epoch of a leader before it fetches from that leader.
        if let Some(state) = self.quorum_state.filter(|state| state.epoch < id.epoch) {
            return Some(format!("this node knows no epoch above {}", state.epoch));
        }
        if self.is_only_voter() {
            return Some("this node is the only voter, so no leader can have sent it".to_owned());
        }

        // If the snapshot has the same epoch as the log's last data batch, it covers later records,
        // so its timestamp cannot be older than that batch's.
        let (_, log_timestamp) = self
            .last_data_batch
            .filter(|(epoch, _)| *epoch == id.epoch)?;
        (snapshot_timestamp < log_timestamp).then(|| {
            format!(
                "its newest record has the timestamp {} ms, but the log has records of that epoch \
                 with {} ms",
                snapshot_timestamp.0, log_timestamp.0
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
            let evidence = RestartEvidence {
                log_end: Offset::ZERO,
                last_epoch: None,
                last_data_batch: None,
                node_id: Some(id),
                quorum_state: Some(&state),
                voters: Some(&voters),
            };
            let why = evidence.reason_not_fetched(snapshot, Timestamp(1));
            assert_eq!(why.is_none(), is_adopted, "{state:?}: {why:?}");
        }
    }
}
