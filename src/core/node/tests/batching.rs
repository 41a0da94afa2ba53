//! Which records share a batch, and how long they wait.

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{UnregisterBrokerRequest, UpdateFeaturesRequest};

use super::*;
use crate::controller::RECORDS_PER_OPERATION_MAX;
use crate::node::leader::writer::BATCH_WAIT_MS_MAX;
use crate::records::{RemoveTopicRecord, TopicRecord};

impl Bench {
    /// A heartbeat of broker 2, with more events available.
    fn take_in_heartbeat(&mut self, epoch: i64, fence: bool) -> Ticket {
        let (ticket, event) = self.request(1, heartbeat(2, epoch, self.published.end.0, fence));
        self.process_event(event);
        ticket
    }

    fn process_event(&mut self, event: Event) {
        let now = self.now();
        let mut effects = Vec::new();
        self.node.process_event(now, event, &mut effects);
        self.take(effects);
    }

    /// No more events are available.
    fn nothing_more(&mut self) {
        let now = self.now();
        let mut effects = Vec::new();
        self.node.finish_events(now, &mut effects);
        self.take(effects);
    }

    pub(super) fn is_answered(&self, ticket: Ticket) -> bool {
        self.replies.contains_key(&ticket)
    }
}

#[test]
fn simultaneous_requests_share_one_batch() {
    let (mut bench, epoch) = Bench::with_broker();
    let (batches, begin) = (bench.log.len(), bench.node.raft().log_end());
    let all = [true, false, true].map(|fence| bench.take_in_heartbeat(epoch, fence));
    assert_eq!(bench.node.raft().log_end(), begin, "more may come");
    bench.nothing_more();
    assert_eq!(bench.node.raft().log_end(), begin.plus(3));
    bench.settle();
    assert!(all.iter().all(|ticket| bench.reply(*ticket).is_ok()));
    assert_eq!(bench.batches_since(batches), [3]);
}

/// Votes, fetches and voter changes depend on the log end.
#[test]
fn raft_gets_earlier_decisions_before_an_input() {
    let (mut bench, epoch) = Bench::with_broker();
    let (batches, begin) = (bench.log.len(), bench.node.raft().log_end());
    let first = bench.take_in_heartbeat(epoch, true);
    bench.process_event(Event::SnapshotRequested);
    assert_eq!(bench.node.raft().log_end(), begin);
    bench.process_event(Event::WakeUp);
    assert_eq!(bench.node.raft().log_end(), begin.plus(1));
    let second = bench.take_in_heartbeat(epoch, false);
    bench.nothing_more();
    bench.settle();
    assert!(bench.reply(first).is_ok() && bench.reply(second).is_ok());
    assert_eq!(bench.batches_since(batches), [1, 1]);
}

#[test]
fn decisions_during_a_write_share_the_next_batch() {
    let (mut bench, epoch) = Bench::with_broker();
    let (batches, begin) = (bench.log.len(), bench.node.raft().log_end());
    let first = bench.submit_create("a", 2);
    let others = ["b", "c", "d"].map(|name| bench.submit_create(name, 2));
    let late = bench.heartbeat(2, epoch, epoch, false);
    // The others wait for the write of the first batch.
    assert_eq!(bench.node.raft().log_end(), begin.plus(3));
    assert_eq!(bench.node.next_offset(), begin.plus(12));
    assert!(!bench.is_answered(first));
    bench.complete_one();
    assert!(bench.is_answered(first), "first batch");
    assert_eq!(bench.node.raft().log_end(), begin.plus(12));
    for ticket in others.iter().chain([&late]) {
        assert!(!bench.is_answered(*ticket), "not committed");
    }
    bench.settle();
    for ticket in others.iter().chain([&late]) {
        assert!(bench.reply(*ticket).is_ok());
    }
    assert_eq!(bench.batches_since(batches), [3, 9]);
}

/// Brokers and clients compare the feature epochs of two controllers.
#[test]
fn features_end_is_exact_inside_a_batch() {
    let (mut bench, _) = Bench::with_broker();
    bench.submit_create("a", 2);
    let update = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("group.version"))
        .with_max_version_level(0)
        .with_upgrade_type(3);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    bench.submit(2, ControllerRequest::UpdateFeatures(request));
    let end = bench.node.next_offset();
    bench.submit_create("b", 2);
    assert!(bench.node.next_offset() > end);
    bench.settle();
    assert_eq!(bench.published.image.features().level("group.version"), 0);
    assert_eq!(bench.published.features_end, end);
}

/// The other voters can commit the records without this disk.
#[test]
fn decisions_wait_only_briefly_for_a_slow_disk() {
    let (mut bench, _) = Bench::with_broker();
    bench.submit_create("a", 2);
    let end = bench.node.raft().log_end();
    bench.submit_create("b", 2);
    assert_eq!(bench.node.raft().log_end(), end);
    let due = bench.node.next_wakeup().0;
    assert!(due <= bench.ms + BATCH_WAIT_MS_MAX);
    bench.ms = due;
    bench.step(Event::WakeUp);
    assert_eq!(bench.node.raft().log_end(), end.plus(3));
    assert!(bench.node.next_wakeup() > Instant(bench.ms), "no busy loop");
}

