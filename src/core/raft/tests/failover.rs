//! Fast elections after a lost connection to the leader, and resigned leaders.

use super::follower::{FetchAnswer, Node, hint, records};
use super::*;
use crate::types::CallId;

impl Node {
    /// Removes the open requests; returns those for pre-votes.
    pub(super) fn pre_votes(&mut self) -> Vec<(CallId, NodeId)> {
        let sent = std::mem::take(&mut self.sent).into_iter();
        sent.filter_map(|(call, to, request)| match (to.name, request) {
            (PeerName::Node(id), PeerRequest::Raft(Request::Vote(vote))) if vote.pre_vote => {
                Some((call, id))
            }
            _ => None,
        })
        .collect()
    }

    pub(super) fn vote(&mut self, call: CallId, granted: bool) {
        let response = VoteResponse {
            error: RaftError::None,
            hint: hint(),
            granted,
            local_status: None,
        };
        self.answer(call, PeerResponse::Response(Response::Vote(response)));
    }

    /// Node 2, the leader, resigns with this node as successor.
    fn end_quorum_epoch(&mut self) {
        let end = EndQuorumEpochRequest {
            cluster_id: None,
            leader_id: NodeId(2),
            epoch: Epoch(5),
            preferred: vec![key(1)],
        };
        self.rig.drive(request(9, Request::EndQuorumEpoch(end)));
    }

    pub(super) fn role(&self) -> RoleName {
        self.rig.raft.role_name()
    }
}

/// A follower that lost the connection to node 2, with its requests to nodes 2 and 3.
fn fast_election() -> (Node, CallId, CallId) {
    let mut node = Node::start(30, &[(1, 0)]);
    node.fetched(records(30, &[]));
    node.rest.clear();
    node.input(Input::PeerLost { peer: NodeId(2) });
    let calls = node.pre_votes();
    let call = |id| calls.iter().find(|(_, to)| *to == NodeId(id)).unwrap().0;
    (node, call(2), call(3))
}

/// A leader never grants a pre-vote, so this process has restarted.
#[test]
fn restarted_leader_is_replaced_at_once() {
    let (mut node, to_leader, _) = fast_election();
    node.vote(to_leader, true);
    assert_eq!(node.role(), RoleName::Candidate);
    let epochs: Vec<Epoch> = node
        .disk
        .iter()
        .filter_map(|(_, write)| match write {
            Write::QuorumState(state) => Some(state.epoch),
            _ => None,
        })
        .collect();
    assert_eq!(epochs, [Epoch(6)]);
}

#[test]
fn resigned_leader_counts_as_failed() {
    let (mut node, _, to_other) = fast_election();
    node.vote(to_other, true);
    assert_eq!(node.role(), RoleName::Prospective);
    node.end_quorum_epoch();
    assert_eq!(node.role(), RoleName::Candidate);
}

/// The response and EndQuorumEpoch use different connections.
#[test]
fn response_sent_before_resignation_changes_neither_timeout_nor_log() {
    for late in [records(30, &[]), records(35, &[(30, 35, 5)])] {
        let mut node = Node::start(30, &[(1, 0)]);
        node.rig.now = 100;
        node.end_quorum_epoch();
        assert_eq!(node.deadline(), Instant(100));
        node.fetched(late);
        assert_eq!(node.rig.raft.log_end().0, 30);
        assert_eq!(node.deadline(), Instant(100));
        node.input(Input::WakeUp);
        assert_eq!(node.role(), RoleName::Prospective);
    }
}

/// Otherwise the response of this voter would start an election with a new epoch.
#[test]
fn no_fast_election_with_a_voter_without_pre_vote() {
    let (mut node, ..) = fast_election();
    node.rig.now = 200;
    node.input(Input::WakeUp);
    assert_eq!(node.role(), RoleName::Follower, "no response");
    let again = node.rig.raft.next_wakeup();
    assert!(again < Instant(2_000), "{again:?}");
    node.input(Input::PeerFound {
        peer: NodeId(3),
        pre_vote: false,
    });
    node.sent.clear();
    node.rig.now = again.0;
    node.input(Input::WakeUp);
    assert_eq!(node.role(), RoleName::Follower);
    assert!(node.pre_votes().is_empty());
}

#[test]
fn own_view_shows_outages_across_role_changes() {
    let mut node = Node::start(0, &[]);
    let (fetch, ..) = node.fetch();
    let rig = &mut node.rig;
    let silent_ms = |rig: &mut Rig| match rig.drive(request(1, Request::DescribeLocalStatus)).pop()
    {
        Some(Output::Reply {
            response: Response::DescribeQuorum(it),
            ..
        }) => Vec::from_iter(
            it.local_status
                .unwrap()
                .voters
                .iter()
                .map(|it| it.silent_ms),
        ),
        other => panic!("{other:?}"),
    };
    let peer = NodeId(3);
    rig.now = 100;
    rig.drive(Input::PeerLost { peer });
    rig.now = 300;
    let outcome = Ok(FetchAnswer::default().response());
    rig.drive(Input::Answered {
        call: fetch,
        outcome,
    });
    while rig.now < 9_000 {
        rig.now += 100;
        rig.drive(Input::WakeUp);
    }
    assert_eq!(silent_ms(rig), [None, Some(8_700), Some(8_900)]);
    let pre_vote = true;
    rig.drive(Input::PeerFound { peer, pre_vote });
    assert_eq!(silent_ms(rig), [None, Some(8_700), None]);
    rig.drive(Input::PeerUnreachable { peer });
    assert_eq!(silent_ms(rig), [None, Some(8_700), Some(0)]);
}
