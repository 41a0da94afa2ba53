//! Queries, refusals and requested elections. The model twins compare outcomes with Java's.

mod backlog;
mod checks;
mod claims;
mod deadlines;
mod elr_bugs;
mod held_brokers;
mod late_hosts;
mod steps;

use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, ElectLeadersRequest, TopicName, UnregisterBrokerRequest,
};

use crate::controller::brokers::unregister;
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::tests::{World, dir, partition, reply};
use crate::controller::{Request, periodic};
use crate::keys::{BROKER, BROKER_CLIENT_LISTENER, COMPARE_MS};
use crate::records::{Record, RemoveTopicRecord};
use crate::types::log_end::{
    BatchSpan, Details, FoundBatch, LogAnswer, LogEnd, LogQuery, LogSize, NoLogEnd,
    QueriedPartition, QueryFailure,
};
use crate::types::{BrokerEpoch, Instant, NoteKind, Ticket, Uuid};

type Brokers = fn(LogQuery) -> Option<LogAnswer>;

fn each(query: LogQuery, end: Result<LogEnd, NoLogEnd>) -> Option<LogAnswer> {
    let ends = Ok(vec![end; query.partitions.len()]);
    Some(LogAnswer { query, ends })
}

/// The batch of an intact log of epoch 0, with the offset for which it is the answer.
const fn batch_at(offset: i64) -> (i64, FoundBatch) {
    let batch = BatchSpan {
        base_offset: offset,
        last_offset: offset,
        epoch: 0,
    };
    (offset, FoundBatch::Stored(batch))
}

/// A higher id has a longer log.
fn answering(query: LogQuery) -> Option<LogAnswer> {
    let end = 100 * i64::from(query.broker.0);
    Some(with_logs_up_to(end, query))
}

fn with_logs_up_to(end: i64, query: LogQuery) -> LogAnswer {
    let log = |partition: &QueriedPartition| LogEnd {
        start: 0,
        end,
        details: partition.questions.as_ref().map(|questions| {
            let offsets = questions.batch_offsets.iter().copied();
            Box::new(Details {
                last_epoch: Some(0),
                size: questions.wants_size.then_some(LogSize::Bytes(end)),
                batches: offsets.map(batch_at).collect(),
                ..Details::default()
            })
        }),
    };
    let ends = Ok(Vec::from_iter(query.partitions.iter().map(log).map(Ok)));
    LogAnswer { query, ends }
}

/// The quota allows questions about `MAX` partitions.
fn throttling<const MAX: usize>(query: LogQuery) -> Option<LogAnswer> {
    let detailed = query
        .partitions
        .iter()
        .filter(|one| one.questions.is_some());
    match detailed.count() > MAX {
        true => each(query, Err(NoLogEnd::Throttled)),
        false => answering(query),
    }
}

fn rejecting(query: LogQuery) -> Option<LogAnswer> {
    let ends = Err(QueryFailure::Rejected("wrong password".into()));
    Some(LogAnswer { query, ends })
}

const UNIDENTIFIED: Brokers = |query| {
    let ends = Err(QueryFailure::Unidentified);
    Some(LogAnswer { query, ends })
};
const DENYING: Brokers = |query| each(query, Err(NoLogEnd::Denied));

/// Five partitions on brokers 1 to 3, whose last leader 3 is down.
fn offline() -> World {
    let mut world = World::at_level(21);
    (1..=3).for_each(|id| world.broker(id, &[dir(id)]));
    let settings = &mut world.settings;
    (
        settings.log_comparison_ms,
        settings.changes_per_step,
        settings.session_timeout_ms,
    ) = (5_000, 2, 1_000_000);
    world.reset_soft();
    world.change(3, |it| it.fenced = 1);
    world.topic(
        "t",
        Uuid::from_u128(0x70),
        vec![partition(&[1, 2, 3], &[3], -1); 5],
    );
    world
}

/// The same, and each election waits for broker 3.
fn offline_with_key() -> World {
    let mut world = offline();
    world.config(BROKER, "", COMPARE_MS, "5000");
    world
}

impl World {
    /// Lets 10 ms pass. Returns the error codes of a finished election.
    fn advance(&mut self, brokers: Brokers) -> Option<Vec<i16>> {
        self.now_ms += 10;
        for answer in self
            .soft
            .protections
            .comparisons
            .take_queries()
            .into_iter()
            .filter_map(brokers)
        {
            self.rule(|view, soft| soft.protections.comparisons.on_answer(view, &answer));
        }
        while periodic::next_due(&self.soft).0 <= self.now_ms {
            let (before, is_requested) = (
                self.led_by(-1),
                self.soft.unfinished_requests.has_waiting_elections(),
            );
            self.rule(periodic::run)
                .iter()
                .for_each(|it| self.replay(it));
            assert!(
                !is_requested || self.led_by(-1) == before,
                "the audit log needs the request"
            );
            if let Some((_, Some(answer))) = self.step_of_work() {
                let topics = reply!(answer.unwrap(), ElectLeaders).replica_election_results;
                return Some(
                    topics[0]
                        .partition_result
                        .iter()
                        .map(|it| it.error_code)
                        .collect(),
                );
            }
        }
        None
    }

