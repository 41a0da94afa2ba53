//! Requests in several steps have the result of a single step.

use kafka_protocol::messages::{BrokerId, ElectLeadersRequest, UnregisterBrokerRequest};

use super::{Answer, World, partition, reply, state};
use crate::controller::partitions::elect_leaders;
use crate::controller::partitions::leaders::{self, BrokerChange, CHANGES_PER_STEP};
use crate::controller::protections::DecisionDraft;
use crate::controller::sliced_requests::*;
use crate::controller::{RECORDS_PER_OPERATION_MAX, Request};
use crate::records::{PartitionChangeRecord, PartitionRecord, Record};
use crate::types::{ErrorCode, NodeId, Ticket, Uuid};

/// Topics of [`World::topics`].
const TOPICS: usize = 5;
/// Partitions of [`large`].
const ALL: usize = TOPICS * CHANGES_PER_STEP / 2;
const ONE: NodeId = NodeId(1);

/// A partition on brokers 1 and 2 that is led by the first replica in sync.
fn on_both(isr: &[i32], elr: &[i32]) -> PartitionRecord {
    PartitionRecord {
        eligible_leader_replicas: (!elr.is_empty()).then(|| elr.to_vec()),
        ..partition(&[1, 2], isr, isr[0])
    }
}

fn topics_of(partition: &PartitionRecord, size: usize) -> World {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.config(4, "", "min.insync.replicas", "2");
    world.topics(partition, size);
    world
}

fn elr_count(world: &World) -> usize {
    let partitions = world.image.partitions();
    partitions
        .filter(|found| found.state.elr().contains(&ONE.0))
        .count()
}

/// Broker 1 leads all partitions, and broker 2 follows.
fn large() -> World {
    topics_of(&on_both(&[1, 2], &[]), CHANGES_PER_STEP / 2)
}

/// Broker 1 is eligible in all partitions, and broker 2 leads.
fn eligible() -> World {
    topics_of(&on_both(&[2], &[1]), CHANGES_PER_STEP / 2)
}

/// Broker 1 leads half of the partitions of each topic and is eligible in the others.
fn mixed() -> World {
    let mut world = large();
    for topic in 0..TOPICS {
        for partition_id in (0..CHANGES_PER_STEP as i32 / 2).step_by(2) {
            let change = PartitionChangeRecord {
                topic_id: Uuid::from_u128(0x70 + topic as u128),
                partition_id,
                isr: Some(vec![2]),
                eligible_leader_replicas: Some(vec![1]),
                leader: 2,
                ..PartitionChangeRecord::default()
            };
            world.replay(&Record::PartitionChange(change).at(2));
        }
    }
    world
}

/// The partitions after all changes in one step.
fn at_once(mut world: World, cause: BrokerChange, eligible_too: bool) -> Vec<String> {
    let records = world.rule(|view, _| {
        let mut records = DecisionDraft::default();
        let all = || view.image.partitions();
        let in_sync = all().filter(|found| found.state.isr().contains(&ONE.0));
        leaders::update(view, cause, in_sync, &mut records);
        if eligible_too {
            let eligible = all().filter(|found| found.state.elr().contains(&ONE.0));
            leaders::update(view, cause, eligible, &mut records);
        }
        records.to_vec()
    });
    for record in &records {
        world.replay(record);
    }
    state(&world)
}

fn registration(world: &World, previous_epoch: i64) -> Request {
    Request::BrokerRegistration(world.registration(1, 0xb, previous_epoch))
}

fn registered_as(answer: Answer) -> i64 {
    reply!(answer.unwrap(), BrokerRegistration).broker_epoch
}

