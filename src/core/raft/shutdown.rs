//! The shutdown: a leader first waits for its successor.

use super::machine::{Raft, Shutdown};
use super::output::Output;
use super::roles::Role;
use super::step::Step;
use crate::types::Instant;

/// How long a leader that shuts down waits for its successor, like Kafka.
const SHUTDOWN_TIMEOUT_MS: u64 = 5_000;

impl Raft {
    pub(super) fn is_stopping(&self) -> bool {
        self.shutdown.is_some()
    }

    /// See [`super::Input::Shutdown`].
    pub(super) fn shut_down(&mut self, step: &mut Step) {
        step.quorum_changed = true;
        self.shutdown = Some(Shutdown {
            deadline: step.now.instant.plus_ms(SHUTDOWN_TIMEOUT_MS),
            was_leader: self.is_leader(),
            is_ready: false,
        });
        self.lead(step, |it, step| it.resign(step, "shutdown"));
    }

    /// Lets the process stop once another node leads.
    pub(super) fn stop_if_ready(&mut self, step: &mut Step) {
        let has_successor = self.has_successor();
        if let Some(shutdown) = self.shutdown.as_mut().filter(|it| !it.is_ready)
            && (!shutdown.was_leader || step.now.instant >= shutdown.deadline || has_successor)
        {
            shutdown.is_ready = true;
            shutdown.deadline = Instant::NEVER;
            step.external.push(Output::MayStop);
        }
    }

    /// Whether another node leads, or no voter can be notified.
    fn has_successor(&self) -> bool {
        match &self.role {
            Role::Resigned(role) => {
                let others = self.voters.peers(&self.config);
                let mut ids = others.iter().map(|(node, _)| node.key.id);
                ids.all(|id| role.unreachable.contains(&id))
            }
            Role::Follower(_) => true,
            Role::Unattached(role) => role.leader.is_some(),
            Role::Prospective(_) | Role::Candidate(_) | Role::Leader(_) => false,
        }
    }
}
