//! Fetches that wait for new records or a new high watermark (long polls, KIP-595).
//!
//! Only fetches from the log end wait. An append completes those of voters, and a rise of the high
//! watermark all of them, so they are ordered by deadline only.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::raft::messages::FetchRequest;
use crate::types::{Instant, NodeId, Ticket};

/// Every broker and voter has one waiting fetch. Further fetches get a response at once.
const WAITERS_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub(super) struct Waiter {
    pub(super) ticket: Ticket,
    pub(super) listener: Arc<str>,
    pub(super) request: FetchRequest,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Waiters(BTreeMap<(Instant, Ticket), Waiter>);

impl Waiters {
    /// Returns the fetch if too many are waiting.
    pub(super) fn add(&mut self, deadline: Instant, waiter: Waiter) -> Result<(), Waiter> {
        if self.0.len() >= WAITERS_MAX {
            return Err(waiter);
        }
        self.0.insert((deadline, waiter.ticket), waiter);
        Ok(())
    }

    pub(super) fn deadline(&self) -> Instant {
        self.0
            .first_key_value()
            .map_or(Instant::NEVER, |((deadline, _), _)| *deadline)
    }

    /// Removes the fetches whose deadline has passed, in the order of their deadlines.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<Waiter> {
        let later = self.0.split_off(&(now.plus_ms(1), Ticket(0)));
        std::mem::replace(&mut self.0, later)
            .into_values()
            .collect()
    }

    pub(super) fn take_of(&mut self, replicas: &[NodeId]) -> Vec<Waiter> {
        let own = (self.0).extract_if(.., |_, it| replicas.contains(&it.request.replica.id));
        own.map(|(_, waiter)| waiter).collect()
    }

    /// Removes the fetches that cannot wait. The others wait until `end` at most.
    pub(super) fn shorten(
        &mut self,
        end: Instant,
        can_wait: impl Fn(&FetchRequest) -> bool,
    ) -> Vec<Waiter> {
        let mut others = Vec::new();
        for ((deadline, ticket), waiter) in std::mem::take(&mut self.0) {
            match can_wait(&waiter.request) {
                true => self.0.extend([((deadline.min(end), ticket), waiter)]),
                false => others.push(waiter),
            }
        }
        others
    }

    pub(super) fn take_all(&mut self) -> Vec<Waiter> {
        std::mem::take(&mut self.0).into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ReplicaKey, Uuid};

    fn waiter(ticket: u64) -> Waiter {
        Waiter {
            ticket: Ticket(ticket),
            listener: "CONTROLLER".into(),
            request: FetchRequest {
                cluster_id: None,
                replica: ReplicaKey {
                    id: NodeId(2),
                    directory: Uuid::nil(),
                },
                current_leader_epoch: 1,
                fetch_offset: 0,
                last_fetched_epoch: 0,
                high_watermark: -1,
                max_wait_ms: 500,
                max_bytes: 1,
                declines_leadership: false,
            },
        }
    }

    #[test]
    fn only_due_fetches_are_removed() {
        let mut waiters = Waiters::default();
        for (deadline, ticket) in [(30, 1), (10, 2), (20, 3), (20, 4)] {
            waiters.add(Instant(deadline), waiter(ticket)).unwrap();
        }
        assert_eq!(waiters.deadline(), Instant(10));
        let due: Vec<u64> = waiters
            .take_due(Instant(20))
            .iter()
            .map(|w| w.ticket.0)
            .collect();
        assert_eq!(due, [2, 3, 4]);
        assert_eq!(waiters.deadline(), Instant(30));
        assert_eq!(waiters.take_all().len(), 1);
        assert_eq!(waiters.deadline(), Instant::NEVER);
    }

    #[test]
    fn shortening_keeps_an_earlier_deadline() {
        let mut waiters = Waiters::default();
        for (deadline, ticket) in [(10, 1), (500, 2)] {
            waiters.add(Instant(deadline), waiter(ticket)).unwrap();
        }
        assert!(waiters.shorten(Instant(15), |_| true).is_empty());
        assert_eq!(waiters.take_due(Instant(10)).len(), 1);
        assert_eq!(waiters.deadline(), Instant(15));
        assert_eq!(waiters.shorten(Instant(20), |_| false).len(), 1);
        assert_eq!(waiters.deadline(), Instant::NEVER);
    }

    #[test]
    fn fetch_above_the_limit_is_returned() {
        let mut waiters = Waiters::default();
        for ticket in 0..WAITERS_MAX as u64 {
            waiters.add(Instant(1), waiter(ticket)).unwrap();
        }
        assert!(waiters.add(Instant(1), waiter(u64::MAX)).is_err());
    }
}
