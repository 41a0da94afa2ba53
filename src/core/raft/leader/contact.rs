//! When the leader last received a fetch from each voter: who needs BeginQuorumEpoch (KIP-595), and
//! when to resign because a majority is silent.

use std::collections::BTreeMap;

use crate::types::{Instant, NodeId};

#[derive(Clone, Copy, Debug)]
struct Voter {
    /// Time of the last valid fetch; at first, when the voter was added.
    last_fetch: Instant,
    /// When to send BeginQuorumEpoch.
    begin_at: Instant,
}

/// The other voters.
#[derive(Clone, Debug)]
pub(super) struct Contact {
    voters: BTreeMap<NodeId, Voter>,
    /// Whether the leader itself is a voter.
    leader_votes: bool,
    fetch_timeout_ms: u64,
    /// No voter counts as silent before this time.
    expected_from: Instant,
    resign_at: Option<Instant>,
}

impl Contact {
    pub(super) fn new(fetch_timeout_ms: u64) -> Self {
        Self {
            voters: BTreeMap::new(),
            leader_votes: false,
            fetch_timeout_ms,
            expected_from: Instant(0),
            resign_at: None,
        }
    }

    pub(super) fn set_voters(
        &mut self,
        others: impl Iterator<Item = NodeId>,
        leader_votes: bool,
        now: Instant,
    ) {
        let known = std::mem::take(&mut self.voters);
        let new = Voter {
            last_fetch: now,
            begin_at: now,
        };
        self.voters = others
            .map(|id| (id, known.get(&id).copied().unwrap_or(new)))
            .collect();
        self.leader_votes = leader_votes;
        self.update_resign_time();
    }

    /// A voter sent a valid fetch, or another request that proves that it follows this leader.
    pub(super) fn fetched(&mut self, id: NodeId, now: Instant) {
        if let Some(voter) = self.voters.get_mut(&id) {
            voter.last_fetch = now;
            voter.begin_at = now.plus_ms(self.fetch_timeout_ms / 2);
            self.update_resign_time();
        }
    }

    /// The voters cannot fetch before `at`.
    pub(super) fn expect_from(&mut self, at: Instant) {
        self.expected_from = at;
        self.update_resign_time();
    }

    pub(super) fn begin_sent(&mut self, id: NodeId, now: Instant) {
        if let Some(voter) = self.voters.get_mut(&id) {
            voter.begin_at = now.plus_ms(self.fetch_timeout_ms / 2);
        }
    }

    /// The voters that need BeginQuorumEpoch now.
    pub(super) fn begin_due(&self, now: Instant) -> Vec<NodeId> {
        let voters = self.voters.iter();
        let due = voters.filter(|(_, voter)| voter.begin_at <= now);
        due.map(|(id, _)| *id).collect()
    }

    pub(super) fn must_resign(&self, now: Instant) -> bool {
        self.resign_at.is_some_and(|at| at <= now)
    }

    /// The next timer.
    pub(super) fn deadline(&self) -> Instant {
        let begin = self.voters.values().map(|voter| voter.begin_at).min();
        let resign = self.resign_at.unwrap_or(Instant::NEVER);
        begin.unwrap_or(Instant::NEVER).min(resign)
    }

    /// The leader resigns 1.5 fetch timeouts after it last had a majority, like Kafka; never if it
    /// is a majority alone.
    fn update_resign_time(&mut self) {
        let own = usize::from(self.leader_votes);
        let needed = (self.voters.len() + own) / 2 + 1 - own;
        let mut fetches: Vec<Instant> = self.voters.values().map(|it| it.last_fetch).collect();
        fetches.sort_unstable_by(|a, b| b.cmp(a));
        let oldest = needed.checked_sub(1).and_then(|at| fetches.get(at));
        let oldest = oldest.map(|at| self.expected_from.max(*at));
        self.resign_at = oldest.map(|at| at.plus_ms(self.fetch_timeout_ms * 3 / 2));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHERS: [NodeId; 4] = [NodeId(2), NodeId(3), NodeId(4), NodeId(5)];

    fn contact(others: &[NodeId], leader_votes: bool) -> Contact {
        let mut contact = Contact::new(2_000);
        contact.set_voters(others.iter().copied(), leader_votes, Instant(0));
        contact
    }

    #[test]
    fn leader_resigns_without_fetches_from_a_majority() {
        let mut contact = contact(&OTHERS, true);
        assert!(!contact.must_resign(Instant(2_999)));
        assert!(contact.must_resign(Instant(3_000)));
        contact.fetched(NodeId(2), Instant(1_000));
        assert!(contact.must_resign(Instant(3_000)), "two of five");
        contact.fetched(NodeId(3), Instant(1_500));
        assert!(!contact.must_resign(Instant(3_999)));
        assert!(contact.must_resign(Instant(4_000)));
    }

    #[test]
    fn leader_that_is_no_voter_needs_a_majority_of_the_others() {
        assert!(contact(&OTHERS[..1], false).must_resign(Instant(3_000)));
        let only_voter = contact(&[], true);
        assert!(!only_voter.must_resign(Instant(1_000_000)));
        assert_eq!(only_voter.deadline(), Instant::NEVER);
    }

    #[test]
    fn voter_that_fetches_needs_no_begin_quorum_epoch() {
        let mut contact = contact(&OTHERS[..2], true);
        assert_eq!(contact.begin_due(Instant(0)), OTHERS[..2]);
        contact.begin_sent(NodeId(2), Instant(0));
        contact.fetched(NodeId(3), Instant(700));
        assert_eq!(contact.begin_due(Instant(999)), []);
        assert_eq!(contact.begin_due(Instant(1_000)), [NodeId(2)]);
        assert_eq!(contact.begin_due(Instant(1_700)), OTHERS[..2]);
    }
}
