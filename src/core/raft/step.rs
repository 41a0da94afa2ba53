//! The outputs that one step of the state machine collects.

use super::messages::Response;
use super::output::{Output, Write};
use crate::types::{Now, Ticket, Token};

/// The handling of one input: the current time, and the outputs that it has caused so far.
pub(super) struct Step {
    pub(super) now: Now,
    /// Outputs that the driver may execute at once, such as writes of the log.
    pub(super) local: Vec<Output>,
    /// Outputs that other nodes can see. If the election state changes in this step, they wait
    /// until it is durable.
    pub(super) external: Vec<Output>,
    /// Whether role, epoch, leader, voters or kraft.version have changed in this step.
    pub(super) quorum_changed: bool,
}

impl Step {
    pub(super) const fn new(now: Now) -> Self {
        Self {
            now,
            local: Vec::new(),
            external: Vec::new(),
            quorum_changed: false,
        }
    }

    /// Responds to the request with this ticket, once the election state is durable.
    pub(super) fn reply(&mut self, ticket: Ticket, response: Response) {
        self.external.push(Output::Reply { ticket, response });
    }

    /// Emits a write to the log. The driver reports its completion with `token`.
    pub(super) fn write(&mut self, token: Token, write: Write) {
        let then = Vec::new();
        self.local.push(Output::Write { token, write, then });
    }
}
