//! The fetches that wait for new records or a new high watermark: the long polls of KIP-595.
//!
//! Only fetches from the log end and those of held replicas wait. An append completes those of the
//! voters, and a rise of the high watermark completes all, so the fetches need no other order than
//! that of their deadlines.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::raft::loss::ProvenLoss;
use crate::raft::messages::FetchRequest;
use crate::types::{Instant, NodeId, Ticket};

/// At most this many fetches wait; further ones get a response at once. Each broker and each voter
/// has only one.
const WAITING_FETCHES_MAX: usize = 10_000;

/// A fetch that the leader has not responded to yet.
#[derive(Clone, Debug)]
pub(super) struct PendingFetch {
    pub(super) ticket: Ticket,
    /// The listener that received the fetch. The response names the leader's endpoint on it.
    pub(super) listener: Arc<str>,
    pub(super) request: FetchRequest,
    /// Set if the fetch only waits for an empty response, because this proof holds its replica.
    pub(super) held_for: Option<ProvenLoss>,
}

/// The fetches that wait at the leader's log end.
#[derive(Clone, Debug, Default)]
pub(super) struct WaitingFetches {
    by_deadline: BTreeMap<(Instant, Ticket), PendingFetch>,
}

impl WaitingFetches {
    /// Whether a further fetch may wait.
    pub(super) fn has_room(&self) -> bool {
        self.by_deadline.len() < WAITING_FETCHES_MAX
    }

    /// Lets a fetch wait until `deadline`. The caller has checked [`Self::has_room`].
    pub(super) fn add(&mut self, deadline: Instant, fetch: PendingFetch) {
        self.by_deadline.insert((deadline, fetch.ticket), fetch);
    }

    /// The earliest deadline of a waiting fetch.
    pub(super) fn deadline(&self) -> Instant {
        self.by_deadline
            .first_key_value()
            .map_or(Instant::NEVER, |((deadline, _), _)| *deadline)
    }

    /// Removes the fetches whose deadline has passed, in the order of their deadlines.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<PendingFetch> {
        let later = self.by_deadline.split_off(&(now.plus_ms(1), Ticket(0)));
        let due = std::mem::replace(&mut self.by_deadline, later);
        due.into_values().collect()
    }

    /// Removes the fetches of these replicas.
    pub(super) fn take_from_replicas(&mut self, replicas: &[NodeId]) -> Vec<PendingFetch> {
        self.by_deadline
            .extract_if(.., |_, fetch| replicas.contains(&fetch.request.replica.id))
            .map(|(_, fetch)| fetch)
            .collect()
    }

    /// Removes the fetches that cannot wait. The others wait until `end` at most.
    pub(super) fn take_or_shorten(
        &mut self,
        end: Instant,
        can_wait: impl Fn(&FetchRequest) -> bool,
    ) -> Vec<PendingFetch> {
        let mut taken = Vec::new();
        for ((deadline, ticket), fetch) in std::mem::take(&mut self.by_deadline) {
            if can_wait(&fetch.request) {
                self.by_deadline.insert((deadline.min(end), ticket), fetch);
            } else {
                taken.push(fetch);
            }
        }
        taken
    }

    pub(super) fn take_all(&mut self) -> Vec<PendingFetch> {
        let all = std::mem::take(&mut self.by_deadline);
        all.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ReplicaKey, Uuid};

    fn waiter(ticket: u64) -> PendingFetch {
        PendingFetch {
            ticket: Ticket(ticket),
            listener: "CONTROLLER".into(),
            held_for: None,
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
        let mut waiters = WaitingFetches::default();
        for (deadline, ticket) in [(30, 1), (10, 2), (20, 3), (20, 4)] {
            waiters.add(Instant(deadline), waiter(ticket));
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
        let mut waiters = WaitingFetches::default();
        for (deadline, ticket) in [(10, 1), (500, 2)] {
            waiters.add(Instant(deadline), waiter(ticket));
        }
        assert!(waiters.take_or_shorten(Instant(15), |_| true).is_empty());
        assert_eq!(waiters.take_due(Instant(10)).len(), 1);
        assert_eq!(waiters.deadline(), Instant(15));
        assert_eq!(waiters.take_or_shorten(Instant(20), |_| false).len(), 1);
        assert_eq!(waiters.deadline(), Instant::NEVER);
    }

    #[test]
    fn room_ends_at_the_limit() {
        let mut waiters = WaitingFetches::default();
        for ticket in 0..WAITING_FETCHES_MAX as u64 {
            assert!(waiters.has_room());
            waiters.add(Instant(1), waiter(ticket));
        }
        assert!(!waiters.has_room());
    }
}
