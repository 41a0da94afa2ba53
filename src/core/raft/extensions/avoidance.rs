//! A voter that avoids leading (`kraftd.leadership=avoid`).
//!
//! **What it adds.** The voter stores records, votes and requests pre-votes like any other. But if
//! a majority grants its pre-vote, it delays its candidacy until the other voters have had several
//! timeouts to elect a leader, or until each of them has shown a shorter log.
//!
//! If it leads nevertheless, it resigns as soon as a willing voter has the whole log. Its fetches
//! decline the leadership, so that two such voters do not pass it back and forth. If no successor
//! commits, the next handover waits, each time twice as long.
//!
//! **Why that is safe.** Raft lets any voter wait before an election, and any leader resign. The
//! delay always ends, so this voter still leads if no other one can.

use std::collections::BTreeSet;

use crate::raft::config::RaftConfig;
use crate::raft::protocol_state::ProtocolState;
use crate::types::{Instant, NodeId};

/// The candidacy waits for a fetch timeout and this many election timeouts. After its fetch
/// timeout, a Java voter needs up to two election timeouts for a second attempt.
const DELAY_ELECTION_TIMEOUTS: u64 = 3;

/// The backoff between failed handovers starts at a fetch timeout, and doubles at most this often.
const BACKOFF_DOUBLINGS_MAX: u32 = 8;

/// The state of a voter with `kraftd.leadership=avoid`.
#[derive(Debug, Default)]
pub(super) struct LeaderAvoidance {
    is_enabled: bool,
    /// The wait for another voter to become the leader; `None` after each commit.
    candidacy_delay: Option<CandidacyDelay>,
    /// The voters that have requested a vote with a shorter log since the last commit.
    voters_behind: BTreeSet<NodeId>,
    /// How often this node has handed over since another leader last committed a record.
    handovers: u32,
    /// The earliest time for the next handover.
    next_handover_at: Instant,
}

/// Whether a voter still leaves the election to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CandidacyDelay {
    Until(Instant),
    Expired,
}

impl LeaderAvoidance {
    pub(super) const fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(super) const fn set_enabled(&mut self, is_enabled: bool) {
        self.is_enabled = is_enabled;
    }

    /// When the delay of the candidacy ends.
    pub(super) const fn deadline(&self) -> Instant {
        match self.candidacy_delay {
            Some(CandidacyDelay::Until(end)) => end,
            Some(CandidacyDelay::Expired) | None => Instant::NEVER,
        }
    }

    /// Whether this node, if it leads, should hand over to the next voter that has caught up.
    pub(super) fn wants_handover(&self, now: Instant) -> bool {
        self.is_enabled && now >= self.next_handover_at
    }

    /// Decides whether this node postpones its candidacy, so that another voter can win. The wait
    /// starts at the first postponement since the high watermark last advanced.
    pub(super) fn decide_to_delay_candidacy(
        &mut self,
        state: ProtocolState<'_>,
        now: Instant,
    ) -> bool {
        if !self.is_enabled || !self.has_possible_rival(state) {
            return false;
        }

        if self.candidacy_delay.is_none() {
            tracing::info!(
                "This node is configured to avoid leadership, and leaves the election to the other \
                 voters"
            );
            self.start_candidacy_delay(state.config, now);
        }
        self.candidacy_delay != Some(CandidacyDelay::Expired)
    }

    /// Whether another voter could win: one that is not the lost leader, and is not known to have a
    /// shorter log.
    fn has_possible_rival(&self, state: ProtocolState<'_>) -> bool {
        let lost_leader = state.leader();
        let others = state.voters.others(state.local_id());
        others
            .map(|voter| voter.key.id)
            .any(|id| Some(id) != lost_leader && !self.voters_behind.contains(&id))
    }

    fn start_candidacy_delay(&mut self, config: &RaftConfig, now: Instant) {
        let delay_ms =
            config.fetch_timeout_ms + DELAY_ELECTION_TIMEOUTS * config.election_timeout_ms;
        self.candidacy_delay = Some(CandidacyDelay::Until(now.plus_ms(delay_ms)));
    }

    /// This leader resigns in favour of another voter. It lets that voter win, and backs off in
    /// case that fails.
    pub(super) fn on_resigned_for_successor(&mut self, config: &RaftConfig, now: Instant) {
        self.start_candidacy_delay(config, now);

        self.handovers += 1;
        let backoff_ms = config.fetch_timeout_ms << self.handovers.min(BACKOFF_DOUBLINGS_MAX);
        self.next_handover_at = self.deadline().plus_ms(backoff_ms);
    }

    pub(super) fn on_timer(&mut self, now: Instant) {
        if self.deadline() <= now {
            self.candidacy_delay = Some(CandidacyDelay::Expired);
        }
    }

    /// `voter` has requested a vote with a log that is shorter than the local one.
    pub(super) fn on_shorter_log(&mut self, voter: NodeId) {
        self.voters_behind.insert(voter);
    }

    /// A commit shows that the election is over. Only the commit of another leader shows that a
    /// handover has worked.
    pub(super) fn on_commit(&mut self, state: ProtocolState<'_>) {
        self.candidacy_delay = None;
        self.voters_behind.clear();

        if !state.is_leader() {
            self.handovers = 0;
            self.next_handover_at = Instant(0);
        }
    }
}
