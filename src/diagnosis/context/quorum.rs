//! Whether the quorum has a leader, is getting one, or has none.

use kraftd_core::node::Status;
use kraftd_core::raft::LocalStatus;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::{Timestamp, majority};

use crate::facts::cluster::ClusterFacts;
use crate::facts::members::Quorum;
use crate::health;

/// The longest time from one leader's last commit to the next leader's first commit that still
/// counts as a normal handover. It allows for an observer, which is not told of a resignation, and
/// looks for the new leader only after a fetch timeout of 2 s.
pub const HANDOVER_MS: u64 = 4_000;
/// How long the first voter of a new cluster may wait for the other voters to start.
const FIRST_START_GRACE_MS: u64 = 60_000;
/// For this long after an election, the leader counts as new, and the voters may still report
/// outdated states of each other.
const NEW_LEADER_GRACE_MS: u64 = 10_000;

/// Whether the quorum has a leader and, if it has none, whether that is expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumPhase {
    /// The quorum has a leader.
    HasLeader,
    /// The voters have empty logs, and wait for the first election of a new cluster.
    Forming,
    /// This node had a leader a moment ago, or has just started. The protocol does not tell all
    /// nodes why a leader has gone, so the election after a crash counts as a handover too.
    HandingOver,
    /// The quorum has no leader, so nothing changes the metadata: no broker is fenced, and no
    /// partition gets a new leader.
    Leaderless,
    /// The available data does not show whether the quorum has a leader.
    Unknown,
}

impl QuorumPhase {
    /// Derives the phase from the controllers' responses. `local_status` is the status of the
    /// running node that has collected the responses, or `None` in a command.
    pub(crate) fn of(quorum: &Quorum<'_>, local_status: Option<&Status>) -> Self {
        if quorum.leader().is_some() || local_status.is_some_and(|status| status.leader.is_some()) {
            return Self::HasLeader;
        }
        if !can_rule_out_leader(quorum, local_status) {
            return Self::Unknown;
        }

        if is_forming(quorum) {
            Self::Forming
        } else if local_status
            .is_some_and(|status| is_between_leaders(status) && !lacks_majority(status))
        {
            Self::HandingOver
        } else {
            Self::Leaderless
        }
    }

    /// Like [`Self::of`], but a broker that gets no response from an active controller also counts
    /// as evidence that there is no leader.
    pub(super) fn of_cluster(facts: &ClusterFacts, quorum: &Quorum<'_>) -> Self {
        let local_status = facts.local_node.as_ref().map(|node| &*node.status);
        let broker_view = facts.source.broker_view();
        match Self::of(quorum, local_status) {
            Self::Unknown if broker_view.is_some_and(|view| view.is_isolated()) => Self::Leaderless,
            phase => phase,
        }
    }

    pub(crate) const fn is_in_transition(self) -> bool {
        matches!(self, Self::Forming | Self::HandingOver)
    }
}

/// Whether the quorum's leader would appear in the collected responses, if there were one.
fn can_rule_out_leader(quorum: &Quorum<'_>, local_status: Option<&Status>) -> bool {
    // A node knows from its fetches whether it has a leader, unless its disk hangs.
    if let Some(status) = local_status {
        return status.followed_files.is_none() && status.disk_overdue_ms.is_none();
    }

    let Some(most_current_view) = quorum.most_current_view() else {
        return false;
    };
    // Behind a port-forward, the leader may only be out of this command's reach.
    let reports_no_leader =
        most_current_view.leader_hint.is_some() && most_current_view.leader().is_none();
    !most_current_view.denied_operations.contains(&"DESCRIBE")
        && (!quorum.is_outside_network || reports_no_leader)
}

/// Whether at least one kraftd controller responds, and all that do have just started with an empty
/// log. Java controllers are ignored, because a Java follower does not report its log.
fn is_forming(quorum: &Quorum<'_>) -> bool {
    let is_new_voter = |status: &LocalStatus| {
        let has_just_started = status
            .report
            .uptime_ms
            .is_some_and(|uptime_ms| uptime_ms < FIRST_START_GRACE_MS);
        has_just_started && status.log_end == 0 && !status.is_recovering
    };
    let mut statuses = quorum.local_statuses().peekable();
    statuses.peek().is_some() && statuses.all(is_new_voter)
}

/// Whether this node is waiting for a new leader's first commit, and the wait is still short enough
/// to be normal. The wait is measured from the last commit, so a series of leaders that commit
/// nothing cannot extend it.
pub(crate) fn is_between_leaders(status: &Status) -> bool {
    if let Some((epoch, committed_at)) = status.last_progress {
        let has_lost_leader = status.leader.is_none() || epoch != status.epoch;
        return has_lost_leader && age_ms(committed_at, status.at) < HANDOVER_MS;
    }

    // This node has seen no commit since its start. The first election of a new cluster can come
    // late, because it waits for the other voters to start.
    let has_first_leader = status.leader.is_some()
        && age_ms(status.leader_since, status.at) < HANDOVER_MS
        && status.uptime_ms < FIRST_START_GRACE_MS + HANDOVER_MS;
    has_first_leader || status.uptime_ms < HANDOVER_MS
}

/// Whether this voter cannot reach enough other voters for an election. Always false for an
/// observer, which keeps no connections to the voters, so that its connection errors can be
/// outdated.
fn lacks_majority(status: &Status) -> bool {
    let voter_count = status.voters.len();
    let missing_count = health::missing_voters(status).count();
    status.is_voter() && voter_count - missing_count < majority(voter_count)
}

/// Whether this node has learned of a new leader, or lost its leader, in the last few seconds.
pub(super) fn has_new_leader(facts: &ClusterFacts, now: Timestamp) -> bool {
    let node = facts.local_node.as_ref();
    node.is_some_and(|node| age_ms(node.status.leader_since, now) < NEW_LEADER_GRACE_MS)
}

impl Quorum<'_> {
    /// Whether an election may be under way, so that a command should query the controllers again:
    /// there is no leader, but a majority responds. At least two responses are required, because
    /// the voter set can be unknown: a Java follower in a dynamic quorum does not list it.
    pub fn may_be_electing(&self) -> bool {
        let majority_size = majority(self.voters.len().max(2));
        QuorumPhase::of(self, None) == QuorumPhase::Leaderless && self.views.len() >= majority_size
    }
}
