//! The recovered state, and the role that a node starts with.

use super::election::vote::Votes;
use super::log::Log;
use super::messages::{ControlRecord, VoterNode};
use super::output::QuorumState;
use super::recovery::loss::RecoveryOptions;
use super::roles::{Candidate, Follower, Resigned, Role, Unattached};
use super::voters::Voters;
use crate::types::{Epoch, Instant, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Timestamp};

/// The state on disk, after recovery.
#[derive(Clone, Debug, Default)]
pub struct Boot {
    pub quorum_state: Option<QuorumState>,
    pub log_start: Offset,
    /// Exclusive.
    pub log_end: Offset,
    /// Each epoch of the log with its first offset, ascending.
    pub epochs: Vec<(Epoch, Offset)>,
    /// Complete snapshots. The bootstrap snapshot is never served.
    pub snapshots: Vec<OffsetAndEpoch>,
    /// Control records of the newest snapshot (offset -1 for the bootstrap snapshot) and of the
    /// log after it, ascending.
    pub control: Vec<(Offset, ControlRecord)>,
    /// The time of each leader change in the log, by epoch.
    pub epoch_start_times: Vec<(Epoch, Timestamp)>,
    /// The voters that the node knew before a repair shortened its log.
    pub former_voters: Vec<VoterNode>,
    /// The time of the newest record; 0 without one.
    pub written: Timestamp,
    /// The high watermark that was stored last. The log reaches it.
    pub commit: Option<OffsetAndEpoch>,
    /// The log is only the snapshot that `move` or `recover` has written.
    pub is_unused: bool,
    /// `None` for a node that never becomes a voter: it has no promise to recover.
    pub recovery: Option<RecoveryOptions>,
}

impl Boot {
    /// The duration of each leadership of `node` since the newest snapshot, the oldest first.
    pub(super) fn terms_ms(&self, node: NodeId) -> Vec<u64> {
        let leaders = self.control.iter().filter_map(|(_, record)| match record {
            ControlRecord::LeaderChange { leader, .. } => Some(*leader),
            _ => None,
        });
        // Both lists end with the last leader change of the log.
        let (mut end, mut terms) = (self.written, Vec::new());
        for (leader, (_, birth)) in leaders.rev().zip(self.epoch_start_times.iter().rev()) {
            let ms = u64::try_from(end.0.saturating_sub(birth.0)).unwrap_or(0);
            terms.extend((leader == node).then_some(ms));
            end = *birth;
        }
        terms.reverse();
        terms
    }
}

/// Selects the first role.
pub(super) struct Start<'a> {
    pub(super) own: ReplicaKey,
    pub(super) log: &'a Log,
    pub(super) voters: &'a Voters,
    pub(super) is_eligible: bool,
    pub(super) election_deadline: Instant,
    pub(super) fetch_deadline: Instant,
    pub(super) resigned_deadline: Instant,
}

impl Start<'_> {
    /// The first epoch and role (KIP-595).
    ///
    /// A former leader becomes resigned and never leads the same epoch again: a crash may have lost
    /// records that observers have. New records of the same epoch at these offsets could not be
    /// told apart from them.
    pub(super) fn role(&self, disk: QuorumState) -> (Epoch, Role) {
        let log_epoch = self.log.last_epoch();
        if disk.epoch < log_epoch {
            return (log_epoch, self.unattached(None, None));
        }
        if disk.leader == Some(self.own.id) {
            let role = Resigned::new(self.resigned_deadline, Vec::new());
            return (disk.epoch, Role::Resigned(role));
        }
        // If the epoch has records, another node has won the election.
        let is_open = disk.epoch > log_epoch && self.is_eligible;
        if is_open && disk.voted.is_some_and(|voted| voted.names(self.own)) {
            let role = Candidate::new(Votes::of(self.own.id), self.election_deadline);
            return (disk.epoch, Role::Candidate(role));
        }
        let endpoints = disk.leader.map_or(&[][..], |id| self.voters.endpoints(id));
        let role = match disk.leader {
            Some(leader) if !endpoints.is_empty() => Role::Follower(Follower::new(
                leader,
                endpoints.to_vec(),
                disk.voted,
                self.fetch_deadline,
            )),
            leader => self.unattached(leader, disk.voted),
        };
        (disk.epoch, role)
    }

    fn unattached(&self, leader: Option<NodeId>, voted: Option<ReplicaKey>) -> Role {
        Role::Unattached(Unattached {
            leader,
            voted,
            deadline: self.election_deadline,
        })
    }
}
