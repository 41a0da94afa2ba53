//! What one step of the state machine collects.

use super::messages::Response;
use super::output::{Output, Write};
use crate::types::{Now, Ticket, Token};

/// One step: the time and the outputs so far.
pub(super) struct Step {
    pub(super) now: Now,
    /// Outputs without a dependency.
    pub(super) local: Vec<Output>,
    /// Outputs that other nodes can see. If the election state changes in this step, they wait
    /// until it is durable.
    pub(super) external: Vec<Output>,
    /// See [`Output::QuorumChanged`].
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

    pub(super) fn reply(&mut self, ticket: Ticket, response: Response) {
        self.external.push(Output::Reply { ticket, response });
    }

    pub(super) fn write(&mut self, token: Token, write: Write) {
        let then = Vec::new();
        self.local.push(Output::Write { token, write, then });
    }
}
