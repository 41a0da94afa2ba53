//! The state of a voter that recovers.

use std::collections::{BTreeMap, BTreeSet};

use super::clocks::Clocks;
use super::loss::{Loss, Position, RecoveryOptions};
use super::survey::{Obstacle, RecoveryEvidence, Round};
use crate::raft::calls::Probe;
use crate::raft::log::Log;
use crate::raft::messages::{VoteRequest, VoterNode};
use crate::raft::output::{Peer, PeerName};
use crate::types::conflict::{HistoryConflict, Registration};
use crate::types::{Epoch, Instant, NodeId, Offset, ReplicaKey};

/// The loss, and the evidence that this process has collected.
#[derive(Debug, Default)]
pub(in crate::raft) struct Recovery {
    pub(in crate::raft) loss: Option<Loss>,
    /// See `histories.rs`.
    pub(in crate::raft) split: Option<HistoryConflict>,
    /// See `runs.rs`.
    pub(super) run_check: Option<RunCheck>,
    /// See [`crate::raft::QuorumState::history_of`].
    pub(in crate::raft) history_of: Option<NodeId>,
    /// See [`crate::raft::Input::BrokersWithReplicas`].
    pub(in crate::raft) holders: Option<Vec<Registration>>,
    /// The other voters whose last answer had a mark.
    pub(super) stopped_voters: Vec<NodeId>,
    /// Since when this process has had a mark without a reach.
    pub(super) undecided_since: Option<Instant>,
    pub(super) options: RecoveryOptions,
    /// See [`crate::raft::Boot::former_voters`]. Empty after the recovery.
    pub(in crate::raft) former_voters: Vec<VoterNode>,
    /// The last valid survey. Surveys are never stored.
    pub(super) survey: Option<RecoveryEvidence>,
    /// Why the newest survey elects no leader.
    pub(super) obstacle: Option<Obstacle>,
    /// Whether the own log reached the bar at the last check.
    pub(super) reached_bar: bool,
    pub(super) rounds: Rounds,
    pub(in crate::raft) clocks: Clocks,
    pub(super) first_start: FirstStart,
    /// The log end at the start, until it was compared with what the leader knows of this node.
    pub(super) unchecked_end: Option<Offset>,
    /// The epoch of a leader, with the log end that it reported.
    pub(in crate::raft) leader_end: Option<Position>,
    started: Instant,
    /// The last response of a leader.
    pub(in crate::raft) leader_seen: Option<Instant>,
    /// The probes that are not repeated before `next_probes`.
    pub(super) probed: BTreeSet<(PeerName, Probe)>,
    pub(super) next_probes: Instant,
    pub(super) reported: Option<Instant>,
}

impl Recovery {
    pub(in crate::raft) fn new(
        loss: Option<Loss>,
        options: RecoveryOptions,
        log_end: Offset,
        now: Instant,
    ) -> Self {
        let loss = match options.is_restored {
            true => Some(Loss::Copied.after(loss)),
            false => loss,
        };
        let seems_complete = matches!(loss, None | Some(Loss::Vote | Loss::Empty));
        Self {
            loss,
            options,
            unchecked_end: seems_complete.then_some(log_end),
            started: now,
            ..Self::default()
        }
    }

    pub(in crate::raft) fn is_active(&self) -> bool {
        self.loss.is_some() || self.unchecked_end.is_some()
    }

    /// `None` while this node neither votes nor counts.
    pub(super) fn bar(&self) -> Option<Position> {
        match (self.loss, &self.survey) {
            (None, _) => Some(Position::default()),
            (_, Some(survey)) => Some(survey.longest),
            (Some(Loss::Records(epoch, end)), None) => Some((epoch, end)),
            (Some(_), None) => None,
        }
    }

    pub(in crate::raft) fn supports(&self, log: Position) -> bool {
        self.bar().is_some_and(|bar| log >= bar)
    }

