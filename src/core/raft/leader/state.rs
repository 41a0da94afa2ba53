//! The state of the leader role. It ends with the leadership.

use super::check_quorum::CheckQuorum;
use super::claims::StaticVoterClaims;
use super::known_commits::KnownCommits;
use super::progress::ReplicaProgress;
use super::stream::WriteStream;
use super::waiters::WaitingFetches;
use crate::raft::config::RaftConfig;
use crate::raft::election::vote::VoteTally;
use crate::raft::log::Log;
use crate::raft::voters::Voters;
use crate::raft::voters::change::VoterChanges;
use crate::types::{Instant, NodeId, Offset, ReplicaKey};

/// A write of the leader can need this many fsyncs, as when it begins a segment, while the same
/// write of a follower needs only one. So only a disk that is this much slower counts as slow.
const FSYNCS_PER_WRITE_MAX: u64 = 8;

/// The state of the leader of the current epoch.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct Leader {
    /// The voters that have elected this leader.
    pub(super) granting_voters: Vec<NodeId>,
    /// The first offset of the epoch, once its LeaderChange record is appended.
    pub(super) epoch_start: Option<Offset>,
    /// Whether the first batch of the epoch is committed, so that the state machine may propose.
    pub(super) has_committed_in_epoch: bool,
    pub(super) progress: ReplicaProgress,
    pub(super) waiting_fetches: WaitingFetches,
    pub(super) check_quorum: CheckQuorum,
    pub(in crate::raft) voter_changes: VoterChanges,
    /// Set from the decision to resign until the handler that has made it returns.
    pub(super) resignation: Option<Resignation>,

    // The remaining fields belong to kraftd's additions.
    /// Whether a voter that has lost data, and has no proof of the complete log, voted for it.
    is_unproven: bool,
    /// The log end when a replica from a later epoch first claimed records that this leader lacks.
    pub(super) end_at_later_claim: Option<Offset>,
    /// How long the last commit took that the other voters completed before the local disk.
    pub(super) commit_without_disk_ms: u64,
    pub(super) write_stream: WriteStream,
    pub(super) directory_claims: StaticVoterClaims,
    pub(in crate::raft) known_commits: KnownCommits,
}

/// A leader's decision to resign. It is the only role change that the leader's handlers can cause.
#[derive(Clone, Debug)]
pub(in crate::raft) enum Resignation {
    /// The leader names these successors in EndQuorumEpoch, and logs the reason `why`.
    Standard {
        preferred: Vec<ReplicaKey>,
        why: &'static str,
    },
    /// The leader avoids leading, and this voter has caught up.
    Handover(ReplicaKey),
}

impl Leader {
    pub(in crate::raft) fn new(
        votes: VoteTally,
        config: &RaftConfig,
        voters: &Voters,
        now: Instant,
    ) -> Self {
        let mut check_quorum = CheckQuorum::new(config.fetch_timeout_ms);
        let other_voters = voters.others(config.node.id).map(|voter| voter.key.id);
        check_quorum.set_voters(other_voters, voters.find(config.node).is_some(), now);

        Self {
            granting_voters: votes.granted,
            check_quorum,
            is_unproven: votes.has_unproven_vote,
            ..Self::default()
        }
    }

    /// The first offset of the epoch, once its LeaderChange record is appended.
    pub(in crate::raft) const fn epoch_start(&self) -> Option<Offset> {
        self.epoch_start
    }

    /// Whether this node leads without proof that its log has all committed records.
    pub(in crate::raft) const fn is_unproven(&self) -> bool {
        self.is_unproven
    }

    pub(in crate::raft) const fn progress(&self) -> &ReplicaProgress {
        &self.progress
    }

    /// Whether a record of this leader's epoch is committed.
    pub(in crate::raft) const fn has_committed_in_epoch(&self) -> bool {
        self.has_committed_in_epoch
    }

    /// A request other than a fetch has shown that `voter` follows this leader.
    pub(in crate::raft) fn on_voter_contact(&mut self, voter: NodeId, now: Instant) {
        self.check_quorum.on_contact(voter, now);
    }

    /// Lets no voter count as silent before `at`, because the voters cannot fetch earlier.
    pub(in crate::raft) fn expect_fetches_from(&mut self, at: Instant) {
        self.check_quorum.expect_fetches_from(at);
    }

    /// Adapts the replication state and the check of the quorum to a new voter set.
    pub(in crate::raft) fn on_voters_changed(
        &mut self,
        voters: &Voters,
        local_key: ReplicaKey,
        now: Instant,
    ) {
        self.progress.update_voters(voters.nodes(), local_key);

        let other_voters = voters.others(local_key.id).map(|voter| voter.key.id);
        self.check_quorum
            .set_voters(other_voters, voters.find(local_key).is_some(), now);
    }

    /// The high watermark, once this leader has committed a record of its epoch. Until then, other
    /// nodes may know a higher one, and Kafka's nodes stop if it decreases (KIP-595).
    pub(in crate::raft) fn high_watermark_in_epoch(&self, log: &Log) -> Option<Offset> {
        if self.has_committed_in_epoch {
            log.high_watermark()
        } else {
            None
        }
    }

    /// When the leader's next timer expires, apart from [`Self::slow_disk_deadline`].
    pub(in crate::raft) fn deadline(&self) -> Instant {
        self.waiting_fetches
            .deadline()
            .min(self.check_quorum.deadline())
            .min(self.voter_changes.pending_deadline())
            .min(self.voter_changes.update_deadline())
    }

    /// When this leader resigns because its disk is much slower than those of the other voters.
    pub(in crate::raft) fn slow_disk_deadline(&self, log: &Log, config: &RaftConfig) -> Instant {
        let Some(waiting_since) = log.writes().waiting_since() else {
            return Instant::NEVER;
        };

        // A successor is better only if the other voters have committed without the local disk.
        let are_others_faster = log.high_watermark() > Some(log.durable_end());
        if !self.has_committed_in_epoch || !are_others_faster {
            return Instant::NEVER;
        }

        let limit_ms = FSYNCS_PER_WRITE_MAX * self.commit_without_disk_ms;
        waiting_since.plus_ms(limit_ms.max(config.fetch_timeout_ms))
    }
}
