//! Slow disks and links, and two leaders in one epoch.

use bytes::Bytes;

use super::follower::{FetchAnswer, Node, hint, records};
use super::*;
use crate::raft::roles::Role;

impl Node {
    fn wait(&mut self, ms: u64) {
        self.rig.now += ms;
        self.input(Input::WakeUp);
    }

    fn reply_to(&mut self, to: Request) -> Option<Response> {
        self.rest.clear();
        self.input(request(1, to));
        self.rest.iter().find_map(|output| match output {
            Output::Reply { response, .. } => Some(response.clone()),
            _ => None,
        })
    }

    fn is_replicating(&mut self) -> bool {
        let reply = self.reply_to(begin_quorum_epoch(2, 5));
        matches!(reply, Some(Response::BeginQuorumEpoch(it)) if it.is_replicating)
    }

    fn second_leader(&self) -> Option<[i32; 2]> {
        self.rest.iter().find_map(|output| match output {
            Output::TwoLeaders { leaders, .. } => Some(leaders.map(|id| id.0)),
            _ => None,
        })
    }
}

#[test]
fn follower_keeps_its_leader_while_it_writes_unless_its_disk_hangs() {
    for (write_s, role) in [
        (1, RoleName::Follower),
        (29, RoleName::Follower),
        (31, RoleName::Prospective),
    ] {
        let mut node = Node::start(30, &[(1, 0)]);
        assert!(!node.is_replicating());
        node.fetched(records(30, &[(30, 35, 5)]));
        (0..write_s).for_each(|_| node.wait(1_000));
        assert_eq!(node.role(), role);
        assert_eq!(node.is_replicating(), role == RoleName::Follower);
    }
}

#[test]
fn fetch_timeout_begins_after_the_write() {
    let mut node = Node::start(30, &[(1, 0)]);
    node.fetched(records(30, &[(30, 35, 5)]));
    node.wait(1_900);
    node.sync();
    assert_eq!(node.deadline(), Instant(3_900));
    assert!(!node.is_replicating());
}

#[test]
fn follower_replicates_while_bytes_arrive_but_not_while_it_connects() {
    let mut node = Node::start(30, &[(1, 0)]);
    let (call, ..) = node.fetch();
    node.wait(1_500);
    node.input(Input::Connecting(call));
    assert!(!node.is_replicating());
    assert_eq!(node.deadline(), Instant(2_000));
    node.input(Input::Receiving(call));
    node.wait(1_900);
    assert!(node.is_replicating());
}

#[test]
fn request_does_not_time_out_while_its_connection_advances() {
    let mut node = Node::start(30, &[(1, 0)]);
    node.wait(2_000);
    let (call, _) = node.pre_votes()[0];
    node.rig.now += 900;
    node.input(Input::Connecting(call));
    let (expired, extended) = (Instant(4_000), Instant(4_900));
    assert_eq!(node.rig.raft.calls.take_expired(expired).len(), 1);
    assert_eq!(node.rig.raft.calls.deadline(), extended);
}

#[test]
fn fetch_size_follows_the_link_and_ignores_small_responses() {
    let mut node = Node::start(0, &[]);
    // No UpdateRaftVoter comes between the fetches.
    if let Role::Follower(role) = &mut node.rig.raft.role {
        role.voter_update.is_leader_updated = true;
    }
    let steps = [
        (1_024, 1_024, 1_600),
        (640, 0, 1_500),
        (640, 640, 0),
        (1_024, 0, 0),
    ];
    for (end, (limit_kib, kib, ms)) in (0..).zip(steps) {
        let (call, _, fetch) = node.fetch();
        assert_eq!(fetch.max_bytes, limit_kib << 10);
        node.rig.now += ms;
        let mut answer = records(0, &[(end, end + 1, 5)]);
        answer.batches[0].bytes = Bytes::from(vec![0; kib << 10]);
        node.answer(call, answer.response());
        node.sync();
    }
    let (call, ..) = node.fetch();
    node.rig.now += 1_500;
    let outcome = Err(CallFault::Silent);
    node.input(Input::Answered { call, outcome });
    assert_eq!(node.fetch().2.max_bytes, 256 << 10, "after a timeout");
}