    /// Whether a candidate with this log may get a vote or pre-vote.
    pub(in crate::raft) fn allows_vote(&self, candidate: Position, pre_vote: bool) -> bool {
        match self.loss {
            Some(Loss::Empty) => pre_vote && candidate.1 == Offset::ZERO,
            _ => self.supports(candidate),
        }
    }

    pub(in crate::raft) fn is_unproven(&self) -> bool {
        self.survey.as_ref().is_some_and(|it| it.is_unproven)
    }

    /// Whether this node's epoch is at least every epoch that it has led.
    pub(in crate::raft) fn knows_epoch(&self) -> bool {
        self.loss == Some(Loss::Vote) || self.bar().is_some()
    }

    /// The log end that the leader of `epoch` reported to this process.
    pub(super) fn leader_end_in(&self, epoch: Epoch) -> Option<Offset> {
        let (reported_in, end) = self.leader_end?;
        (reported_in == epoch).then_some(end)
    }

    /// Whether `log` has a committed record that the leader of `epoch` appended after this process
    /// started.
    pub(in crate::raft) fn has_new_commit(&self, log: &Log, epoch: Epoch) -> bool {
        let is_committed = |end| log.high_watermark() > Some(end);
        log.last_epoch() == epoch && self.leader_end_in(epoch).is_some_and(is_committed)
    }

    /// The leader of `epoch` lacks commits of a voter whose log ends in `last`. Returns whether
    /// that is neither an accepted loss nor a known split.
    pub(super) fn is_new_split(&self, last: Epoch, epoch: Epoch) -> bool {
        epoch < last.least_jump() && self.split.is_none()
    }

    /// The time since the last response of a leader, or since the start.
    pub(super) fn waited_ms(&self, now: Instant) -> u64 {
        now.since(self.leader_seen.unwrap_or(self.started))
    }
}

#[derive(Debug, Default)]
pub(in crate::raft) struct Rounds {
    /// The number of the newest round.
    pub(super) number: u64,
    pub(super) open: Option<OpenRound>,
    pub(super) last: Option<Round>,
    pub(super) next_at: Instant,
    /// Since when the same controllers have been silent.
    pub(super) silent_since: Instant,
    /// The log in each voter's last request for a vote, and the time of the request.
    pub(super) heard: BTreeMap<NodeId, (Position, Instant)>,
}

#[derive(Debug)]
pub(super) struct OpenRound {
    pub(super) round: Round,
    /// The controllers without an answer yet, each with its key if it is a voter.
    pub(super) waiting: Vec<(Peer, Option<ReplicaKey>)>,
    /// The log in the pre-votes.
    pub(super) offered: Position,
    pub(super) deadline: Instant,
}

/// The evidence that this process has collected.
#[derive(Debug, Default)]
pub(in crate::raft) struct FirstStart {
    /// Voters that do not lead and have an empty log.
    pub(super) empty: BTreeSet<NodeId>,
    /// Voters whose last probe failed.
    pub(super) unreachable: BTreeSet<NodeId>,
    /// A voter reported records.
    pub(super) found_records: bool,
}

impl FirstStart {
    /// A voter that requests votes does not lead, and reports its log.
    pub(super) fn note(&mut self, request: &VoteRequest) {
        self.found_records |= request.last_offset > Offset::ZERO;
        self.empty.insert(request.candidate.id);
    }
}

/// The log of another voter, compared with the snapshot of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kinship {
    /// It is of the same run or of a later one, so this node cannot erase it.
    Fits,
    Empty,
    /// It is earlier, or its quorum has no place for this directory.
    Other,
}

/// What a voter on an unused directory has learned; see `runs.rs`.
#[derive(Debug, Default)]
pub(super) struct RunCheck {
    /// The last answer of each voter.
    pub(super) answers: BTreeMap<NodeId, Kinship>,
    pub(super) reported: Option<Instant>,
}

impl RunCheck {
    pub(super) fn with(&self, wanted: Kinship) -> Vec<NodeId> {
        let found = self.answers.iter().filter(|(_, kind)| **kind == wanted);
        found.map(|(id, _)| *id).collect()
    }
}
