//! The state that a node finds on its disk, and the role that it starts with.

use super::election::vote::VoteTally;
use super::log::Log;
use super::loss::RecoveryOptions;
use super::messages::{ControlRecord, VoterNode};
use super::output::QuorumState;
use super::roles::{Candidate, Follower, Resigned, Role, Unattached};
use super::voters::Voters;
use crate::types::{Epoch, Instant, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Timestamp};

/// The state of the metadata log directory at startup, after the storage has checked and repaired
/// it.
#[derive(Clone, Debug, Default)]
pub struct Boot {
    /// The stored epoch, leader and vote; `None` if the directory has none.
    pub quorum_state: Option<QuorumState>,
    pub log_start: Offset,
    /// The offset after the last record.
    pub log_end: Offset,
    /// Each epoch of the log with its first offset, ascending.
    pub epochs: Vec<(Epoch, Offset)>,
    /// The ids of the complete snapshots. The bootstrap snapshot is never served to other nodes.
    pub snapshots: Vec<OffsetAndEpoch>,
    /// Control records of the newest snapshot (offset -1 for the bootstrap snapshot) and of the
    /// log after it, ascending.
    pub control: Vec<(Offset, ControlRecord)>,
    /// The epoch and the timestamp of each LeaderChange record in the log, ascending.
    pub epoch_start_times: Vec<(Epoch, Timestamp)>,
    /// The voters that the node knew before a repair shortened its log.
    pub former_voters: Vec<VoterNode>,
    /// The timestamp of the newest record; 0 if the log has no record.
    pub written: Timestamp,
    /// The high watermark that the node stored last. The log contains all records below it.
    pub commit: Option<OffsetAndEpoch>,
    /// Whether the log is only the snapshot that `kraftd move` or `kraftd recover` has written.
    pub is_unused: bool,
    /// The operator's options for a recovery from data loss. `None` for a node that can never
    /// become a voter, and so has no votes or acknowledgements to lose.
    pub recovery: Option<RecoveryOptions>,
}

impl Boot {
    /// How long `node` led each time since the newest snapshot, the oldest leadership first.
    pub(super) fn leadership_durations_ms(&self, node: NodeId) -> Vec<u64> {
        let leaders = self.control.iter().filter_map(|(_, record)| match record {
            ControlRecord::LeaderChange { leader, .. } => Some(*leader),
            _ => None,
        });

        // Both lists end with the last leader change of the log, so they are paired from the end.
        let mut durations_ms = Vec::new();
        let mut end = self.written;
        for (leader, (_, start)) in leaders.rev().zip(self.epoch_start_times.iter().rev()) {
            if leader == node {
                durations_ms.push(u64::try_from(end.0.saturating_sub(start.0)).unwrap_or(0));
            }
            end = *start;
        }

        durations_ms.reverse();
        durations_ms
    }
}

/// The inputs for the selection of a node's role at startup.
pub(super) struct InitialRole<'a> {
    pub(super) local_key: ReplicaKey,
    pub(super) log: &'a Log,
    pub(super) voters: &'a Voters,
    /// Whether this node may become the leader.
    pub(super) is_eligible: bool,
    pub(super) election_deadline: Instant,
    pub(super) fetch_deadline: Instant,
    pub(super) resigned_deadline: Instant,
}

impl InitialRole<'_> {
    /// Selects the first epoch and role from the stored election state (KIP-595).
    pub(super) fn select(&self, stored: QuorumState) -> (Epoch, Role) {
        // An election state that is older than the log says nothing about the log's epoch.
        let log_epoch = self.log.last_epoch();
        if stored.epoch < log_epoch {
            return (log_epoch, self.unattached(None, None));
        }

        // A former leader never leads the same epoch again. A crash may have lost records that
        // other replicas have, and new records of the same epoch at these offsets could not be
        // told apart from them.
        if stored.leader == Some(self.local_key.id) {
            let resigned = Resigned::new(self.resigned_deadline, Vec::new());
            return (stored.epoch, Role::Resigned(resigned));
        }

        // A candidate continues its election, unless the log has records of that epoch: then
        // another node has won it.
        let was_candidate = stored
            .voted
            .is_some_and(|voted| voted.names(self.local_key));
        if was_candidate && stored.epoch > log_epoch && self.is_eligible {
            let votes = VoteTally::with_local_vote(self.local_key.id);
            let candidate = Candidate::new(votes, self.election_deadline);
            return (stored.epoch, Role::Candidate(candidate));
        }

        // The file has no endpoints, so a node can follow its leader only if the voter set has
        // them.
        let endpoints = stored
            .leader
            .map_or(&[][..], |leader| self.voters.endpoints(leader));
        let role = match stored.leader {
            Some(leader) if !endpoints.is_empty() => Role::Follower(Follower::new(
                leader,
                endpoints.to_vec(),
                stored.voted,
                self.fetch_deadline,
            )),
            leader => self.unattached(leader, stored.voted),
        };
        (stored.epoch, role)
    }

    fn unattached(&self, leader: Option<NodeId>, voted: Option<ReplicaKey>) -> Role {
        Role::Unattached(Unattached {
            leader,
            voted,
            deadline: self.election_deadline,
        })
    }
}