#[test]
fn node_that_cannot_store_its_vote_sends_replicas_away_and_names_its_disk() {
    let mut node = Node::start(30, &[(1, 0)]);
    let fetch = Request::Fetch(node.fetch().2);
    node.rig.handle(request(9, vote(3, 6)));
    assert!(node.reply_to(fetch.clone()).is_none(), "it waits at first");
    node.wait(2_000);
    let Some(Response::Fetch(busy)) = node.reply_to(fetch) else {
        panic!("no response");
    };
    assert_eq!(busy.error, RaftError::Top(ErrorCode::BrokerNotAvailable));
    let Some(Response::DescribeQuorum(it)) = node.reply_to(Request::DescribeLocalStatus) else {
        panic!("no response");
    };
    let own = it.local_status.unwrap();
    assert_eq!(
        (own.disk_overdue_ms, own.hint.epoch),
        (Some(2_000), Epoch(5))
    );
}

/// The time from a vote to the next pre-votes, of which 1,000 to 1,999 ms are random.
fn round_ms(rig: &mut Rig, epoch: i32, write_ms: u64) -> u64 {
    let began = rig.now;
    let [Output::Write { token, .. }] = rig.handle(request(1, vote(3, epoch)))[..] else {
        panic!("no vote");
    };
    rig.now += write_ms;
    rig.handle(Input::Written(token));
    rig.raft.role.deadline().since(Instant(began))
}

#[test]
fn late_vote_has_one_timeout_to_win_before_a_rival_gets_a_pre_vote() {
    // The vote goes to node 3 in epoch 6.
    for (write_ms, pause_ms, sender, epoch, is_granted) in [
        (1_000, 0, 2, 6, false),
        (1_000, 999, 2, 6, false),
        (1_000, 1_000, 2, 6, true),
        (999, 0, 2, 6, true),
        (1_000, 0, 3, 6, true),
        (1_000, 0, 2, 7, true),
    ] {
        let mut rig = Node::start(30, &[(1, 0)]).rig;
        round_ms(&mut rig, 6, write_ms);
        rig.now += pause_ms;
        let mut pre_vote = vote(sender, epoch);
        if let Request::Vote(it) = &mut pre_vote {
            it.pre_vote = true;
        }
        let granted = rig
            .drive(request(2, pre_vote))
            .into_iter()
            .find_map(|it| match it {
                Output::Reply {
                    response: Response::Vote(it),
                    ..
                } => Some(it.granted),
                _ => None,
            });
        assert_eq!(
            granted,
            Some(is_granted),
            "{write_ms} {pause_ms} {sender} {epoch}"
        );
    }
}

#[test]
fn node_without_a_vote_starts_an_election_soon_after_its_disk_heals() {
    let mut node = Node::start(30, &[(1, 0)]);
    let mut outdated = vote(3, 6);
    if let Request::Vote(it) = &mut outdated {
        it.last_epoch = Epoch(0);
    }
    let outputs = node.rig.handle(request(1, outdated));
    let [Output::Write { token, .. }] = outputs[..] else {
        panic!("no new epoch");
    };
    node.rig.now += 20_000;
    node.rig.handle(Input::Written(token));
    assert_eq!(node.rig.raft.voted(), None);
    let deadline = node.rig.raft.role.deadline();
    assert!(deadline.since(Instant(node.rig.now)) <= 2_000);
}

