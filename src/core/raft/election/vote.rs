//! Whether a node grants a vote (KIP-595) or a pre-vote (KIP-996).

use crate::types::{NodeId, ReplicaKey};

/// The voter's state. The candidate has the same epoch: a voter first enters a higher epoch, and
/// rejects a lower one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum VoteState {
    /// Unattached or prospective.
    Available {
        voted: Option<ReplicaKey>,
        leader: Option<NodeId>,
    },
    /// Candidate or resigned: the vote went to the node itself.
    Used,
    Follower {
        /// It has fetched in this epoch, and the leader may still be alive.
        has_leader: bool,
    },
    Leader,
}

/// `up_to_date`: the candidate's log is not behind that of the voter.
///
/// A pre-vote has no consequences, so the state forbids it only beside a living leader.
pub(super) fn is_granted(
    state: VoteState,
    pre_vote: bool,
    candidate: ReplicaKey,
    up_to_date: bool,
) -> bool {
    if pre_vote {
        let led = matches!(
            state,
            VoteState::Leader | VoteState::Follower { has_leader: true }
        );
        return up_to_date && !led;
    }
    match state {
        VoteState::Available {
            voted: Some(voted), ..
        } => voted.names(candidate),
        VoteState::Available { leader: None, .. } => up_to_date,
        _ => false,
    }
}

/// Results of vote requests.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct Votes {
    /// Includes this node.
    pub(in crate::raft) granted: Vec<NodeId>,
    pub(in crate::raft) rejected: Vec<NodeId>,
    /// Voters that refuse connections.
    pub(in crate::raft) unreachable: Vec<NodeId>,
    /// One of the granted votes is unproven.
    pub(in crate::raft) is_unproven: bool,
}

impl Votes {
    pub(in crate::raft) fn of(own: NodeId) -> Self {
        Self {
            granted: vec![own],
            ..Self::default()
        }
    }

    pub(in crate::raft) fn add(&mut self, id: NodeId, granted: bool) {
        match granted {
            true => self.granted.push(id),
            false => self.rejected.push(id),
        }
        self.unreachable.retain(|it| *it != id);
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
        VoteState::Available {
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
            (VoteState::Used, [false, false, true, false]),
            (
                VoteState::Follower { has_leader: false },
                [false, false, true, false],
            ),
            (
                VoteState::Follower { has_leader: true },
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
