//! Applies the decisions of a voter that prefers or avoids leading.

use crate::raft::calls::Call;
use crate::raft::extensions::preference::{TakeoverAction, TakeoverConditions};
use crate::raft::machine::Raft;
use crate::raft::messages::{FetchResponse, VoteResponse};
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::ReplicaKey;

impl Raft {
    /// Whether this node leads only if no other voter can (`kraftd.leadership=avoid`).
    pub const fn avoids_leading(&self) -> bool {
        self.extensions.avoidance.is_enabled()
    }

    /// Whether this node takes over from a leader without the same preference
    /// (`kraftd.leadership=prefer`).
    pub const fn prefers_leading(&self) -> bool {
        self.extensions.prefers_leading()
    }

    /// Whether the state machine has reported [`crate::raft::Input::CaughtUp`].
    pub const fn has_caught_up(&self) -> bool {
        self.extensions.preference.has_caught_up()
    }

    /// A leader that avoids leading resigns in favour of `successor`, which has the whole log.
    pub(in crate::raft) fn hand_over(&mut self, successor: ReplicaKey, step: &mut Step) {
        let avoidance = &mut self.extensions.avoidance;
        avoidance.on_resigned_for_successor(&self.config, step.now.instant);

        let preferred = vec![successor];
        let why = "it avoids leading, and another voter has caught up";
        self.transition(step, Transition::Resigned { preferred }, why);
    }

    /// This follower has accepted a fetch response, which can start or continue a takeover.
    pub(in crate::raft) fn continue_takeover(&mut self, response: &FetchResponse, step: &mut Step) {
        let conditions = TakeoverConditions {
            is_healthy_voter: self.is_eligible() && !self.extensions.recovery.is_active(),
            has_leader_connected: self.extensions.announced_epoch == Some(self.epoch),
        };

        let (extensions, state, calls) = self.lend_extensions();
        let preference = &mut extensions.preference;
        let action = preference.on_fetch_response(state, conditions, response, calls, step);
        self.apply_takeover_action(action, step);
    }

    pub(in crate::raft) fn on_takeover_poll_response(
        &mut self,
        call: Call,
        response: &VoteResponse,
    ) {
        let (extensions, state, _) = self.lend_extensions();
        extensions
            .preference
            .on_takeover_poll_response(state, call, response);
    }

    /// Ends a takeover whose stage has timed out, or whose leader is gone.
    pub(super) fn advance_takeover(&mut self, step: &mut Step) {
        let (extensions, state, _) = self.lend_extensions();
        let action = extensions
            .preference
            .advance_takeover(state, step.now.instant);
        self.apply_takeover_action(action, step);
    }

    fn apply_takeover_action(&mut self, action: TakeoverAction, step: &mut Step) {
        // The pre-vote is skipped, because the voters with a working leader would reject it.
        if action == TakeoverAction::BecomeCandidate && self.is_eligible() {
            self.transition(step, Transition::Candidate, "it prefers to lead");
        }
    }
}