#[test]
fn clean_restart_is_registered_in_slices() {
    let mut world = large();
    let request = registration(&world, world.epoch(1));
    let (steps, answer) = world.steps_of(4, request);
    assert_eq!(
        steps,
        [CHANGES_PER_STEP, CHANGES_PER_STEP, CHANGES_PER_STEP / 2 + 1]
    );
    let epoch = registered_as(answer);
    // The offset of the first record of the step that registers it.
    assert_eq!(epoch, world.next_offset() - steps[2] as i64);
    assert_eq!(world.epoch(1), epoch);
    assert_eq!(
        state(&world),
        at_once(large(), BrokerChange::LeavesIsrs(ONE), false)
    );
}

#[test]
fn unclean_restart_is_registered_in_slices() {
    for start in [large, eligible, mixed] {
        let mut world = start();
        let request = registration(&world, -1);
        let (steps, answer) = world.steps_of(4, request);
        assert_eq!(
            steps,
            [CHANGES_PER_STEP, CHANGES_PER_STEP, CHANGES_PER_STEP / 2 + 1]
        );
        assert_eq!(registered_as(answer), world.epoch(1));
        assert_eq!(elr_count(&world), 0);
        let expected = at_once(start(), BrokerChange::LostRecords(ONE), true);
        assert_eq!(state(&world), expected);
    }
}

#[test]
fn registration_can_fail_in_a_later_step() {
    let mut world = large();
    let request = registration(&world, -1);
    let left = world.take(4, request).unwrap().unfinished.unwrap();
    world.soft.unfinished_requests.add(Ticket(1), left);
    world.settings.cluster_id = "another".into();
    let (len, answer) = world.step_of_work().unwrap();
    let rejected = answer.unwrap().unwrap_err();
    assert_eq!((len, rejected.code), (0, ErrorCode::InconsistentClusterId));
    assert!(world.step_of_work().is_none());
}

#[test]
fn newer_incarnation_wins_over_unfinished_registration() {
    let mut world = large();
    let older = registration(&world, -1);
    let left = world.take(4, older).unwrap().unfinished.unwrap();
    world.soft.unfinished_requests.add(Ticket(1), left);
    while world.memberships(1) > CHANGES_PER_STEP {
        let (_, answer) = world.step_of_work().unwrap();
        assert!(answer.is_none());
    }
    let newer = world.registration(1, 0xbeef, -1);
    let decided = world.take(4, Request::BrokerRegistration(newer)).unwrap();
    assert!(decided.unfinished.is_none());
    let newer_epoch = registered_as(Ok(decided.reply));
    let mut rejected = None;
    while let Some((len, answer)) = world.step_of_work() {
        assert_eq!(len, 0);
        rejected = answer;
    }
    let rejected = rejected.unwrap().unwrap_err();
    assert_eq!(rejected.code, ErrorCode::DuplicateBrokerRegistration);
    let broker = world.image.broker(ONE).unwrap();
    assert_eq!(broker.epoch.0, newer_epoch);
    assert_eq!(broker.incarnation, Uuid::from_u128(0xbeef));
}

#[test]
fn brokers_that_leave_together_do_not_elect_each_other_for_ever() {
    for is_fenced in [false, true] {
        let mut world = World::at_level(25);
        for id in [1, 2] {
            world.broker(id, &[super::dir(id)]);
        }
        world.config(4, "", "unclean.leader.election.enable", "true");
        world.topics(&partition(&[1, 2], &[1, 2], 1), CHANGES_PER_STEP / 2);
        if is_fenced {
            let broker = world.image.broker(NodeId(2)).unwrap();
            world.soft.handovers.fence_later(broker);
        }
        for id in 1..=2 - i32::from(is_fenced) {
            let request = Request::BrokerRegistration(world.registration(id, 77, -1));
            let left = world.take(4, request).unwrap().unfinished.unwrap();
            world.soft.unfinished_requests.add(Ticket(id as u64), left);
        }
        for _ in 0..24 {
            let records = match world.soft.unfinished_requests.take_turn() {
                true => world.rule(step).map(|it| it.records).unwrap_or_default(),
                false => world.rule(crate::controller::periodic::run),
            };
            records.iter().for_each(|record| world.replay(record));
        }
        assert!(world.image.brokers().values().all(|it| it.fenced));
        assert_eq!(world.led_by(-1), ALL);
    }
}

