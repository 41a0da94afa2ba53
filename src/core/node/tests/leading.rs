//! Large decisions, a slow disk, and lost leadership.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};

use super::*;
use crate::raft::VoteRequest;
use crate::records::batch::Batch;

impl Bench {
    /// With broker 2, which is not fenced; returns its epoch.
    pub(super) fn with_broker() -> (Self, i64) {
        let mut bench = Self::active();
        let ticket = bench.register(2, 0xb);
        bench.settle();
        let epoch = bench.epoch_of_registration(ticket);
        bench.heartbeat(2, epoch, epoch, false);
        bench.settle();
        (bench, epoch)
    }

    fn create(&mut self, name: &'static str, partitions: i32) {
        let ticket = self.submit_create(name, partitions);
        self.settle();
        match self.reply(ticket) {
            Ok(Reply::CreateTopics(reply)) => assert_eq!(reply.topics[0].error_code, 0),
            other => panic!("not created: {other:?}"),
        }
    }

    pub(super) fn submit_create(&mut self, name: &str, partitions: i32) -> Ticket {
        let topic = CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_num_partitions(partitions)
            .with_replication_factor(1);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(1_000);
        self.submit(7, ControllerRequest::CreateTopics(request))
    }

    fn wants_to_shut_down(&mut self, epoch: i64) -> Ticket {
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(2.into())
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(self.published.end.0)
            .with_want_shut_down(true);
        self.submit(1, ControllerRequest::BrokerHeartbeat(request))
    }

    fn may_end(&self, ticket: Ticket) -> bool {
        match self.reply(ticket) {
            Ok(Reply::BrokerHeartbeat(reply)) => reply.should_shut_down,
            other => panic!("no answer to a heartbeat: {other:?}"),
        }
    }

    /// Runs for this time, with a fast disk.
    pub(super) fn pass(&mut self, ms: u64) {
        let end = self.ms + ms;
        self.settle();
        while self.ms < end && self.halted.is_none() {
            self.ms = self.node.next_wakeup().0.clamp(self.ms + 1, end);
            self.step(Event::WakeUp);
            self.settle();
        }
        assert_eq!(self.halted, None);
    }

    /// Number of records in each batch after the first `batches`.
    pub(super) fn batches_since(&self, batches: usize) -> Vec<i64> {
        let counts = self.log[batches..].iter().map(|(first, end, bytes)| {
            let batch = Batch::parse(bytes.clone()).unwrap();
            assert_eq!(batch.records().count() as i64, end.0 - first.0);
            end.0 - first.0
        });
        counts.collect()
    }

    fn leaderless(&self) -> usize {
        self.published.image.partitions_without_leader().count()
    }

    /// Another node requests a vote in a newer epoch, so the leader resigns.
    pub(super) fn depose(&mut self) {
        let vote = VoteRequest {
            cluster_id: None,
            voter: None,
            candidate: ReplicaKey {
                id: NodeId(9),
                directory: Uuid::nil(),
            },
            epoch: Epoch(self.published.epoch.0 + 1),
            last_epoch: Epoch(0),
            last_offset: Offset::ZERO,
            pre_vote: false,
        };
        self.raft_request(Ticket(8_000), RaftRequest::Vote(vote));
    }
}

#[test]
fn broker_shuts_down_in_two_heartbeats() {
    let (mut bench, epoch) = Bench::with_broker();
    bench.create("t", 250);
    let batches = bench.log.len();
    let first = bench.wants_to_shut_down(epoch);
    bench.settle();
    assert!(!bench.may_end(first));
    assert_eq!(bench.leaderless(), 250);
    assert_eq!(bench.log.len(), batches + 1, "one batch");
    let second = bench.wants_to_shut_down(epoch);
    bench.settle();
    assert!(bench.may_end(second));
    assert_eq!(bench.halted, None);
}

/// A new process of broker 2, which led 18,000 partitions, registers.
fn large_registration() -> (Bench, Ticket) {
    let (mut bench, _) = Bench::with_broker();
    bench.create("a", 9_000);
    bench.create("b", 9_000);
    // Its session has expired, but this was not checked yet.
    bench.ms += 9_001;
    let again = bench.register(2, 0xc);
    bench.settle();
    (bench, again)
}

#[test]
fn large_request_needs_several_steps() {
    let (mut bench, again) = large_registration();
    let batches = bench.log.len();
    let epoch = bench.published.image.broker(NodeId(2)).unwrap().epoch;
    while !bench.replies.contains_key(&again) {
        assert_eq!(
            bench.published.image.broker(NodeId(2)).unwrap().epoch,
            epoch
        );
        assert!(bench.node.next_wakeup() <= Instant(bench.ms));
        bench.step(Event::WakeUp);
        bench.settle();
    }
    let registered = bench.epoch_of_registration(again);
    let broker = bench.published.image.broker(NodeId(2)).unwrap();
    assert_eq!(broker.epoch.0, registered);
    assert_eq!(bench.leaderless(), 18_000);
    let sizes = bench.batches_since(batches);
    assert!(sizes.iter().all(|size| *size <= 2_001), "{sizes:?}");
}

