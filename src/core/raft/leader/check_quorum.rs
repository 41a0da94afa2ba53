//! The leader's record of when each voter last fetched. It decides who needs BeginQuorumEpoch, and
//! when the leader resigns because a majority is silent: KIP-595's and KIP-996's *check quorum*.

use std::collections::BTreeMap;

use crate::types::{Instant, NodeId};

/// The leader's contact with one other voter.
#[derive(Clone, Copy, Debug)]
struct VoterContact {
    /// When the voter's last valid fetch arrived; at first, when the leader began to track it.
    last_fetch: Instant,
    /// When the leader sends BeginQuorumEpoch, unless the voter fetches before.
    announce_at: Instant,
}

/// Tracks whether a majority of the voters still fetches from this leader.
#[derive(Clone, Debug, Default)]
pub(super) struct CheckQuorum {
    /// All voters except the leader.
    voters: BTreeMap<NodeId, VoterContact>,
    /// Whether the leader itself is in the voter set, and so counts towards the majority.
    is_leader_a_voter: bool,
    fetch_timeout_ms: u64,
    /// No voter counts as silent before this time.
    fetches_expected_from: Instant,
    /// When the leader resigns unless more voters fetch; `None` if it is a majority alone.
    resign_at: Option<Instant>,
}

impl CheckQuorum {
    pub(super) fn new(fetch_timeout_ms: u64) -> Self {
        Self {
            fetch_timeout_ms,
            ..Self::default()
        }
    }

    /// Tracks these voters from now on. A new one gets BeginQuorumEpoch at once.
    pub(super) fn set_voters(
        &mut self,
        other_voters: impl Iterator<Item = NodeId>,
        is_leader_a_voter: bool,
        now: Instant,
    ) {
        let known = std::mem::take(&mut self.voters);
        let new_contact = VoterContact {
            last_fetch: now,
            announce_at: now,
        };
        self.voters = other_voters
            .map(|id| (id, known.get(&id).copied().unwrap_or(new_contact)))
            .collect();

        self.is_leader_a_voter = is_leader_a_voter;
        self.update_resign_time();
    }

    /// `voter` has sent a valid fetch, or has shown in another way that it follows this leader.
    pub(super) fn on_contact(&mut self, voter: NodeId, now: Instant) {
        if let Some(contact) = self.voters.get_mut(&voter) {
            contact.last_fetch = now;
            contact.announce_at = now.plus_ms(self.fetch_timeout_ms / 2);
            self.update_resign_time();
        }
    }

    /// Lets no voter count as silent before `at`, because the voters cannot fetch earlier.
    pub(super) fn expect_fetches_from(&mut self, at: Instant) {
        self.fetches_expected_from = at;
        self.update_resign_time();
    }

    /// Schedules the next BeginQuorumEpoch to `voter`, in case it still does not fetch.
    pub(super) fn postpone_announcement(&mut self, voter: NodeId, now: Instant) {
        if let Some(contact) = self.voters.get_mut(&voter) {
            contact.announce_at = now.plus_ms(self.fetch_timeout_ms / 2);
        }
    }

    /// The voters that need BeginQuorumEpoch now.
    pub(super) fn due_announcements(&self, now: Instant) -> Vec<NodeId> {
        let voters = self.voters.iter();
        let due = voters.filter(|(_, contact)| contact.announce_at <= now);
        due.map(|(id, _)| *id).collect()
    }

    /// Whether no majority has fetched for 1.5 fetch timeouts.
    pub(super) fn must_resign(&self, now: Instant) -> bool {
        self.resign_at.is_some_and(|at| at <= now)
    }

    /// When the next BeginQuorumEpoch or the resignation is due.
    pub(super) fn deadline(&self) -> Instant {
        let announcements = self.voters.values().map(|contact| contact.announce_at);
        let timers = announcements.chain(self.resign_at);
        timers.min().unwrap_or(Instant::NEVER)
    }

    /// As in Kafka, the leader resigns 1.5 fetch timeouts after it last had contact with a
    /// majority.
    fn update_resign_time(&mut self) {
        let local_votes = usize::from(self.is_leader_a_voter);
        let majority = (self.voters.len() + local_votes) / 2 + 1;
        let needed_others = majority - local_votes;

        // The majority is as old as the fetch of the last voter that it needs.
        let contacts = self.voters.values();
        let mut fetches: Vec<Instant> = contacts.map(|contact| contact.last_fetch).collect();
        fetches.sort_unstable_by(|left, right| right.cmp(left));
        let last_needed = needed_others.checked_sub(1);
        let majority_at = last_needed.and_then(|index| fetches.get(index));

        self.resign_at = majority_at.map(|at| {
            let silent_since = self.fetches_expected_from.max(*at);
            silent_since.plus_ms(self.fetch_timeout_ms * 3 / 2)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHERS: [NodeId; 4] = [NodeId(2), NodeId(3), NodeId(4), NodeId(5)];

    fn contact(others: &[NodeId], leader_votes: bool) -> CheckQuorum {
        let mut contact = CheckQuorum::new(2_000);
        contact.set_voters(others.iter().copied(), leader_votes, Instant(0));
        contact
    }

    #[test]
    fn leader_resigns_without_fetches_from_a_majority() {
        let mut contact = contact(&OTHERS, true);
        assert!(!contact.must_resign(Instant(2_999)));
        assert!(contact.must_resign(Instant(3_000)));
        contact.on_contact(NodeId(2), Instant(1_000));
        assert!(contact.must_resign(Instant(3_000)), "two of five");
        contact.on_contact(NodeId(3), Instant(1_500));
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
        assert_eq!(contact.due_announcements(Instant(0)), OTHERS[..2]);
        contact.postpone_announcement(NodeId(2), Instant(0));
        contact.on_contact(NodeId(3), Instant(700));
        assert_eq!(contact.due_announcements(Instant(999)), []);
        assert_eq!(contact.due_announcements(Instant(1_000)), [NodeId(2)]);
        assert_eq!(contact.due_announcements(Instant(1_700)), OTHERS[..2]);
    }
}
