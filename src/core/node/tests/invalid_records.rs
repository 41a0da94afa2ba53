//! Decisions with records that cannot be written.

use super::batching::topic_record;
use super::*;

impl Bench {
    /// Appends records of periodic work.
    fn run_periodic_work(&mut self, records: Vec<VersionedRecord>) {
        let now = self.now();
        let mut effects = Vec::new();
        self.node.append_task_records(now, records, &mut effects);
        self.take(effects);
    }

    /// Ends the leadership for another reason.
    fn step_down(&mut self) {
        let now = self.now();
        let mut effects = Vec::new();
        self.node.drive_raft(now, Input::Resign, &mut effects);
        self.take(effects);
        assert_eq!(self.node.raft().role_name(), RoleName::Resigned);
    }
}

#[test]
fn invalid_periodic_work_ends_only_the_leadership() {
    let (mut bench, epoch) = Bench::with_broker();
    let term = bench.published.epoch;
    // One batch is being written, and the next one is open.
    let all = [true, false].map(|fence| bench.heartbeat(2, epoch, epoch, fence));
    let end = bench.node.next_offset();
    bench.run_periodic_work(vec![topic_record(true), topic_record(false)]);
    assert!(!bench.published.is_active);
    assert_eq!(bench.node.raft().role_name(), RoleName::Resigned);
    assert_eq!(bench.node.raft().log_end(), end);
    for ticket in all {
        let error = bench.reply(ticket).as_ref().unwrap_err();
        assert_eq!(error.code, ErrorCode::NotController);
    }
    assert_eq!(bench.halted, None, "no restart");
    bench.pass(5_000);
    assert!(bench.published.is_active && bench.published.epoch > term);
    assert!(bench.published.image.topic_by_name("t").is_none());
    assert!(!bench.published.image.broker(NodeId(2)).unwrap().fenced);
    assert!(bench.published.image == bench.replayed());
    // The new leadership is complete: the broker's session expires.
    bench.pass(6_000);
    assert!(bench.published.image.broker(NodeId(2)).unwrap().fenced);
}

/// The rules are the same on all voters.
#[test]
fn repeated_invalid_periodic_work_is_skipped() {
    let (mut bench, epoch) = Bench::with_broker();
    let invalid = || vec![topic_record(false)];
    bench.run_periodic_work(invalid());
    bench.pass(5_000);
    let (term, end) = (bench.published.epoch, bench.node.next_offset());
    for _ in 0..3 {
        bench.run_periodic_work(invalid());
        bench.settle();
    }
    assert!(bench.published.is_active && bench.published.epoch == term);
    assert_eq!(bench.node.next_offset(), end);
    assert_eq!(bench.node.skipped_periodic_task_count, Some(3));
    // Requests and other periodic work continue.
    let ticket = bench.heartbeat(2, epoch, epoch, false);
    bench.settle();
    assert!(bench.reply(ticket).is_ok());
    bench.pass(10_000);
    assert!(bench.published.image.broker(NodeId(2)).unwrap().fenced);
    assert!(bench.published.image == bench.replayed());

    // The end of a leadership for another reason resets this.
    bench.step_down();
    bench.pass(5_000);
    assert!(bench.published.is_active && bench.published.epoch > term);
    bench.run_periodic_work(invalid());
    assert_eq!(bench.node.raft().role_name(), RoleName::Resigned);
}

#[test]
fn periodic_work_that_fails_for_lost_leadership_does_not_count_as_invalid() {
    let mut bench = Bench::active();
    bench.step_down();
    bench.run_periodic_work(vec![topic_record(true)]);
    bench.pass(5_000);
    assert!(bench.published.is_active);
    bench.run_periodic_work(vec![topic_record(false)]);
    assert_eq!(bench.node.raft().role_name(), RoleName::Resigned);
}

#[test]
fn failed_heartbeat_keeps_the_state_of_the_broker() {
    let (mut bench, epoch) = Bench::with_broker();
    bench.submit_create("t", 3);
    bench.settle();
    let leaving = BrokerHeartbeatRequest::default()
        .with_broker_id(2.into())
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(bench.published.end.0)
        .with_want_shut_down(true);
    let too_long = leaving
        .clone()
        .with_cordoned_log_dirs(Some(vec![Uuid::from_u128(1); 600_000]));
    let refused = bench.submit(2, ControllerRequest::BrokerHeartbeat(too_long));
    bench.settle();
    let error = bench.reply(refused).as_ref().unwrap_err();
    assert_eq!(error.code, ErrorCode::UnknownServerError);
    let leaderless = |bench: &Bench| bench.published.image.partitions_without_leader().count();
    assert_eq!(leaderless(&bench), 0);
    // The next heartbeat starts the shutdown of the broker.
    let offset = bench.submit(2, ControllerRequest::BrokerHeartbeat(leaving));
    bench.settle();
    assert!(bench.reply(offset).is_ok());
    assert_eq!(leaderless(&bench), 3);
    assert!(bench.published.is_active && bench.halted.is_none());
}

impl Bench {
    /// Registers broker 2 with a rack name that exceeds a batch.
    fn register_too_long(&mut self, incarnation: u128) -> Ticket {
        let request = registration(2, incarnation)
            .with_rack(Some(StrBytes::from_string("r".repeat(9 << 20))));
        self.submit(4, ControllerRequest::BrokerRegistration(request))
    }

    /// Broker 2 reports the newest offset.
    fn is_up_to_date(&mut self, epoch: i64) -> i64 {
        let offset = self.published.end.0;
        self.heartbeat(2, epoch, offset, false);
        self.settle();
        assert_eq!(self.reported_offset(), offset);
        offset
    }

    /// The offset that the only active broker reported.
    fn reported_offset(&self) -> i64 {
        let LeaderStage::Active { soft, .. } = &self.node.leader_stage else {
            panic!("not the leader");
        };
        let node = &self.node;
        let (next_offset, now) = (node.next_offset(), Now::default());
        let view = node
            .metadata
            .view(&node.settings, &node.raft, next_offset, now, &[]);
        soft.brokers.lowest_active_offset(&view)
    }

    fn assert_too_long(&self, refused: Ticket) {
        let error = self.reply(refused).as_ref().unwrap_err();
        assert_eq!(error.code, ErrorCode::UnknownServerError);
        assert!(self.published.is_active && self.halted.is_none());
    }
}

#[test]
fn failed_registration_keeps_the_state_of_the_broker() {
    let (mut bench, epoch) = Bench::with_broker();
    let offset = bench.is_up_to_date(epoch);
    let refused = bench.register_too_long(0xb);
    bench.settle();
    bench.assert_too_long(refused);
    assert_eq!(bench.reported_offset(), offset);
    bench.register(2, 0xb);
    bench.settle();
    assert_eq!(bench.reported_offset(), -1, "reset by the registration");
}

#[test]
fn failed_last_step_keeps_the_state_of_the_broker() {
    let (mut bench, epoch) = Bench::with_broker();
    bench.submit_create("t", 5_000);
    bench.settle();
    let offset = bench.is_up_to_date(epoch);
    // Its session has expired, but this was not checked yet.
    bench.ms += 9_100;
    let refused = bench.register_too_long(0xc);
    bench.settle();
    assert!(!bench.is_answered(refused), "more steps");
    for _ in 0..20 {
        if !bench.is_answered(refused) {
            bench.step(Event::WakeUp);
            bench.settle();
        }
    }
    bench.assert_too_long(refused);
    assert_eq!(bench.reported_offset(), offset);
}