fn unregister() -> Request {
    Request::UnregisterBroker(UnregisterBrokerRequest::default().with_broker_id(BrokerId(1)))
}

#[test]
fn large_broker_is_unregistered_in_slices() {
    for (start, slices) in [(large as fn() -> World, 5), (mixed, 4)] {
        let mut world = start();
        let (steps, answer) = world.steps_of(0, unregister());
        answer.unwrap();
        assert!(steps.len() > slices, "{steps:?}");
        assert!(
            steps.iter().all(|len| *len <= CHANGES_PER_STEP + 1),
            "{steps:?}"
        );
        assert_eq!(*steps.last().unwrap(), 1);
        assert!(world.image.broker(ONE).is_none());
        assert_eq!(
            state(&world),
            at_once(start(), BrokerChange::LeavesIsrs(ONE), true)
        );
    }
}

#[test]
fn eligible_partitions_are_checked_in_slices() {
    let mut world = topics_of(
        &on_both(&[2], &[1]),
        2 * leaders::PARTITION_CHECKS_PER_STEP_MAX / TOPICS + 1,
    );
    let (steps, answer) = world.steps_of(0, unregister());
    answer.unwrap();
    // Three steps count the changes, three write them, and the last one checks the ISRs again.
    assert_eq!(steps, [0, 0, 0, 0, 0, 0, 1]);
}

#[test]
fn unregistration_removes_rejoined_replicas() {
    let mut world = large();
    let left = world.take(0, unregister()).unwrap().unfinished.unwrap();
    world.soft.unfinished_requests.add(Ticket(1), left);
    while world.memberships(1) == ALL {
        world.step_of_work().unwrap();
    }
    let back = PartitionChangeRecord {
        topic_id: Uuid::from_u128(0x70),
        partition_id: 0,
        isr: Some(vec![2, 1]),
        eligible_leader_replicas: Some(Vec::new()),
        ..PartitionChangeRecord::default()
    };
    world.replay(&Record::PartitionChange(back).at(2));
    while let Some((_, answer)) = world.step_of_work() {
        answer.map(Result::unwrap);
    }
    assert!(world.image.broker(ONE).is_none());
    assert_eq!(world.memberships(1), 0);
}

#[test]
fn new_registration_cancels_unregistration() {
    let mut world = large();
    let left = world.take(0, unregister()).unwrap().unfinished.unwrap();
    let request = registration(&world, world.epoch(1));
    registered_as(world.steps_of(4, request).1);
    world.soft.unfinished_requests.add(Ticket(1), left);
    let (len, answer) = world.step_of_work().unwrap();
    answer.unwrap().unwrap();
    assert_eq!(len, 0);
    assert!(world.image.broker(ONE).is_some());
}

fn elect(kind: i8) -> Request {
    let request = ElectLeadersRequest::default()
        .with_election_type(kind)
        .with_topic_partitions(None);
    Request::ElectLeaders(request)
}

/// The number of partitions by error code, and the number of topics.
fn codes(answer: Answer) -> (Vec<(i16, usize)>, usize) {
    let reply = reply!(answer.unwrap(), ElectLeaders);
    let topics = &reply.replica_election_results;
    let mut counts = std::collections::BTreeMap::new();
    for result in topics.iter().flat_map(|topic| &topic.partition_result) {
        *counts.entry(result.error_code).or_default() += 1;
    }
    (counts.into_iter().collect(), topics.len())
}

/// Broker 2 leads all partitions and broker 1 is preferred.
fn moved(size: usize) -> World {
    topics_of(&on_both(&[2, 1], &[]), size)
}

