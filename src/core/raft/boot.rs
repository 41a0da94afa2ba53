//! The state that a node finds on its disk, and the role that it starts with.

use super::election::vote::VoteTally;
use super::loss::RecoveryOptions;
use super::machine::Raft;
use super::messages::{ControlRecord, VoterNode};
use super::output::QuorumState;
use super::roles::{Candidate, Follower, Resigned, Role, Unattached};
use crate::types::{Epoch, Instant, NodeId, Offset, OffsetAndEpoch, Timestamp};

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

impl Raft {
    /// Sets the first epoch and role from the election state on disk (KIP-595).
    pub(super) fn restore_role(&mut self, mut stored: QuorumState, now: Instant) {
        stored.epoch = stored.epoch.max(Epoch(0));

        // The epoch is set first, because eligibility and the deadlines depend on it.
        self.epoch = stored.epoch.max(self.log.last_epoch());
        let election_deadline = self.draw_election_deadline(now);
        self.role = self.initial_role(&stored, election_deadline, now);
    }

    fn initial_role(&self, stored: &QuorumState, election_deadline: Instant, now: Instant) -> Role {
        let local_key = self.config.node;
        let unattached = |leader, voted| {
            Role::Unattached(Unattached {
                leader,
                voted,
                deadline: election_deadline,
            })
        };

        // An election state that is older than the log says nothing about the log's epoch.
        let log_epoch = self.log.last_epoch();
        if stored.epoch < log_epoch {
            return unattached(None, None);
        }

        // A former leader never leads the same epoch again. A crash may have lost records that
        // other replicas have, and new records of the same epoch at these offsets could not be
        // told apart from them.
        if stored.leader == Some(local_key.id) {
            let deadline = self.resigned_deadline(election_deadline, now);
            return Role::Resigned(Resigned::new(deadline, Vec::new()));
        }

        // A candidate continues its election, unless the log has records of that epoch: then
        // another node has won it.
        let was_candidate = stored.voted.is_some_and(|voted| voted.names(local_key));
        if was_candidate && stored.epoch > log_epoch && self.is_eligible() {
            let votes = VoteTally::with_local_vote(local_key.id);
            return Role::Candidate(Candidate::new(votes, election_deadline));
        }

        // The file has no endpoints, so a node can follow its leader only if the voter set has
        // them.
        match stored.leader {
            Some(leader) if !self.voters.endpoints(leader).is_empty() => {
                let endpoints = self.voters.endpoints(leader).to_vec();
                let deadline = self.fetch_deadline(now);
                Role::Follower(Follower::new(leader, endpoints, stored.voted, deadline))
            }
            leader => unattached(leader, stored.voted),
        }
    }
}
