//! A follower whose leader does not respond in time.

use super::follower::{Node, records};
use super::*;

/// The response is late at 500 ms.
fn node() -> Node {
    let mut node = Node::start(30, &[(1, 0)]);
    for peer in [NodeId(2), NodeId(3)] {
        let pre_vote = true;
        node.input(Input::PeerFound { peer, pre_vote });
    }
    node.fetched(records(30, &[]));
    node.rest.clear();
    assert_eq!(node.rig.raft.next_wakeup(), Instant(500));
    node
}

fn wake(node: &mut Node, now: u64) {
    node.rig.now = now;
    node.input(Input::WakeUp);
}

/// The other voter still receives data from the leader.
#[test]
fn late_response_ends_search_and_is_accepted() {
    let mut node = node();
    let (fetch, ..) = node.fetch();
    wake(&mut node, 499);
    assert!(node.sent.is_empty() && !node.grants_pre_vote());
    wake(&mut node, 500);
    let [(first, NodeId(3))] = node.pre_votes()[..] else {
        panic!("only the other follower is asked");
    };
    assert_eq!(node.role(), "follower");
    assert!(node.grants_pre_vote());
    node.vote(first, false);
    assert!(node.sent.is_empty());
    let retry_at = node.rig.raft.next_wakeup().0;
    wake(&mut node, retry_at);
    let [(second, _)] = node.pre_votes()[..] else {
        panic!("the request is repeated");
    };
    node.answer(fetch, records(35, &[(30, 35, 5)]).response());
    assert_eq!(node.rig.raft.log_end(), Offset(35));
    assert_eq!(node.deadline(), Instant(retry_at + 2_000));
    node.vote(second, true);
    assert_eq!(node.role(), "follower");
    assert!(!node.grants_pre_vote());
    // The next response may be as late.
    node.sync();
    assert!(node.rig.raft.next_wakeup().0 > 2 * retry_at);
}

#[test]
fn election_begins_if_other_follower_misses_leader_too() {
    let mut node = node();
    wake(&mut node, 500);
    let calls = node.pre_votes();
    node.vote(calls[0].0, true);
    assert_eq!(node.role(), "candidate");
}

/// The response may wait in the socket of a process that was paused.
#[test]
fn node_that_was_paused_itself_waits_again() {
    let mut node = node();
    node.sent.clear();
    wake(&mut node, 700);
    assert!(node.sent.is_empty() && !node.grants_pre_vote());
    assert_eq!(node.rig.raft.next_wakeup(), Instant(1_000));
}

#[test]
fn only_fetch_timeout_counts_with_a_voter_without_pre_vote() {
    let mut node = node();
    node.sent.clear();
    let peer = NodeId(3);
    node.input(Input::PeerFound {
        peer,
        pre_vote: false,
    });
    wake(&mut node, 500);
    assert!(node.sent.is_empty() && !node.grants_pre_vote());
    assert_eq!(node.rig.raft.next_wakeup(), Instant(2_000));
}
