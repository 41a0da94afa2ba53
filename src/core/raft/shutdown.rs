//! The graceful shutdown: a leader resigns, and waits for its successor (KIP-595).

use super::machine::{Raft, Shutdown};
use super::output::Output;
use super::roles::Role;
use super::step::Step;
use crate::types::Instant;

/// How long a leader that shuts down waits for its successor. Kafka uses the same timeout.
const SHUTDOWN_TIMEOUT_MS: u64 = 5_000;

impl Raft {
    /// Whether the shutdown of the process has begun.
    pub(super) fn is_stopping(&self) -> bool {
        self.shutdown.is_some()
    }

    /// Begins the shutdown. A leader resigns, so that the voters need not wait for a fetch timeout.
    /// It waits for its successor until `deadline` at most.
    pub(super) fn begin_shutdown(&mut self, deadline: Instant, step: &mut Step) {
        step.quorum_changed = true;
        self.shutdown = Some(Shutdown {
            deadline: deadline.min(step.now.instant.plus_ms(SHUTDOWN_TIMEOUT_MS)),
            was_leader: self.is_leader(),
            may_stop: false,
        });
        self.with_leader(step, |leader, step| leader.resign(step, "shutdown"));
    }

    /// Lets the process stop. A former leader first waits for its successor, or for the timeout.
    pub(super) fn stop_if_ready(&mut self, step: &mut Step) {
        let is_handover_complete = self.is_handover_complete();
        let Some(shutdown) = &mut self.shutdown else {
            return;
        };

        let has_timed_out = step.now.instant >= shutdown.deadline;
        let is_ready = !shutdown.was_leader || is_handover_complete || has_timed_out;
        if is_ready && !shutdown.may_stop {
            shutdown.may_stop = true;
            shutdown.deadline = Instant::NEVER;
            step.external.push(Output::MayStop);
        }
    }

    /// Whether another node leads, or no other voter can be reached to take over.
    fn is_handover_complete(&self) -> bool {
        match &self.role {
            Role::Resigned(resigned) => {
                let others = self.voters.peers(&self.config);
                let mut ids = others.iter().map(|(voter, _)| voter.key.id);
                ids.all(|id| resigned.unreachable.contains(&id))
            }
            Role::Follower(_) => true,
            Role::Unattached(unattached) => unattached.leader.is_some(),
            Role::Prospective(_) | Role::Candidate(_) | Role::Leader(_) => false,
        }
    }
}
