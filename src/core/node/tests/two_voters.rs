//! A leader that needs another voter for each commit.

use super::*;
use crate::node::leader::writer::BATCH_WAIT_MS_MAX;
use crate::raft::{
    CallFault, LeaderHint, LocalStatus, RaftError, Response, SimpleResponse, VoteResponse,
};

const OTHER: i32 = 9;

impl Bench {
    /// Node 1 with the voters 1 and 9.
    fn pair() -> Self {
        Self::pair_with(Vec::new(), None)
    }

    pub(super) fn pair_with(log: Vec<(Offset, Offset, Bytes)>, state: Option<QuorumState>) -> Self {
        let rules = RetentionRules::default();
        Self::build(log, state, rules, &[NodeId(1), NodeId(OTHER)])
    }

    /// Node 9 grants every vote until this node leads, and responds to no other request.
    pub(super) fn win(&mut self) {
        self.win_with(None);
    }

    /// Like [`Self::win`], with this view in the votes.
    pub(super) fn win_with(&mut self, view: Option<&LocalStatus>) {
        while !self.node.raft().is_leader() {
            assert!(self.ms < 60_000, "it never leads");
            self.settle();
            for (call, request) in std::mem::take(&mut self.sends) {
                let outcome = match request {
                    PeerRequest::Raft(RaftRequest::Vote(vote)) => {
                        Ok(PeerAnswer::Raft(Response::Vote(VoteResponse {
                            error: RaftError::None,
                            hint: LeaderHint {
                                epoch: vote.epoch,
                                ..LeaderHint::default()
                            },
                            granted: true,
                            local_status: view.cloned().map(Box::new),
                        })))
                    }
                    _ => Err(CallFault::Silent),
                };
                self.step(Event::Answered { call, outcome });
            }
            if self.pending.is_empty() && self.sends.is_empty() {
                self.ms = self.node.next_wakeup().0.max(self.ms + 1);
                self.step(Event::WakeUp);
            }
        }
        self.settle();
        self.confirm_other();
    }

    /// Node 9 fetches no record, and its address confirms its directory id.
    fn confirm_other(&mut self) {
        self.has(Offset::ZERO);
        while let Some((call, _)) = self.sends.pop() {
            let outcome = Ok(PeerAnswer::Raft(Response::BeginQuorumEpoch(
                SimpleResponse {
                    is_replicating: false,
                    local_status: None,
                    error: RaftError::None,
                    hint: LeaderHint {
                        epoch: self.node.raft().epoch(),
                        ..LeaderHint::default()
                    },
                },
            )));
            self.step(Event::Answered { call, outcome });
        }
    }

    /// Node 9 fetches from this offset.
    pub(super) fn has(&mut self, from: Offset) {
        self.tickets += 1;
        let raft = self.node.raft();
        let fetch = FetchRequest {
            cluster_id: None,
            replica: ReplicaKey {
                id: NodeId(OTHER),
                directory: Uuid::from_u128(99),
            },
            current_leader_epoch: raft.epoch().0,
            fetch_offset: from.0,
            last_fetched_epoch: match from {
                Offset::ZERO => 0,
                from => raft.epoch_of(from.prev()).0,
            },
            high_watermark: from.0,
            max_wait_ms: 0,
            max_bytes: 1 << 20,
            declines_leadership: false,
        };
        self.raft_request(Ticket(self.tickets), RaftRequest::Fetch(fetch));
    }

    /// Both voters get all records until all are committed.
    pub(super) fn follow_all(&mut self) {
        for _ in 0..20 {
            self.settle();
            self.has(self.node.raft().log_end());
        }
    }
}

fn leading() -> Bench {
    let mut bench = Bench::pair();
    bench.win();
    bench.follow_all();
    assert!(bench.published.is_active);
    bench
}

#[test]
fn records_of_earlier_epochs_are_replayed_before_requests() {
    let mut old = Bench::active();
    for broker in [2, 3] {
        old.register(broker, 0xb0 + broker as u128);
        old.settle();
    }
    let voters = [NodeId(1), NodeId(OTHER)];
    let rules = RetentionRules::default();
    let mut bench = Bench::build(old.log, None, rules, &voters);
    let left = bench.node.raft().log_end();
    bench.win();
    assert!(bench.published.image.brokers().is_empty());
    let early = bench.heartbeat(2, 1, 0, false);
    let code = bench.reply(early).as_ref().unwrap_err().code;
    assert_eq!(code, ErrorCode::NotController);

    // The other voter has all records except the first one of this leader.
    bench.has(left);
    bench.settle();
    assert!(!bench.published.is_active && bench.published.end == Offset::ZERO);
    bench.has(bench.node.raft().log_end());
    bench.settle();
    assert!(bench.published.is_active);
    assert_eq!(bench.published.image.brokers().len(), 2);
    assert_eq!(bench.halted, None);
}