#[test]
fn preferred_leaders_are_elected_in_slices() {
    let mut world = moved(CHANGES_PER_STEP / 2);
    let (steps, answer) = world.steps_of(2, elect(0));
    assert_eq!(
        steps,
        [CHANGES_PER_STEP, CHANGES_PER_STEP, CHANGES_PER_STEP / 2]
    );
    assert_eq!(codes(answer), (vec![(0, ALL)], TOPICS));
    assert_eq!(world.led_by(1), ALL);
    let (steps, answer) = world.steps_of(2, elect(0));
    assert_eq!((steps, codes(answer)), (vec![0], (Vec::new(), TOPICS)));
}

#[test]
fn too_many_elections_write_nothing() {
    let most = RECORDS_PER_OPERATION_MAX / TOPICS;
    let mut world = moved(most);
    let (_, answer) = world.steps_of(2, elect(0));
    assert_eq!(codes(answer), (vec![(0, most * TOPICS)], TOPICS));
    let mut world = moved(most + 1);
    let before = world.image.clone();
    let (steps, answer) = world.steps_of(2, elect(0));
    assert_eq!(answer.unwrap_err().code, ErrorCode::PolicyViolation);
    assert_eq!(steps, [0; RECORDS_PER_OPERATION_MAX / CHANGES_PER_STEP + 1]);
    assert!(world.image == before);
}

#[test]
fn partitions_without_electable_replicas_are_listed() {
    let mut world = topics_of(&on_both(&[1], &[]), CHANGES_PER_STEP);
    world.change(1, |it| it.fenced = 1);
    world.change(2, |it| it.fenced = 1);
    for topic in 0..TOPICS {
        for partition_id in 0..CHANGES_PER_STEP as i32 {
            let change = PartitionChangeRecord {
                topic_id: Uuid::from_u128(0x70 + topic as u128),
                partition_id,
                isr: Some(Vec::new()),
                eligible_leader_replicas: Some(vec![1]),
                last_known_elr: Some(vec![1]),
                leader: -1,
                ..PartitionChangeRecord::default()
            };
            world.replay(&Record::PartitionChange(change).at(2));
        }
    }
    let (steps, answer) = world.steps_of(2, elect(1));
    let all = TOPICS * CHANGES_PER_STEP;
    assert_eq!(
        steps,
        vec![0; all / elect_leaders::ELECTION_ATTEMPTS_PER_STEP_MAX + 1]
    );
    assert_eq!(codes(answer), (vec![(83, all)], TOPICS));
}

#[test]
fn number_of_unfinished_requests_is_limited() {
    let election = moved(CHANGES_PER_STEP)
        .take(2, elect(0))
        .unwrap()
        .unfinished
        .unwrap();
    let mut works = WorkQueue::default();
    for ticket in 0..2 {
        assert!(works.has_room_for(&elect(0)));
        works.add(Ticket(ticket), election.clone());
    }
    assert!(!works.has_room_for(&elect(1)), "their limit is lower");
    let mut world = large();
    let request = registration(&world, -1);
    let left = world.take(4, request.clone()).unwrap().unfinished.unwrap();
    for ticket in 2..WorkQueue::REQUESTS_MAX as u64 {
        assert!(works.has_room_for(&request) && works.has_room_for(&unregister()));
        works.add(Ticket(ticket), left.clone());
    }
    assert!(!works.has_room_for(&request) && !works.has_room_for(&unregister()));
    let named = ElectLeadersRequest::default().with_topic_partitions(Some(Vec::new()));
    assert!(
        works.has_room_for(&Request::ElectLeaders(named)),
        "a single step"
    );
    assert_eq!(works.drain().count(), WorkQueue::REQUESTS_MAX);
}

#[test]
fn requests_and_periodic_work_alternate() {
    let mut works = WorkQueue::default();
    assert!(!works.take_turn());
    let left = large().take(0, unregister()).unwrap().unfinished.unwrap();
    works.add(Ticket(1), left);
    let turns: Vec<bool> = (0..4).map(|_| works.take_turn()).collect();
    assert_eq!(turns, [true, false, true, false]);
}
