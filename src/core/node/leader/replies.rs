//! Sends the reply to a decided request. The reply waits for the commit of the records on which it
//! depends (`deferred.rs`). The reply to a forwarded write also waits until the brokers have the
//! write (`propagation.rs`).

use crate::controller::Reply;
use crate::node::core::Node;
use crate::node::interface::Effect;
use crate::types::{ApiError, ErrorCode, Now, Offset, Ticket};

impl Node {
    /// Sends the result of a request, or defers it until the records that it depends on are
    /// committed and the brokers have them.
    pub(super) fn reply(
        &mut self,
        now: Now,
        ticket: Ticket,
        result: Result<Reply, ApiError>,
        effects: &mut Vec<Effect>,
    ) {
        let is_not_controller =
            matches!(&result, Err(error) if error.code == ErrorCode::NotController);
        let ready_reply = match self.leader_stage.writer_mut() {
            Some(writer) if !is_not_controller => writer.defer((ticket, result)),
            _ => Some((ticket, result)),
        };

        if let Some(reply) = ready_reply {
            let published = self.metadata.published();
            self.propagation
                .respond(now.instant, reply, published, effects);
        }
    }

    /// Releases the replies that waited for the records below `end`, which are committed and
    /// published.
    pub(in crate::node) fn release_committed_replies(
        &mut self,
        now: Now,
        end: Offset,
        effects: &mut Vec<Effect>,
    ) {
        let Some(writer) = self.leader_stage.writer_mut() else {
            return;
        };
        let published = self.metadata.published();

        self.propagation.on_commit(now.instant, published);
        while let Some(reply) = writer.deferred_replies.pop(end) {
            self.propagation
                .respond(now.instant, reply, published, effects);
        }
    }

    /// The replies whose records are committed, but which still wait for the brokers. The
    /// simulation uses this to check each reply at the time of its commit.
    pub fn held_replies(&self) -> impl Iterator<Item = (Ticket, &Result<Reply, ApiError>)> {
        let held = self.propagation.held_responses();
        held.map(|(ticket, result)| (*ticket, result))
    }

    /// Sends the replies that have waited long enough for the brokers.
    pub(in crate::node) fn release_propagated_replies(
        &mut self,
        now: Now,
        effects: &mut Vec<Effect>,
    ) {
        let image = &self.metadata.published().image;
        self.counters.propagation_timeouts +=
            self.propagation
                .release_due(now.instant, image, &self.raft, effects);
    }
}
