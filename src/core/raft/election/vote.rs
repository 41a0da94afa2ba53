//! The rule that grants a vote (KIP-595) or a pre-vote (KIP-996), and the tally of the responses.

use crate::types::{NodeId, ReplicaKey};

/// The part of a node's role that decides its response to a Vote request. The request has the same
/// epoch as the node, because the node has already entered a higher epoch, or rejected a lower one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum VoteState {
    /// The node is unattached or prospective.
    NotFollowing {
        /// The candidate that got the node's vote in this epoch.
        voted: Option<ReplicaKey>,
        /// The leader of this epoch, if the node knows it.
        leader: Option<NodeId>,
    },
    /// The node is a candidate, or a leader that has resigned.
    VotedForItself,
    Follower {
        /// Whether the follower has fetched from its leader, and that leader may still be alive.
        has_live_leader: bool,
    },
    Leader,
}

/// Whether a node in this `state` grants the vote or pre-vote, by the rules of KIP-595 and KIP-996.
/// `is_log_up_to_date` says that the candidate's log is not behind the voter's log.
pub(super) fn is_granted(
    state: VoteState,
    is_pre_vote: bool,
    candidate: ReplicaKey,
    is_log_up_to_date: bool,
) -> bool {
    // A pre-vote promises nothing, so an earlier vote does not forbid it. But a working leader
    // does: a voter that was cut off must not depose that leader when it returns.
    if is_pre_vote {
        let has_live_leader = match state {
            VoteState::Leader => true,
            VoteState::Follower { has_live_leader } => has_live_leader,
            VoteState::NotFollowing { .. } | VoteState::VotedForItself => false,
        };
        return is_log_up_to_date && !has_live_leader;
    }

    match state {
        // A node has one vote in an epoch. It repeats that vote, in case the response was lost.
        VoteState::NotFollowing {
            voted: Some(voted), ..
        } => voted.names(candidate),
        VoteState::NotFollowing { leader: None, .. } => is_log_up_to_date,
        // The epoch already has a leader, or this node has voted for itself.
        _ => false,
    }
}

/// The responses to this node's requests for votes or pre-votes.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct VoteTally {
    /// The voters that have granted the request, including this node.
    pub(in crate::raft) granted: Vec<NodeId>,
    pub(in crate::raft) rejected: Vec<NodeId>,
    /// The voters that refuse connections, or have probably failed.
    pub(in crate::raft) unreachable: Vec<NodeId>,
    /// Whether a voter has lost data, and cannot prove that this node has all committed records.
    pub(in crate::raft) has_unproven_vote: bool,
}

impl VoteTally {
    /// A tally that has only this node's vote for itself.
    pub(in crate::raft) fn with_local_vote(local_id: NodeId) -> Self {
        Self {
            granted: vec![local_id],
            ..Self::default()
        }
    }

    pub(in crate::raft) fn record_response(&mut self, voter: NodeId, is_granted: bool) {
        if is_granted {
            self.granted.push(voter);
        } else {
            self.rejected.push(voter);
        }
        self.unreachable.retain(|other| *other != voter);
    }

    pub(in crate::raft) fn record_unreachable(&mut self, voter: NodeId) {
        self.unreachable.retain(|other| *other != voter);
        self.unreachable.push(voter);
    }

    pub(in crate::raft) fn has_response_of(&self, voter: NodeId) -> bool {
        self.granted.contains(&voter) || self.rejected.contains(&voter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    fn key(id: i32, directory: u128) -> ReplicaKey {
        ReplicaKey {
            id: NodeId(id),
            directory: Uuid::from_u128(directory),
        }
    }

    fn free(voted: Option<ReplicaKey>, leader: Option<i32>) -> VoteState {
        VoteState::NotFollowing {
            voted,
            leader: leader.map(NodeId),
        }
    }

    /// Every state with both kinds of votes and logs. The candidate is node 2 in directory 20.
    #[test]
    fn vote_depends_on_state_log_and_kind() {
        // state, (vote, log ok), (vote, log behind), (pre-vote, log ok), (pre-vote, log behind)
        let table = [
            (free(None, None), [true, false, true, false]),
            (free(None, Some(3)), [false, false, true, false]),
            (free(Some(key(2, 20)), None), [true, true, true, false]),
            (free(Some(key(2, 20)), Some(3)), [true, true, true, false]),
            (free(Some(key(2, 0)), None), [true, true, true, false]),
            (free(Some(key(2, 21)), None), [false, false, true, false]),
            (free(Some(key(3, 20)), None), [false, false, true, false]),
            (VoteState::VotedForItself, [false, false, true, false]),
            (
                VoteState::Follower {
                    has_live_leader: false,
                },
                [false, false, true, false],
            ),
            (
                VoteState::Follower {
                    has_live_leader: true,
                },
                [false, false, false, false],
            ),
            (VoteState::Leader, [false, false, false, false]),
        ];
        for (state, expected) in table {
            let requests = [(false, true), (false, false), (true, true), (true, false)];
            for ((pre_vote, up_to_date), granted) in requests.into_iter().zip(expected) {
                assert_eq!(
                    is_granted(state, pre_vote, key(2, 20), up_to_date),
                    granted,
                    "{state:?} pre_vote={pre_vote} up_to_date={up_to_date}"
                );
            }
        }
    }
}
