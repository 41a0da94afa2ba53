//! A follower whose leader does not respond in time.

use super::follower::{Node, records};
use super::*;
use crate::raft::roles::Role;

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
    assert_eq!(node.role(), RoleName::Follower);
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
    assert_eq!(node.role(), RoleName::Follower);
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
    assert_eq!(node.role(), RoleName::Candidate);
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

/// A follower whose last fetch got its response at time 0.
fn node_with_timeout(fetch_timeout_ms: u64) -> Node {
    let mut node = node();
    node.rig.raft.config.fetch_timeout_ms = fetch_timeout_ms;
    node.fetched(records(30, &[]));
    node
}

/// Lets time pass until the node misses its leader. Returns that time.
fn wait_for_search(node: &mut Node) -> u64 {
    while !matches!(&node.rig.raft.role, Role::Follower(it) if it.fetch_monitor.is_leader_silent())
    {
        assert_eq!(node.role(), RoleName::Follower);
        wake(node, node.rig.raft.next_wakeup().0);
    }
    node.rig.now
}

/// From 12 s on the limit exceeds the request timeout, so the fetch is repeated meanwhile.
#[test]
fn limit_scales_with_fetch_timeout() {
    for (timeout, limit) in [(1_000, 500), (2_000, 500), (10_000, 1_700), (30_000, 4_700)] {
        assert_eq!(wait_for_search(&mut node_with_timeout(timeout)), limit);
    }
}

#[test]
fn limit_continues_if_the_connection_reports_the_timeout() {
    let mut node = node_with_timeout(30_000);
    let (call, ..) = node.fetch();
    node.rig.now = 1_900;
    let outcome = Err(CallFault::Silent);
    node.input(Input::Answered { call, outcome });
    assert_eq!(wait_for_search(&mut node), 4_700);
}

/// The leader stalls, and another one is elected. Returns the limit that applied.
fn replace_silent_leader(node: &mut Node, responds: bool) -> u64 {
    let (start, (fetch, ..)) = (node.rig.now, node.fetch());
    let limit = wait_for_search(node) - start;
    let epoch = node.rig.raft.epoch().next();
    node.sent.clear();
    let outputs = node.rig.drive(request(1, begin_quorum_epoch(2, epoch.0)));
    let call = outputs.iter().find_map(|output| match output {
        Output::Send { call, .. } => Some(*call),
        _ => None,
    });
    if responds {
        node.answer(fetch, records(30, &[]).response());
    }
    let mut response = records(30, &[]).response();
    if let PeerResponse::Fetch { response, .. } = &mut response {
        response.hint.epoch = epoch;
    }
    node.answer(call.unwrap(), response);
    limit
}

#[test]
fn limit_grows_after_false_alarms_but_not_after_failures() {
    for (timeout, responds, expected) in [
        (2_000, true, [500, 575, 650, 650]),
        (4_000, true, [800, 950, 1_100, 1_100]),
        (2_000, false, [500; 4]),
    ] {
        let mut node = node_with_timeout(timeout);
        let limits = expected.map(|_| replace_silent_leader(&mut node, responds));
        assert_eq!(limits, expected);
    }
}
