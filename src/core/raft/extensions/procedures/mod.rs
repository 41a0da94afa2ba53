//! The sequences in which the result of an extension changes the role or the epoch.
//!
//! This is the only part of `extensions/` that has the whole state machine. Each result is applied
//! at once, and never queued: whether this node may lead between two results decides its role.

mod conflict;
mod leadership;
mod probes;
mod recovery;
mod status;

use crate::raft::machine::Raft;
use crate::raft::step::Step;

impl Raft {
    /// The first step of the process, before any election.
    pub(in crate::raft) fn start_extensions(&mut self, step: &mut Step) {
        let now = step.now.instant;

        let (extensions, state, _) = self.lend_extensions();
        extensions
            .conflicts
            .log_conflict("this node has stored evidence of the conflict");
        extensions.preference.back_off_after_crashes(state, now);

        self.advance_recovery(step);

        let (extensions, state, _) = self.lend_extensions();
        extensions.discovery.start(state, now);
    }

    /// Lets each extension act on what the step has changed, and on the time. The election state is
    /// not being written.
    pub(in crate::raft) fn advance_extensions(&mut self, step: &mut Step) {
        // Recovery comes first, because it decides whether this node may lead.
        self.advance_recovery(step);

        // A takeover may start a candidacy, and does so only from a durable state.
        if self.is_state_durable() {
            self.advance_takeover(step);
        }

        let (extensions, state, calls) = self.lend_extensions();
        let has_discovery_ended = extensions.discovery.advance(state, calls, step);
        if has_discovery_ended {
            self.start_election_if_only_voter(step);
        }

        // A voter with a conflicting log decides after a timeout that the whole quorum must halt.
        let (extensions, state, _) = self.lend_extensions();
        extensions.conflicts.decide_halt_scope(state, None, step);
    }

    /// Sends the status queries of a halted node, or the probes of a recovering one.
    pub(in crate::raft) fn send_extension_requests(&mut self, step: &mut Step) {
        // Probes carry the current epoch, so it must be durable. A halted node's queries do not.
        let may_probe = self.extensions.recovery.is_active() && self.is_state_durable();

        let (extensions, state, calls) = self.lend_extensions();
        if extensions.conflicts.is_halted() {
            extensions.conflicts.send_queries(state, calls, step);
        } else if let Some(restore_check) = &mut extensions.restore_check {
            restore_check.send_queries(state, calls, step);
        } else if may_probe {
            extensions.recovery.send_probes(state, calls, step);
        }
    }

    /// Whether this node is a sole voter without topics, so that
    /// [`crate::raft::Input::HasTopics`] would change something.
    pub const fn is_unused_sole_voter(&self) -> bool {
        self.extensions.discovery.is_unused_sole_voter()
    }
}
