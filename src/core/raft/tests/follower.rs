//! Responses of a leader and their effect on the log of a follower.

use std::collections::VecDeque;

use bytes::Bytes;

use super::*;
use crate::raft::follower::rejection::Rejection;
use crate::raft::roles::Role;
use crate::types::CallId;

pub(super) fn id(offset: i64, epoch: i32) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: Offset(offset),
        epoch: Epoch(epoch),
    }
}

/// Node 1, a follower of node 2 in epoch 5.
pub(super) struct Node {
    pub(super) rig: Rig,
    pub(super) disk: VecDeque<(Token, Write)>,
    pub(super) sent: VecDeque<(CallId, Peer, PeerRequest)>,
    pub(super) rest: Vec<Output>,
}

impl Node {
    /// `epochs`: epoch and first offset.
    pub(super) fn start(end: i64, epochs: &[(i32, i64)]) -> Self {
        Self::boot(Boot {
            log_end: Offset(end),
            epochs: epochs
                .iter()
                .map(|(epoch, first)| (Epoch(*epoch), Offset(*first)))
                .collect(),
            ..Boot::default()
        })
    }

    pub(super) fn boot(mut boot: Boot) -> Self {
        boot.quorum_state = Some(QuorumState {
            epoch: Epoch(5),
            leader: Some(NodeId(2)),
            voted: None,
            voters: vec![NodeId(1), NodeId(2), NodeId(3)],
            kraft_version: 0,
            loss: None,
            conflict: None,
            history_of: None,
            proven_losses: Default::default(),
        });
        let mut node = Self {
            rig: Rig::new(&[1, 2, 3], boot),
            disk: VecDeque::new(),
            sent: VecDeque::new(),
            rest: Vec::new(),
        };
        node.input(Input::WakeUp);
        node
    }

    pub(super) fn input(&mut self, input: Input) {
        for output in self.rig.handle(input) {
            self.output(output);
        }
    }

    fn output(&mut self, output: Output) {
        match output {
            Output::Write { token, write, then } => {
                self.disk.push_back((token, write));
                assert!(then.is_empty(), "{then:?}");
            }
            Output::Send { call, to, request } => self.sent.push_back((call, to, request)),
            Output::QuorumChanged | Output::KeepOpen(_) => {}
            other => self.rest.push(other),
        }
    }

    /// Completes all writes and returns them.
    pub(super) fn sync(&mut self) -> Vec<Write> {
        let mut done = Vec::new();
        while let Some((token, write)) = self.disk.pop_front() {
            done.push(write);
            self.input(Input::Written(token));
        }
        done
    }