#[test]
fn lost_leadership_discards_the_open_batch() {
    let (mut bench, _) = Bench::with_broker();
    let committed = bench.published.image.clone();
    let begin = bench.node.raft().log_end();
    let all = ["a", "b"].map(|name| bench.submit_create(name, 2));
    bench.depose();
    for ticket in all {
        let error = bench.reply(ticket).as_ref().unwrap_err();
        assert_eq!(error.code, ErrorCode::NotController);
    }
    assert!(bench.published.image == committed);
    assert!(*bench.node.metadata.working().image() == committed);
    // Earlier decisions are in the log before the vote.
    assert_eq!(bench.node.raft().log_end(), begin.plus(6));
    bench.settle();
    assert_eq!(bench.halted, None);
}

/// A valid record, or one for an unknown topic.
pub(super) fn topic_record(is_valid: bool) -> VersionedRecord {
    let (name, topic_id) = ("t".to_owned(), Uuid::from_u128(0x70));
    let record = if is_valid {
        Record::Topic(TopicRecord {
            name,
            topic_id,
            ..TopicRecord::default()
        })
    } else {
        Record::RemoveTopic(RemoveTopicRecord {
            topic_id: Uuid::from_u128(0x71),
            ..RemoveTopicRecord::default()
        })
    };
    VersionedRecord { version: 0, record }
}

impl Bench {
    /// Appends the decision of a rule.
    fn decide(&mut self, records: Vec<VersionedRecord>, atomic: bool) -> Result<(), ApiError> {
        let now = self.now();
        let mut effects = Vec::new();
        let appended = self.node.append(now, records, atomic, None, &mut effects);
        self.take(effects);
        appended
    }

    fn rejects_invalid(&mut self, records: Vec<VersionedRecord>, atomic: bool) {
        let error = self.decide(records, atomic).unwrap_err();
        assert_eq!(error.code, ErrorCode::UnknownServerError);
        let text = error.message.unwrap_or_default();
        assert!(text.contains("REMOVE_TOPIC_RECORD"), "{text}");
        assert!(text.contains("no topic has id"), "{text}");
    }
}

#[test]
fn invalid_decision_is_undone_and_others_in_the_batch_stay() {
    let (mut bench, epoch) = Bench::with_broker();
    for open in [false, true] {
        let batches = bench.log.len();
        // One batch is being written, and the next one may be open.
        let mut others = vec![bench.heartbeat(2, epoch, epoch, true)];
        if open {
            others.push(bench.heartbeat(2, epoch, epoch, false));
        }
        let features_end = bench.node.metadata.working().features_end();
        let (before, end) = (
            bench.node.metadata.working().image().clone(),
            bench.node.next_offset(),
        );
        bench.rejects_invalid(vec![topic_record(true), topic_record(false)], true);
        assert!(*bench.node.metadata.working().image() == before);
        assert_eq!(bench.node.metadata.working().features_end(), features_end);
        assert_eq!(bench.node.next_offset(), end);
        others.push(bench.heartbeat(2, epoch, epoch, open));
        bench.settle();
        assert!(others.iter().all(|ticket| bench.reply(*ticket).is_ok()));
        assert_eq!(bench.batches_since(batches), [1, others.len() as i64 - 1]);
        assert!(bench.published.image == bench.replayed());
    }
    assert_eq!(bench.halted, None);
}

#[test]
fn full_batches_of_an_invalid_decision_stay() {
    let (mut bench, _) = Bench::with_broker();
    let batches = bench.log.len();
    let mut records = vec![topic_record(true)];
    records.extend(std::iter::repeat_n(
        feature("group.version", 1),
        RECORDS_PER_OPERATION_MAX,
    ));
    records.push(topic_record(false));
    bench.rejects_invalid(records, false);
    bench.settle();
    let full = RECORDS_PER_OPERATION_MAX as i64;
    assert_eq!(bench.batches_since(batches), [full]);
    assert!(bench.published.image.topic_by_name("t").is_some());
    assert!(bench.published.image == bench.replayed());
    assert!(*bench.node.metadata.working().image() == bench.published.image);
    assert_eq!(bench.halted, None);
}

#[test]
fn request_with_a_failed_step_gets_an_error() {
    let (mut bench, _) = Bench::with_broker();
    bench.submit_create("t", 5_000);
    bench.settle();
    let unregister = UnregisterBrokerRequest::default().with_broker_id(BrokerId(2));
    let ticket = bench.submit(0, ControllerRequest::UnregisterBroker(unregister));
    bench.settle();
    assert!(!bench.is_answered(ticket), "more steps");
    let fault = ApiError::new(ErrorCode::UnknownServerError, "no sense".to_owned());
    let mut effects = Vec::new();
    let now = bench.now();
    bench
        .node
        .reply_if_request_ended(now, ticket, None, Err(fault.clone()), &mut effects);
    bench.take(effects);
    assert_eq!(bench.reply(ticket).as_ref().unwrap_err(), &fault);
    for _ in 0..20 {
        bench.step(Event::WakeUp);
        bench.settle();
    }
    assert_eq!(bench.reply(ticket).as_ref().unwrap_err(), &fault);
    assert!(bench.published.image.broker(NodeId(2)).is_some());
}
