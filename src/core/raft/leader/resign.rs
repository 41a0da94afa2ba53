//! How a leader ends its leadership.
//!
//! A fetch can commit the leader's removal, so a resignation can come in the middle of a rule. The
//! leader rejects its waiting requests at once, and from then on accepts no fetch and commits
//! nothing. The role changes when the rule has returned.

use super::AsLeader;
use super::state::{Leader, Resignation};
use crate::raft::log::Log;
use crate::raft::messages::{FetchRequest, FetchResponse, LeaderHint, RaftError, Response};
use crate::raft::step::Step;
use crate::types::{Instant, ReplicaKey};

impl Leader {
    /// Rejects all waiting requests. `hint` names the leader on a listener.
    pub(in crate::raft) fn reject_waiting(
        &mut self,
        hint: impl Fn(&str) -> LeaderHint,
        log: &Log,
        step: &mut Step,
    ) {
        for waiter in self.waiters.take_all() {
            let response =
                FetchResponse::empty(RaftError::NOT_LEADER, hint(&waiter.listener), log.start());
            step.reply(waiter.ticket, Response::Fetch(response));
        }
        std::mem::take(&mut self.change).abandon(hint, step);
    }
}

impl AsLeader<'_> {
    /// Returns the parts to the node, with the role change that is due.
    pub(in crate::raft) fn finish(self) -> Option<Resignation> {
        self.state.resignation.take()
    }

    pub(super) const fn has_resigned(&self) -> bool {
        self.state.resignation.is_some()
    }

    /// The first resignation counts.
    pub(in crate::raft) fn resign_with(&mut self, resignation: Resignation, step: &mut Step) {
        self.state.resignation.get_or_insert(resignation);
        let hint = |listener: &str| {
            self.voters
                .hint_as_leader(self.config, self.epoch, listener)
        };
        self.state.reject_waiting(hint, self.log, step);
    }

    /// Resigns in favour of the most caught up voters.
    pub(in crate::raft) fn resign(&mut self, step: &mut Step, why: &'static str) {
        let others = self.voters.others(self.config.node.id);
        let mut preferred: Vec<ReplicaKey> = others.map(|node| node.key).collect();
        preferred.sort_by_key(|key| std::cmp::Reverse(self.state.progress.voter_end(*key)));
        self.resign_with(Resignation::Plain { preferred, why }, step);
    }

    /// Resigns without a successor, so that all voters wait before the next election. The next
    /// leader may fail for the same reason, and elections must not follow each other too fast.
    pub(in crate::raft) fn resign_without_successor(&mut self, step: &mut Step) {
        // An empty list would start all elections at once.
        let preferred = vec![self.config.node];
        let why = "the state machine cannot continue";
        self.resign_with(Resignation::Plain { preferred, why }, step);
    }

    /// The sender of a valid fetch from the end of the log, if it should take over from a leader
    /// that avoids leading (`avoid.rs`).
    pub(super) fn willing_successor(
        &self,
        fetch: &FetchRequest,
        now: Instant,
    ) -> Option<ReplicaKey> {
        if !self.avoidance.wants_handover(now) || fetch.declines_leadership || self.has_resigned() {
            return None;
        }
        let voter = self.voters.find(fetch.replica)?.key;
        // Only this leader can report a loss that a replica has proven to it.
        let is_needed = self.state.proven_loss().is_some() || self.state.change.is_pending(now);
        let has_all = self.state.progress.voter_end(voter) == Some(self.log.end())
            && self.committed_in_epoch() == Some(self.log.end());
        // A voter that accepts no connections could win, but no other one could follow it.
        let is_reachable = self.calls.silent_since(voter.id).is_none();
        (!is_needed && has_all && is_reachable).then_some(voter)
    }

    /// Whether no voter should take over from this leader (`prefer.rs`).
    pub(super) fn wants_to_stay(&self) -> bool {
        self.preference.is_on || self.state.proven_loss().is_some() || self.owes_gap()
    }

    /// Whether this node leads without proof, and has committed no record of its gap yet.
    pub(in crate::raft) fn owes_gap(&self) -> bool {
        self.state.is_unproven() && !self.recovery.has_new_commit(self.log, self.epoch)
    }
}