#[test]
fn lost_leadership_fails_a_request_between_its_steps() {
    let (mut bench, again) = large_registration();
    assert!(!bench.replies.contains_key(&again));
    bench.depose();
    let error = bench.reply(again).as_ref().unwrap_err();
    assert_eq!(error.code, ErrorCode::NotController);
    assert_eq!(bench.leaderless(), 2_000);
    for _ in 0..100 {
        if !bench.published.is_active {
            bench.pass(100);
        }
    }
    assert!(bench.published.is_active);
    bench.pass(100);
    assert_eq!(bench.leaderless(), 0, "leads its in-sync partitions");
    bench.pass(11_000);
    assert_eq!(bench.leaderless(), 18_000, "fenced by the next leader");
}

#[test]
fn large_broker_shuts_down_in_several_batches() {
    let (mut bench, epoch) = Bench::with_broker();
    bench.create("a", 5_000);
    let batches = bench.log.len();
    let first = bench.wants_to_shut_down(epoch);
    bench.settle();
    assert!(!bench.may_end(first));
    for slice in 1..=2 {
        assert_eq!(bench.leaderless(), 2_000 * slice - 1);
        assert!(bench.node.next_wakeup() <= Instant(bench.ms));
        bench.step(Event::WakeUp);
        bench.settle();
    }
    assert_eq!(bench.leaderless(), 5_000);
    assert_eq!(bench.batches_since(batches), [2_000, 2_000, 1_001]);
    assert!(bench.node.next_wakeup() > Instant(bench.ms));
    let second = bench.wants_to_shut_down(epoch);
    bench.settle();
    assert!(bench.may_end(second));
}

#[test]
fn large_silent_broker_is_fenced() {
    let (mut bench, _) = Bench::with_broker();
    bench.create("a", 9_000);
    bench.create("b", 9_000);
    bench.pass(11_000);
    assert!(bench.published.image.broker(NodeId(2)).unwrap().fenced);
    assert_eq!(bench.leaderless(), 18_000);
}

#[test]
fn periodic_work_waits_for_a_slow_disk() {
    let (mut bench, _) = Bench::with_broker();
    let mut topics = 0..;
    while !bench.node.leader_stage.writer().unwrap().is_busy() {
        let name = format!("topic-{}", topics.next().unwrap());
        bench.submit_create(&name, 1_000);
    }
    bench.ms += 1_000;
    bench.step(Event::WakeUp);
    // NoOp records and sessions are due, but wait for the disk.
    assert!(bench.node.next_wakeup() > Instant(bench.ms));
    bench.settle();
    assert!(bench.node.next_wakeup() <= Instant(bench.ms));
    bench.step(Event::WakeUp);
    assert!(bench.node.next_wakeup() > Instant(bench.ms));
}

#[test]
fn stopping_node_ignores_periodic_work() {
    let mut bench = Bench::active();
    bench.register(2, 0xb);
    bench.step(Event::Shutdown);
    bench.ms += 100;
    bench.step(Event::WakeUp);
    let due = controller::periodic::noop_due(&settings(), Instant(0));
    bench.ms = bench.ms.max(due.0);
    assert!(bench.node.next_wakeup() > Instant(bench.ms));
}

#[test]
fn lost_leadership_fails_requests_and_restores_the_image() {
    let (mut bench, epoch) = Bench::with_broker();
    let committed = bench.published.image.clone();
    let registers = bench.register(3, 0xc);
    let waits = bench.heartbeat(2, epoch, epoch, false);
    bench.depose();
    for ticket in [registers, waits] {
        let error = bench.reply(ticket).as_ref().unwrap_err();
        assert_eq!(error.code, ErrorCode::NotController);
    }
    assert!(!bench.published.is_active);
    assert!(bench.published.image == committed);
    assert!(bench.node.leader_stage.writer().is_none());
    let late = bench.heartbeat(2, epoch, epoch, false);
    let error = bench.reply(late).as_ref().unwrap_err();
    assert_eq!(error.code, ErrorCode::NotController);
    // The record is still in the log: the next leader commits it.
    bench.pass(5_000);
    assert!(bench.published.is_active);
    assert!(bench.published.image.broker(NodeId(3)).is_some());
    let replayed = bench.replayed();
    assert!(bench.published.image == replayed);
}

#[test]
fn each_leadership_begins_with_new_sessions() {
    let (mut bench, _) = Bench::with_broker();
    bench.pass(6_000);
    bench.depose();
    while !bench.published.is_active {
        bench.pass(100);
    }
    bench.pass(8_000);
    let fenced = |bench: &Bench| bench.published.image.broker(NodeId(2)).unwrap().fenced;
    assert!(
        !fenced(&bench),
        "14 s of silence, 8 of them under this leader"
    );
    bench.pass(3_000);
    assert!(fenced(&bench));
}

#[test]
fn new_epoch_is_published_without_new_records() {
    let mut bench = Bench::active();
    let (end, epoch) = (bench.published.end, bench.published.epoch);
    bench.depose();
    // Enough for an election, too short for a NoOp record.
    while !bench.published.is_active {
        bench.pass(1);
    }
    assert!(bench.published.epoch > epoch);
    assert!(bench.published.end > end);
    assert_eq!(bench.published.end, bench.node.raft().log_end());
}

#[test]
fn features_end_stays_at_their_last_change() {
    let mut bench = Bench::active();
    let features = bench.published.features_end;
    assert!(features < bench.published.end, "the registration is later");
    bench.register(2, 0xb);
    bench.settle();
    assert_eq!(bench.published.features_end, features);
}
