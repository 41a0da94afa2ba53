//! Replies that wait for a commit.

use std::collections::VecDeque;

use crate::types::{Offset, Ticket};

/// The replies that wait for a commit, each with the end offset that must be committed first. They
/// are queued in the order in which their requests were decided, so the offsets never decrease.
pub(crate) struct DeferredReplies<R> {
    queue: VecDeque<(Offset, Ticket, R)>,
}

impl<R> Default for DeferredReplies<R> {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
        }
    }
}

/// The maximum number of replies that wait for a commit. The limit of requests per connection does
/// not bound them, because clients can disconnect while the disk is slow.
const REPLIES_MAX: usize = 10_000;

impl<R> DeferredReplies<R> {
    pub(crate) fn is_full(&self) -> bool {
        self.queue.len() >= REPLIES_MAX
    }

    /// Adds a reply that waits until all records below `end` are committed.
    pub(crate) fn push(&mut self, end: Offset, ticket: Ticket, reply: R) {
        debug_assert!(self.queue.back().is_none_or(|(last, ..)| *last <= end));
        self.queue.push_back((end, ticket, reply));
    }

    /// Removes the next reply whose records are committed.
    pub(crate) fn pop(&mut self, high_watermark: Offset) -> Option<(Ticket, R)> {
        let (_, ticket, reply) = self
            .queue
            .pop_front_if(|(end, ..)| *end <= high_watermark)?;
        Some((ticket, reply))
    }

    /// Removes all replies and returns their tickets.
    pub(crate) fn drain(&mut self) -> Vec<Ticket> {
        self.queue.drain(..).map(|(_, ticket, _)| ticket).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_waits_for_its_offset() {
        let mut deferred = DeferredReplies::default();
        deferred.push(Offset(5), Ticket(1), 'a');
        deferred.push(Offset(5), Ticket(2), 'b');
        deferred.push(Offset(7), Ticket(3), 'c');
        assert_eq!(deferred.pop(Offset(4)), None);
        assert_eq!(deferred.pop(Offset(5)), Some((Ticket(1), 'a')));
        assert_eq!(deferred.pop(Offset(6)), Some((Ticket(2), 'b')));
        assert_eq!(deferred.pop(Offset(6)), None);
        assert_eq!(deferred.drain(), [Ticket(3)]);
    }
}