    /// Removes the only request, which is a fetch.
    pub(super) fn fetch(&mut self) -> (CallId, Peer, FetchRequest) {
        assert_eq!(self.sent.len(), 1, "{:?}", self.sent);
        match self.sent.pop_front() {
            Some((call, to, PeerRequest::Raft(Request::Fetch(fetch)))) => (call, to, fetch),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn answer(&mut self, call: CallId, response: PeerResponse) {
        let outcome = Ok(response);
        self.input(Input::Answered { call, outcome });
    }

    /// Responds to the open fetch.
    pub(super) fn fetched(&mut self, answer: FetchAnswer) {
        let (call, ..) = self.fetch();
        self.answer(call, answer.response());
    }

    pub(super) fn deadline(&self) -> Instant {
        match &self.rig.raft.role {
            Role::Follower(role) => role.deadline,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn rejected(&self) -> u64 {
        self.rig.raft.fetching.rejected_responses
    }

    /// Whether the last rejection was for lost committed records.
    pub(super) fn leader_lost_records(&self) -> bool {
        let last = self.rig.raft.fetching.last_rejection;
        last.is_some_and(|(_, why)| matches!(why, Rejection::LostCommitted(_)))
    }

    pub(super) fn committed(&mut self) -> Vec<i64> {
        let offsets = std::mem::take(&mut self.rest).into_iter();
        offsets
            .map(|output| match output {
                Output::Committed(offset) => offset.0,
                other => panic!("{other:?}"),
            })
            .collect()
    }

    pub(super) fn grants_pre_vote(&mut self) -> bool {
        let Request::Vote(mut body) = vote(3, 5) else {
            unreachable!()
        };
        body.pre_vote = true;
        body.last_epoch = Epoch(5);
        self.input(request(77, Request::Vote(body)));
        match self.rest.pop() {
            Some(Output::Reply {
                response: Response::Vote(vote),
                ..
            }) => vote.granted,
            other => panic!("{other:?}"),
        }
    }
}

/// Node 2's response to a fetch.
#[derive(Clone, Default)]
pub(super) struct FetchAnswer {
    pub(super) high_watermark: i64,
    pub(super) diverging: Option<OffsetAndEpoch>,
    pub(super) snapshot: Option<OffsetAndEpoch>,
    pub(super) batches: Vec<FetchedBatch>,
}

impl FetchAnswer {
    pub(super) fn response(self) -> PeerResponse {
        PeerResponse::Fetch {
            response: FetchResponse {
                error: RaftError::None,
                hint: hint(),
                high_watermark: self.high_watermark,
                log_start: Offset::ZERO,
                diverging: self.diverging,
                snapshot: self.snapshot,
                records: Bytes::new(),
                leader: Default::default(),
            },
            batches: self.batches,
        }
    }
}

pub(super) fn hint() -> LeaderHint {
    LeaderHint {
        leader: Some(NodeId(2)),
        epoch: Epoch(5),
        endpoint: Some(("localhost".into(), 9_090)),
    }
}

fn batch(first: i64, end: i64, epoch: i32) -> FetchedBatch {
    FetchedBatch {
        time: Timestamp(0),
        first: Offset(first),
        end: Offset(end),
        epoch: Epoch(epoch),
        control: Vec::new(),
        bytes: Bytes::from(format!("<{first}..{end}@{epoch}>")),
    }
}

pub(super) fn records(high_watermark: i64, batches: &[(i64, i64, i32)]) -> FetchAnswer {
    FetchAnswer {
        high_watermark,
        batches: batches.iter().map(|(f, e, p)| batch(*f, *e, *p)).collect(),
        ..FetchAnswer::default()
    }
}

#[test]
fn batches_from_the_first_invalid_one_on_are_dropped() {
    for (batches, end) in [
        (&[(31, 32, 5)][..], 30),
        (&[(29, 32, 5)], 30),
        (&[(30, 30, 5)], 30),
        (&[(30, 29, 5)], 30),
        (&[(30, 31, 2)], 30),
        (&[(30, 31, 6)], 30),
        (&[(30, 31, -1)], 30),
        (&[(30, 31, 4), (31, 33, 3)], 31),
        (&[(30, 31, 4), (32, 33, 4)], 31),
        (&[(30, 31, 4), (31, i64::MIN, 4)], 31),
    ] {
        let mut node = Node::start(30, &[(1, 0), (3, 20)]);
        node.rig.now = 100;
        node.fetched(records(i64::MAX, batches));
        let expected = Offset(end);
        assert_eq!(node.rig.raft.log_end(), expected, "{batches:?}");
        assert_eq!(node.committed(), [end], "{batches:?}");
        // A response without a valid batch does not reset the fetch timeout.
        let is_useless = end == 30;
        assert_eq!(node.rejected(), u64::from(is_useless), "{batches:?}");
        let deadline = if is_useless { 2_000 } else { 2_100 };
        assert_eq!(node.deadline(), Instant(deadline), "{batches:?}");
    }
}

#[test]
fn useful_response_resets_fetch_timeout_and_blocks_pre_votes() {
    let mut node = Node::start(30, &[(1, 0)]);
    assert!(node.grants_pre_vote());
    node.rig.now = 700;
    node.fetched(records(30, &[]));
    assert_eq!(node.committed(), [30]);
    assert_eq!(node.deadline(), Instant(2_700));
    assert!(!node.grants_pre_vote());
    node.rig.now = 900;
    node.fetched(FetchAnswer {
        diverging: Some(id(30, 1)),
        ..FetchAnswer::default()
    });
    assert_eq!(node.deadline(), Instant(2_700), "not useful");
}

/// A leader that is short of memory responds without the records.
#[test]
fn empty_response_resets_fetch_timeout_and_fetch_repeats_after_pause() {
    let mut node = Node::start(30, &[(1, 0)]);
    node.rig.now = 700;
    node.fetched(records(35, &[]));
    assert_eq!(node.committed(), [30]);
    assert_eq!((node.rejected(), node.deadline()), (0, Instant(2_700)));
    node.sent.clear();
    node.rig.now = 720;
    node.input(Input::WakeUp);
    let (_, to, fetch) = node.fetch();
    assert_eq!(to.name, PeerName::Node(NodeId(2)));
    assert_eq!(fetch.fetch_offset, 30);
}

/// KIP-595: at the earlier end of the epoch.
#[test]
fn diverging_log_is_truncated_and_compared_again() {
    for (diverging, end) in [
        (id(25, 3), 25),
        (id(27, 3), 27),
        (id(99, 2), 20),
        (id(15, 2), 20),
        (id(15, 1), 15),
        (id(99, 1), 20),
        (id(0, 0), 0),
    ] {
        let mut node = Node::start(30, &[(1, 0), (3, 20)]);
        node.rig.now = 100;
        node.fetched(FetchAnswer {
            high_watermark: 30,
            diverging: Some(diverging),
            ..FetchAnswer::default()
        });
        assert!(node.sent.is_empty(), "not durable");
        assert!(node.committed().is_empty());
        let writes = node.sync();
        assert!(
            matches!(writes[..], [Write::Truncate { end: Offset(at) }] if at == end),
            "{diverging:?} {writes:?}"
        );
        assert_eq!(node.rig.raft.log_end(), Offset(end));
        assert_eq!(node.deadline(), Instant(2_100));
        let (_, _, fetch) = node.fetch();
        let last = if end > 20 { 3 } else { i32::from(end > 0) };
        assert_eq!((fetch.fetch_offset, fetch.last_fetched_epoch), (end, last));
    }
}

#[test]
fn invalid_truncation_is_rejected() {
    for diverging in [
        id(30, 3),
        id(99, 3),
        id(10, 7),
        id(9, 1),
        id(0, 0),
        id(-1, 1),
        id(i64::MIN, i32::MIN),
        id(i64::MAX, i32::MAX),
    ] {
        let mut node = Node::start(30, &[(1, 0), (3, 20)]);
        node.fetched(records(10, &[]));
        node.rig.now = 100;
        assert_eq!(node.committed(), [10]);
        node.fetched(FetchAnswer {
            diverging: Some(diverging),
            ..FetchAnswer::default()
        });
        assert!(node.disk.is_empty(), "{diverging:?}");
        assert_eq!(node.rejected(), 1);
        assert_eq!(node.rig.raft.role_name(), RoleName::Follower);
        assert_eq!(node.deadline(), Instant(2_000), "no response");
        // Another voter gets a fetch during the backoff, then the leader again.
        let (_, to, _) = node.fetch();
        assert_eq!(to.name, PeerName::Node(NodeId(3)));
        node.rig.now = 120;
        node.input(Input::WakeUp);
        let (_, to, _) = node.fetch();
        assert_eq!(to.name, PeerName::Node(NodeId(2)));
    }
}

#[test]
fn records_below_stored_high_watermark_are_not_truncated() {
    let log = Boot {
        log_end: Offset(30),
        epochs: vec![(Epoch(1), Offset(0)), (Epoch(3), Offset(20))],
        ..Boot::default()
    };
    let marked = Boot {
        commit: Some(id(25, 3)),
        ..log.clone()
    };
    let snapshot = Boot {
        snapshots: vec![id(25, 3)],
        ..log
    };
    for boot in [marked, snapshot] {
        for (at, is_truncated) in [(24, false), (25, true)] {
            let mut node = Node::boot(boot.clone());
            node.fetched(FetchAnswer {
                diverging: Some(id(at, 3)),
                ..FetchAnswer::default()
            });
            assert_eq!(node.sync().len(), usize::from(is_truncated), "{at}");
            assert_eq!(node.rejected(), u64::from(!is_truncated), "{at}");
            assert_eq!(node.leader_lost_records(), !is_truncated, "{at}");
        }
    }
}

#[test]
fn no_fetch_while_a_write_is_open() {
    let boot = Boot {
        log_end: Offset(30),
        epochs: vec![(Epoch(1), Offset(0))],
        snapshots: vec![id(20, 1)],
        ..Boot::default()
    };
    let mut node = Node::boot(boot);
    let (call, ..) = node.fetch();
    node.input(Input::Clean(id(20, 1)));
    node.answer(call, records(30, &[]).response());
    assert!(node.sent.is_empty());
    assert_eq!(node.sync().len(), 1);
    node.fetch();
}

#[test]
fn observer_without_listeners_waits_briefly_until_the_commit() {
    let mut node = Node::start(10, &[(5, 0)]);
    node.rig.raft.config.endpoints.clear();
    for (high_watermark, wait_ms) in [(9, 5), (10, 500)] {
        node.fetched(records(high_watermark, &[]));
        assert_eq!(node.rig.raft.fetch_wait_ms(), wait_ms);
    }
}

#[test]
fn stored_high_watermark_is_sent_to_a_leader_that_lacks_it() {
    let mut node = Node::boot(Boot {
        log_end: Offset(30),
        epochs: vec![(Epoch(1), Offset(0)), (Epoch(3), Offset(20))],
        commit: Some(id(25, 3)),
        ..Boot::default()
    });
    node.fetched(FetchAnswer {
        diverging: Some(id(24, 3)),
        ..FetchAnswer::default()
    });
    let (_, _, fetch) = node.fetch();
    assert_eq!(fetch.high_watermark, 25);
}