    fn request_elections(&mut self, is_of_all: bool, timeout_ms: i32) {
        let named = TopicPartitions::default().with_topic(TopicName("t".into()));
        let request = ElectLeadersRequest::default()
            .with_election_type(1)
            .with_timeout_ms(timeout_ms)
            .with_topic_partitions(
                (!is_of_all).then(|| vec![named.with_partitions((0..5).collect())]),
            );
        if let Some(work) = self
            .take(2, Request::ElectLeaders(request))
            .unwrap()
            .unfinished
        {
            self.soft.unfinished_requests.add(Ticket(1), work);
        }
    }

    fn response(&mut self, brokers: Brokers) -> Vec<i16> {
        (0..1_000)
            .find_map(|_| self.advance(brokers))
            .expect("a response")
    }

    fn note_kinds(&mut self) -> Vec<NoteKind> {
        let notes = self
            .rule(|view, soft| soft.protections.notes(view, &soft.brokers))
            .into_iter();
        notes
            .map(|it| it.kind())
            .filter(|it| *it != NoteKind::Absent)
            .collect()
    }
}

#[test]
fn requested_election_responds_after_the_comparison_and_within_its_timeout() {
    for (is_of_all, timeout_ms, end_ms) in [(true, 60_000, 5_000), (false, 3_000, 1_500)] {
        let mut world = offline_with_key();
        world.request_elections(is_of_all, timeout_ms);
        assert_eq!(world.response(answering), [0; 5]);
        assert_eq!((world.led_by(2), world.now_ms), (5, end_ms));
        let mut tally = super::ComparisonCounts::default();
        world
            .soft
            .protections
            .comparisons
            .drain_counts_into(&mut tally);
        assert_eq!([tally.compared, tally.overruled, tally.incomplete], [5; 3]);
    }
}

#[test]
fn repeated_request_for_all_partitions_can_wait_too() {
    let mut world = offline_with_key();
    let request = ElectLeadersRequest::default().with_election_type(1);
    let request = Request::ElectLeaders(request.with_topic_partitions(None));
    for _ in 0..16 {
        assert!(world.soft.unfinished_requests.has_room_for(&request));
        world.request_elections(true, 60_000);
        assert_eq!(world.advance(answering), None);
    }
    assert!(!world.soft.unfinished_requests.has_room_for(&request));
}

#[test]
fn requested_election_fails_if_all_replicas_stop_meanwhile() {
    let mut world = offline();
    world.request_elections(false, 60_000);
    (1..=2).for_each(|id| world.change(id, |it| it.fenced = 1));
    assert_eq!(world.response(answering), [83; 5]);
}

#[test]
fn requested_election_reports_a_topic_that_was_deleted_meanwhile() {
    let mut world = offline();
    world.request_elections(false, 60_000);
    let removal = RemoveTopicRecord {
        topic_id: Uuid::from_u128(0x70),
        ..Default::default()
    };
    world.replay(&Record::from(removal).at(0));
    assert_eq!(world.response(answering), [3; 5]);
}

#[test]
fn request_does_not_wait_for_the_comparison_of_a_later_one() {
    let mut world = offline_with_key();
    world.request_elections(false, 1_000);
    world.change(1, |it| it.fenced = 1);
    world.request_elections(false, 60_000);
    assert_eq!(world.response(answering), [83; 5]);
}

#[test]
fn replica_with_a_proof_follows_a_stopped_choice() {
    let mut world = offline_with_key();
    world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
    world.soft.handovers.queue_leaderless_elections();
    (0..20).for_each(|_| drop(world.advance(answering)));
    world.change(1, |it| it.fenced = 1);
    (0..500).for_each(|_| drop(world.advance(|_| None)));
    assert_eq!(world.led_by(2), 5);
}

#[test]
fn throttled_query_is_halved_and_a_fatal_quota_is_named() {
    for (brokers, leader, notes) in [
        (throttling::<1> as Brokers, 2, &[][..]),
        (throttling::<0>, 1, &[NoteKind::QueryThrottled; 2]),
    ] {
        let mut world = offline();
        world.request_elections(false, 60_000);
        assert_eq!(world.response(brokers), [0; 5]);
        assert_eq!((world.led_by(leader), &world.note_kinds()[..]), (5, notes));
    }
}

