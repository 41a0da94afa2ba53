//! How a leader ends its leadership.
//!
//! A fetch can commit the leader's removal, so a resignation can come in the middle of a handler.
//! The leader rejects its waiting requests at once, and from then on accepts no fetch and commits
//! nothing. The role changes when the handler has returned.

use std::cmp::Reverse;

use super::LeaderContext;
use super::state::{Leader, Resignation};
use crate::raft::log::Log;
use crate::raft::messages::{FetchRequest, FetchResponse, LeaderHint, RaftError, Response};
use crate::raft::step::Step;
use crate::types::{Instant, ReplicaKey};

impl Leader {
    /// Rejects the waiting fetches and voter changes. `hint` names the leader on a given listener.
    pub(in crate::raft) fn reject_waiting_requests(
        &mut self,
        hint: impl Fn(&str) -> LeaderHint,
        log: &Log,
        step: &mut Step,
    ) {
        for fetch in self.waiting_fetches.take_all() {
            let response =
                FetchResponse::empty(RaftError::NOT_LEADER, hint(&fetch.listener), log.start());
            step.reply(fetch.ticket, Response::Fetch(response));
        }
        std::mem::take(&mut self.voter_changes).reject_all(hint, step);
    }
}

impl LeaderContext<'_> {
    /// Ends the handler's access to the node. Returns the resignation that the handler has decided.
    pub(in crate::raft) fn take_resignation(self) -> Option<Resignation> {
        self.state.resignation.take()
    }

    pub(super) const fn has_resigned(&self) -> bool {
        self.state.resignation.is_some()
    }

    /// Stops acting as the leader. If a handler resigns twice, the first resignation counts.
    pub(in crate::raft) fn resign_with(&mut self, resignation: Resignation, step: &mut Step) {
        self.state.resignation.get_or_insert(resignation);

        let hint = |listener: &str| {
            self.voters
                .hint_as_leader(self.config, self.epoch, listener)
        };
        self.state.reject_waiting_requests(hint, self.log, step);
    }

    /// Resigns, and names the other voters as successors, the most caught up one first (KIP-595).
    pub(in crate::raft) fn resign(&mut self, step: &mut Step, why: &'static str) {
        let other_voters = self.voters.others(self.config.node.id);
        let mut preferred: Vec<ReplicaKey> = other_voters.map(|voter| voter.key).collect();
        preferred.sort_by_key(|voter| Reverse(self.state.progress.voter_end(*voter)));

        self.resign_with(Resignation::Standard { preferred, why }, step);
    }

    /// Resigns without a successor, so that all voters wait before the next election. The next
    /// leader may fail for the same reason, and elections must not follow each other too fast.
    pub(in crate::raft) fn resign_without_successor(&mut self, step: &mut Step) {
        // An empty list would start all elections at once.
        let preferred = vec![self.config.node];
        let why = "the state machine cannot continue";
        self.resign_with(Resignation::Standard { preferred, why }, step);
    }

    /// The sender of a valid fetch from the log end, if this leader avoids leading and should hand
    /// over to it (`extensions/avoidance.rs`).
    pub(super) fn willing_successor(
        &self,
        fetch: &FetchRequest,
        now: Instant,
    ) -> Option<ReplicaKey> {
        let wants_handover = self.extensions.wants_handover(now) && !self.has_resigned();
        if !wants_handover || fetch.declines_leadership {
            return None;
        }
        let voter = self.voters.find(fetch.replica)?.key;

        // A Java successor would not hold the replicas that have proven a loss. And only this
        // leader can complete its change of the voters.
        let has_unfinished_work =
            self.held.is_any_in_effect(now) || self.state.voter_changes.is_pending(now);

        // With the whole log committed, the handover drops no proposal, and the voter can win.
        let log_end = Some(self.log.end());
        let has_whole_log = self.state.progress.voter_end(voter) == log_end
            && self.high_watermark_in_epoch() == log_end;

        // A voter that accepts no connections could win, but no other voter could follow it.
        let is_reachable = self.calls.silent_since(voter.id).is_none();

        (!has_unfinished_work && has_whole_log && is_reachable).then_some(voter)
    }

    /// Whether a voter that prefers to lead must leave this leader in place
    /// (`extensions/preference.rs`).
    pub(super) fn wants_to_stay(&self, now: Instant) -> bool {
        self.extensions.prefers_leading()
            || self.held.is_any_in_effect(now)
            || self.owes_epoch_bump()
    }

    /// Whether this node leads without proof of a complete log, and has not yet committed a record
    /// of the epoch bump that such a leader must write (`extensions/recovery/`).
    pub(in crate::raft) fn owes_epoch_bump(&self) -> bool {
        self.state.is_unproven() && !self.extensions.has_new_commit(self.log, self.epoch)
    }
}