#[test]
fn round_allows_for_writes_and_grows_until_a_commit() {
    let mut rig = Rig::new(&[1, 2, 3], Boot::default());
    rig.drive(Input::WakeUp);
    // The time since the last vote, that of the write, and the seconds that the round can take.
    let rounds = [
        (0, 0, 1..=1),
        (10, 0, 1..=1),
        (10, 3_000, 7..=7),
        (0, 0, 1..=2),
        (1_000, 0, 2..=4),
        (1_000, 0, 4..=8),
        (1_000, 0, 8..=16),
        (1_000, 0, 8..=16),
        (0, 60_000, 83..=91),
    ];
    for (epoch, (pause_ms, write_ms, seconds)) in (1..).zip(rounds) {
        rig.now += pause_ms;
        let ms = round_ms(&mut rig, epoch, write_ms);
        assert!(seconds.contains(&(ms / 1_000)), "{epoch}: {ms}");
    }
    let mut node = Node::start(30, &[(1, 0)]);
    node.rig
        .raft
        .extensions
        .copy_pacing_from(&rig.raft.extensions);
    node.fetched(records(30, &[]));
    assert_eq!(round_ms(&mut node.rig, 6, 0) / 1_000, 1);
}

#[test]
fn candidate_waits_for_slow_voters_unless_one_rejects_it() {
    for (is_rejected, seconds) in [(false, 15..17), (true, 1..3)] {
        let mut node = Node::start(30, &[(1, 0)]);
        node.rig.raft.config.request_timeout_ms = 60_000;
        node.wait(2_000);
        let (call, _) = node.pre_votes()[1];
        node.vote(call, true);
        node.sync();
        if is_rejected {
            let (call, ..) = node.sent.pop_front().unwrap();
            let response = VoteResponse {
                error: RaftError::None,
                hint: LeaderHint {
                    epoch: Epoch(6),
                    ..LeaderHint::default()
                },
                granted: false,
                local_status: None,
            };
            node.answer(call, PeerResponse::Response(Response::Vote(response)));
        }
        while node.role() == RoleName::Candidate {
            node.wait(100);
        }
        assert!(seconds.contains(&((node.rig.now - 2_000) / 1_000)));
    }
}

#[test]
fn second_leader_of_an_epoch_stops_the_node() {
    let announce = |cluster: Option<&str>, leader, epoch| {
        let Request::BeginQuorumEpoch(mut begin) = begin_quorum_epoch(leader, epoch) else {
            unreachable!()
        };
        begin.cluster_id = cluster.map(str::to_owned);
        let mut node = Node::start(30, &[(1, 0)]);
        node.rest = node
            .rig
            .handle(request(1, Request::BeginQuorumEpoch(begin)));
        (
            node.rig.raft.conflict().map(|it| it.sides.map(|id| id.0)),
            node.second_leader(),
        )
    };
    assert_eq!(announce(Some("cluster"), 3, 5), (Some([1, 3]), None));
    assert_eq!(
        announce(Some("cluster"), 9, 5),
        (None, Some([2, 9])),
        "no voter"
    );
    for (cluster, leader, epoch) in [
        (Some("cluster"), 2, 5),
        (Some("cluster"), 3, 4),
        (Some("cluster"), 3, 6),
        (Some("cluster"), -1, 5),
        (Some("other"), 3, 5),
        (None, 3, 5),
    ] {
        assert_eq!(announce(cluster, leader, epoch), (None, None));
    }
}

#[test]
fn response_that_names_a_second_leader_is_only_rejected() {
    let mut node = Node::start(30, &[(1, 0)]);
    node.fetched(FetchAnswer::default());
    node.wait(2_000);
    let (call, _) = node.pre_votes()[0];
    let response = VoteResponse {
        error: RaftError::None,
        hint: LeaderHint {
            leader: Some(NodeId(3)),
            ..hint()
        },
        granted: false,
        local_status: None,
    };
    node.answer(call, PeerResponse::Response(Response::Vote(response)));
    assert_eq!(
        (node.rig.raft.conflict(), node.second_leader()),
        (None, None)
    );
    assert_eq!(node.rig.raft.leader(), Some(NodeId(2)));
}