#[test]
fn reply_waits_for_a_majority() {
    let mut bench = leading();
    let ticket = bench.register(2, 0xb2);
    bench.settle();
    assert!(!bench.replies.contains_key(&ticket));
    assert!(bench.published.image.brokers().is_empty());
    bench.has(bench.node.raft().log_end());
    assert!(bench.reply(ticket).is_ok());
    assert_eq!(bench.published.image.brokers().len(), 1);
}

/// The limit of uncommitted batches.
#[test]
fn requests_fail_while_followers_are_too_slow() {
    let mut bench = leading();
    let mut rejected = None;
    for broker in 0..1_100 {
        let ticket = bench.register(100 + broker, 0xc000 + broker as u128);
        bench.settle();
        if let Some(Answer::Controller(Err(error))) = bench.replies.get(&ticket) {
            rejected = Some((broker, error.code));
            break;
        }
    }
    let (count, code) = rejected.expect("no limit");
    assert!((900..=1_000).contains(&count), "{count}");
    assert_eq!(code, ErrorCode::RequestTimedOut);
    assert!(bench.published.image.brokers().is_empty());
    bench.has(bench.node.raft().log_end());
    assert_eq!(bench.published.image.brokers().len(), count as usize);
    let ticket = bench.register(7, 0xb7);
    bench.follow_all();
    assert!(bench.reply(ticket).is_ok());
}

#[test]
fn leader_without_followers_resigns_and_fails_requests() {
    let mut bench = leading();
    let end = bench.published.end;
    let ticket = bench.register(2, 0xb2);
    bench.settle();
    while bench.node.raft().is_leader() {
        assert!(bench.ms < 60_000, "never resigns");
        bench.ms = bench.node.next_wakeup().0.max(bench.ms + 1);
        bench.step(Event::WakeUp);
        bench.settle();
    }
    let code = bench.reply(ticket).as_ref().unwrap_err().code;
    assert_eq!(code, ErrorCode::NotController);
    assert!(!bench.published.is_active);
    assert_eq!(bench.published.end, end);
    assert!(bench.node.metadata.working().image().brokers().is_empty());
    assert_eq!(bench.halted, None);
}

#[test]
fn progress_needs_a_commit_in_the_epoch_and_no_waiting_records() {
    let progress_after = |bench: &mut Bench, ms| {
        bench.ms += ms;
        let now = bench.now();
        let last = bench.node.status(now).last_progress;
        last.map(|(_, at)| now.wall.0 - at.0)
    };
    let mut bench = Bench::pair();
    bench.win();
    assert_eq!(progress_after(&mut bench, 100), None);
    bench.follow_all();
    assert_eq!(progress_after(&mut bench, 100), Some(0));
    assert_eq!(progress_after(&mut bench, 100), Some(0), "idle");
    // The other voter keeps the leader in office, but stores nothing.
    let end = bench.node.raft().log_end();
    bench.register(2, 0xb2);
    bench.settle();
    for round in 1..=10 {
        bench.has(end);
        assert_eq!(progress_after(&mut bench, 1_000), Some(round * 1_000));
    }
    assert!(bench.node.raft().is_leader());
    bench.follow_all();
    assert_eq!(progress_after(&mut bench, 100), Some(0));
}

#[test]
fn commit_is_progress_even_if_more_records_wait() {
    let mut bench = leading();
    bench.node.status(bench.now());
    let [first_end, _] = [2, 3].map(|broker| {
        bench.register(broker, 0xb0 + broker as u128);
        bench.settle();
        bench.node.raft().log_end()
    });
    bench.ms += 100;
    bench.has(first_end);
    let progress = bench.node.status(bench.now()).last_progress;
    assert_eq!(progress, Some((bench.published.epoch, bench.now().wall)));
}

#[test]
fn stream_of_writes_has_one_batch_for_each_commit() {
    let mut bench = leading();
    bench.ms += 1_000;
    let mut ids = 100..;
    let mut write = |bench: &mut Bench| {
        let id = ids.next().unwrap();
        let ticket = bench.register(id, id as u128);
        bench.settle();
        ticket
    };
    let batches = bench.log.len();
    write(&mut bench);
    write(&mut bench);
    assert_eq!(bench.batches_since(batches), [1, 1], "no stream yet");
    while !bench.node.raft().has_stream_of_writes(bench.now().instant) {
        write(&mut bench);
        bench.follow_all();
    }
    let batches = bench.log.len();
    let tickets = [(); 3].map(|()| write(&mut bench));
    assert_eq!(bench.batches_since(batches), [1]);
    bench.has(bench.node.raft().log_end());
    assert_eq!(
        tickets.map(|own| bench.is_answered(own)),
        [true, false, false]
    );
    bench.settle();
    assert_eq!(bench.batches_since(batches), [1, 2]);

    // A voter that falls silent does not keep the next batch from this node's disk.
    write(&mut bench);
    bench.ms += BATCH_WAIT_MS_MAX;
    bench.step(Event::WakeUp);
    bench.settle();
    assert_eq!(bench.batches_since(batches), [1, 2, 1]);
}
