//! The state of a leader. It ends with the leadership.

use super::claims::Identities;
use super::contact::Contact;
use super::progress::Progress;
use super::stream::Stream;
use super::waiters::Waiters;
use crate::raft::config::RaftConfig;
use crate::raft::election::vote::Votes;
use crate::raft::log::Log;
use crate::raft::recovery::loss::ProvenLoss;
use crate::raft::voters::Voters;
use crate::raft::voters::change::VoterChange;
use crate::types::{Instant, NodeId, Offset, ReplicaKey};

/// One write can have this many syncs, as when it begins a segment, and a follower's only one.
const SYNCS_PER_WRITE_MAX: u64 = 8;

#[derive(Clone, Debug)]
pub(in crate::raft) struct Leader {
    /// The voters that elected it.
    pub(super) granted: Vec<NodeId>,
    /// See [`crate::raft::Raft::leads_unproven`].
    is_unproven: bool,
    proven_loss: Option<ProvenLoss>,
    /// First offset of the epoch, once its control batch is appended.
    pub(super) epoch_start: Option<Offset>,
    /// Set once the state machine is notified, after the epoch's control batch is committed.
    pub(super) announced: bool,
    /// How long the last commit took that did not wait for this node's disk.
    pub(super) others_commit_ms: u64,
    pub(super) progress: Progress,
    pub(super) waiters: Waiters,
    pub(in crate::raft) stream: Stream,
    pub(super) contact: Contact,
    pub(super) identities: Identities,
    pub(in crate::raft) change: VoterChange,
    /// Set from the decision to resign until the rule returns.
    pub(super) resignation: Option<Resignation>,
}

/// The only role change that a rule of the leader can cause.
#[derive(Clone, Debug)]
pub(in crate::raft) enum Resignation {
    /// In favour of these voters.
    Plain {
        preferred: Vec<ReplicaKey>,
        why: &'static str,
    },
    /// This node avoids leading, and this voter has caught up.
    Handover(ReplicaKey),
}

impl Leader {
    pub(in crate::raft) fn new(
        votes: Votes,
        config: &RaftConfig,
        voters: &Voters,
        now: Instant,
    ) -> Self {
        let own = config.node;
        let mut contact = Contact::new(config.fetch_timeout_ms);
        let others = voters.others(own.id).map(|node| node.key.id);
        contact.set_voters(others, voters.find(own).is_some(), now);
        Self {
            granted: votes.granted,
            is_unproven: votes.is_unproven,
            proven_loss: None,
            epoch_start: None,
            announced: false,
            others_commit_ms: 0,
            progress: Progress::default(),
            waiters: Waiters::default(),
            stream: Stream::default(),
            contact,
            identities: Identities::default(),
            change: VoterChange::default(),
            resignation: None,
        }
    }

    pub(in crate::raft) const fn epoch_start(&self) -> Option<Offset> {
        self.epoch_start
    }

    pub(in crate::raft) const fn is_unproven(&self) -> bool {
        self.is_unproven
    }

    pub(in crate::raft) const fn proven_loss(&self) -> Option<ProvenLoss> {
        self.proven_loss
    }

    pub(in crate::raft) const fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Whether a record of its epoch is committed.
    pub(in crate::raft) const fn is_announced(&self) -> bool {
        self.announced
    }

    /// Keeps the proof of the largest loss. Returns whether that is `loss`.
    pub(in crate::raft) fn note_loss(&mut self, loss: ProvenLoss) -> bool {
        let is_largest = self
            .proven_loss
            .is_none_or(|it| it.committed < loss.committed);
        if is_largest {
            self.proven_loss = Some(loss);
        }
        is_largest
    }

    /// The records of this replica belong to another history.
    pub(in crate::raft) fn forget_loss_of(&mut self, replica: NodeId) {
        self.proven_loss.take_if(|loss| loss.replica == replica);
    }

    /// A request other than a fetch proves that a voter follows this leader.
    pub(in crate::raft) fn note_contact(&mut self, id: NodeId, now: Instant) {
        self.contact.fetched(id, now);
    }

    /// The voters cannot fetch before `at`.
    pub(in crate::raft) fn expect_fetches_from(&mut self, at: Instant) {
        self.contact.expect_from(at);
    }

    pub(in crate::raft) fn voters_changed(
        &mut self,
        voters: &Voters,
        own: ReplicaKey,
        now: Instant,
    ) {
        self.progress.update_voters(voters.nodes(), own);
        let others = voters.others(own.id).map(|node| node.key.id);
        self.contact
            .set_voters(others, voters.find(own).is_some(), now);
    }

    /// The high watermark, once it is in this epoch. Before, others may know a higher one, and
    /// Kafka's nodes stop if it decreases (KIP-595).
    pub(in crate::raft) fn committed(&self, log: &Log) -> Option<Offset> {
        log.high_watermark().filter(|_| self.announced)
    }

    /// The next timer, apart from [`Self::handover_deadline`].
    pub(in crate::raft) fn deadline(&self) -> Instant {
        self.waiters
            .deadline()
            .min(self.contact.deadline())
            .min(self.change.deadline())
            .min(self.change.move_deadline())
    }

    /// When this leader resigns because of its disk; see `slow_disk.rs`.
    pub(in crate::raft) fn handover_deadline(&self, log: &Log, config: &RaftConfig) -> Instant {
        let Some(since) = log.writes().waiting_since() else {
            return Instant::NEVER;
        };
        if !self.announced || log.high_watermark() <= Some(log.durable_end()) {
            return Instant::NEVER;
        }
        let limit_ms = SYNCS_PER_WRITE_MAX * self.others_commit_ms;
        since.plus_ms(limit_ms.max(config.fetch_timeout_ms))
    }
}