#[test]
fn brokers_that_have_answered_get_a_second_wait_for_the_proof() {
    let without_details: Brokers = |query| {
        let has_questions = query.partitions.iter().any(|one| one.questions.is_some());
        answering(query).filter(|_| !has_questions)
    };
    let silent: Brokers = |_| None;
    for (early, late, leader, end_s) in [
        (without_details, answering as Brokers, 2, 8),
        (without_details, without_details, 1, 10),
        (silent, answering, 1, 5),
    ] {
        let mut world = offline();
        world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
        world.soft.handovers.queue_leaderless_elections();
        while world.led_by(-1) > 0 {
            world.advance(if world.now_ms < 7_000 { early } else { late });
            assert!(world.now_ms < 20_000);
        }
        assert_eq!((world.led_by(leader), world.now_ms / 1_000), (5, end_s));
    }
}

#[test]
fn only_a_refusal_ends_the_wait_early_and_outdated_answers_do_not_count() {
    let of_old_process: Brokers = |query| {
        answering(LogQuery {
            epoch: BrokerEpoch(0),
            ..query
        })
    };
    let of_old_epoch: Brokers = |mut query| {
        query
            .partitions
            .iter_mut()
            .for_each(|it| it.leader_epoch -= 1);
        answering(query)
    };
    for (brokers, waits) in [
        (DENYING, false),
        (rejecting, false),
        (UNIDENTIFIED, false),
        (|_| None, true),
        (of_old_process, true),
        (of_old_epoch, true),
    ] {
        let mut world = offline();
        world.request_elections(false, 60_000);
        assert_eq!(world.response(brokers), [0; 5]);
        assert_eq!(
            (world.led_by(1), world.now_ms / 100),
            (5, if waits { 50 } else { 0 })
        );
    }
}

#[test]
fn nothing_waits_without_a_listener_or_with_the_rule_off() {
    for (key, value, notes) in [
        (
            BROKER_CLIENT_LISTENER,
            "OTHER",
            &[NoteKind::NoListener; 2][..],
        ),
        (COMPARE_MS, "0", &[NoteKind::Setting]),
    ] {
        let mut world = offline();
        world
            .settings
            .static_configs
            .insert(key.into(), value.into());
        world.request_elections(false, 60_000);
        assert_eq!(world.led_by(1), 5);
        assert_eq!(world.note_kinds(), notes);
    }
}

#[test]
fn heartbeats_test_the_login_until_it_works() {
    let mut world = offline();
    world.topic("u", Uuid::from_u128(0x71), vec![partition(&[1], &[1], 1)]);
    for (brokers, note) in [
        (DENYING, Some(NoteKind::QueryDenied)),
        (rejecting, Some(NoteKind::QueryRejected)),
        (UNIDENTIFIED, Some(NoteKind::Unidentified)),
        (answering, None),
        (rejecting, None),
    ] {
        let heartbeat = BrokerHeartbeatRequest::default()
            .with_broker_id(1.into())
            .with_broker_epoch(world.epoch(1));
        world.now_ms += 40_000;
        world.take(2, Request::BrokerHeartbeat(heartbeat)).unwrap();
        world.advance(brokers);
        assert_eq!(world.note_kinds(), Vec::from_iter(note));
    }
}

#[test]
fn changed_configuration_applies_to_a_running_wait() {
    for (key, value, leader) in [(COMPARE_MS, "0", 2), (UNCLEAN_ELECTION_CONFIG, "false", -1)] {
        let mut world = offline_with_key();
        world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
        world.soft.handovers.queue_leaderless_elections();
        (0..20).for_each(|_| drop(world.advance(answering)));
        assert_eq!(world.note_kinds(), [NoteKind::Comparing, NoteKind::Awaited]);
        world.config(BROKER, "", key, value);
        (0..20).for_each(|_| drop(world.advance(answering)));
        assert_eq!((world.led_by(leader), world.note_kinds().len()), (5, 0));
    }
}

#[test]
fn removal_of_a_broker_begins_no_wait_while_it_counts() {
    let mut world = offline();
    world.topic(
        "u",
        Uuid::from_u128(0x71),
        vec![partition(&[1, 2], &[1], 1); 5],
    );
    world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
    let request = UnregisterBrokerRequest::default().with_broker_id(1.into());
    world.rule(|view, soft| {
        assert!(unregister::broker(view, soft, &request).is_ok());
        assert_eq!(soft.protections.comparisons.due(), Instant::NEVER);
    });
}
