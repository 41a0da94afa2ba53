//! Brokers with more partitions than one step changes.

use kafka_protocol::messages::{BrokerId, UnregisterBrokerRequest};

use super::*;
use crate::controller::partitions::leaders::{self, BrokerChange, CHANGES_PER_STEP};
use crate::controller::protections::DecisionDraft;
use crate::controller::sliced_requests;
use crate::controller::tests::state;
use crate::records::PartitionChangeRecord;
use crate::types::Ticket;

/// Partitions that broker 1 leads and broker 2 follows: two and a half slices.
fn large() -> World {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.topics(&on(&[1, 2]), CHANGES_PER_STEP / 2);
    world.beats(&[1, 2, 3]);
    world
}

impl World {
    /// Runs one step of periodic work and returns the records without NoOps.
    fn step(&mut self) -> Vec<VersionedRecord> {
        let records = self.rule(periodic::run);
        for record in &records {
            self.replay(record);
        }
        let is_change = |it: &VersionedRecord| !matches!(it.record, Record::NoOp(_));
        records.into_iter().filter(is_change).collect()
    }

    /// Runs steps until one has records.
    fn next_step(&mut self) -> Vec<VersionedRecord> {
        for _ in 0..10 {
            let records = self.step();
            if !records.is_empty() {
                return records;
            }
        }
        Vec::new()
    }

    /// Runs all due steps and returns the number of records of each.
    fn steps(&mut self) -> Vec<usize> {
        std::iter::from_fn(|| Some(self.next_step().len()).filter(|len| *len > 0)).collect()
    }

    /// Lets only the session of broker 1 expire.
    fn expire_1(&mut self) {
        for _ in 0..9 {
            self.now_ms += 1_000;
            self.beats(&[2, 3]);
            assert!(self.steps().is_empty());
        }
        self.now_ms += 1;
    }

    fn is_fenced(&self, id: i32) -> bool {
        self.image.broker(NodeId(id)).unwrap().fenced
    }
}

#[test]
fn large_broker_is_fenced_in_slices() {
    let mut world = large();
    world.expire_1();
    let mut lengths = Vec::new();
    while !world.is_fenced(1) {
        let records = world.next_step();
        let last = records.last().map(summary);
        assert_eq!(
            last == Some("change v0 of 1, fenced".into()),
            world.is_fenced(1)
        );
        lengths.push(records.len());
        // Other requests are processed in between.
        assert_eq!(
            status(&world.beat(2, |_| {}).unwrap()),
            (true, false, false)
        );
    }
    assert_eq!(
        lengths,
        [CHANGES_PER_STEP, CHANGES_PER_STEP, CHANGES_PER_STEP / 2 + 1]
    );
    assert_eq!(world.led_by(2), world.image.partition_count());
    assert!(world.steps().is_empty());
}

#[test]
fn unwritten_fencing_is_repeated_after_a_session() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.beats(&[1, 2, 3]);
    world.expire_1();
    let mut steps = std::iter::repeat_with(|| world.rule(periodic::run)).take(10);
    let lost = steps
        .find(|records| !records.is_empty())
        .expect("fencing is due");
    assert_eq!(summary(&lost[0]), "change v0 of 1, fenced");
    world.rule(periodic::on_write_failed);
    world.expire_1();
    assert!(!world.is_fenced(1));
    assert_eq!(world.steps(), [1]);
    assert!(world.is_fenced(1) && !world.is_fenced(2));
}

#[test]
fn unwritten_shutdown_step_is_repeated() {
    let mut world = large();
    let leaving = |world: &mut World| world.beat(1, |it| it.want_shut_down = true).unwrap();
    leaving(&mut world);
    let mut steps = 0;
    loop {
        let records = world.rule(periodic::run);
        if world.soft.brokers.shutdown_offset(NodeId(1)) != Some(i64::MAX) {
            assert!(!records.is_empty(), "this is the last step");
            break;
        }
        for record in &records {
            world.replay(record);
        }
        steps += 1;
        assert!(steps < 100, "no last step");
    }
    world.rule(periodic::on_write_failed);
    for _ in 0..15 {
        leaving(&mut world);
        world.steps();
    }
    assert_eq!(world.led_by(1), 0);
}

#[test]
fn slices_have_the_result_of_one_step() {
    let mut at_once = large();
    let records = at_once.rule(|view, _| {
        let mut records = DecisionDraft::default();
        let members = view.image.partitions();
        leaders::update(
            view,
            BrokerChange::LeavesIsrs(NodeId(1)),
            members,
            &mut records,
        );
        records.to_vec()
    });
    assert_eq!(records.len(), at_once.image.partition_count());
    for record in &records {
        at_once.replay(record);
    }
    let mut sliced = large();
    sliced.expire_1();
    sliced.steps();
    assert_eq!(state(&sliced), state(&at_once));
}

#[test]
fn heartbeat_cancels_fencing() {
    let mut world = large();
    world.expire_1();
    assert_eq!(world.next_step().len(), CHANGES_PER_STEP);
    assert_eq!(
        status(&world.beat(1, |_| {}).unwrap()),
        (true, false, false)
    );
    assert!(world.steps().is_empty());
    assert_eq!(
        world.led_by(1),
        world.image.partition_count() - CHANGES_PER_STEP
    );
    // The new session expires like any other.
    world.expire_1();
    assert_eq!(world.steps(), [CHANGES_PER_STEP, CHANGES_PER_STEP / 2 + 1]);
}

#[test]
fn rejected_heartbeat_cancels_fencing() {
    let mut world = large();
    world.expire_1();
    assert_eq!(world.next_step().len(), CHANGES_PER_STEP);
    let request = Request::BrokerHeartbeat(
        BrokerHeartbeatRequest::default()
            .with_broker_id(1.into())
            .with_broker_epoch(world.epoch(1)),
    );
    world.rule(|view, soft| crate::controller::on_rejected_for_overload(view, soft, &request));
    assert!(world.steps().is_empty());
}

/// Partitions that have only broker 1, whose session has expired.
fn large_without_followers() -> World {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.topics(&on(&[1]), CHANGES_PER_STEP / 2);
    world.beats(&[1, 2, 3]);
    world.expire_1();
    world
}

#[test]
fn cancelled_fencing_leaves_no_partition_without_leader() {
    let mut world = large_without_followers();
    world.next_step();
    assert_eq!(world.led_by(-1), CHANGES_PER_STEP);
    world.beats(&[1]);
    world.steps();
    assert_eq!(world.led_by(1), world.image.partition_count());
}

#[test]
fn failed_registration_leaves_no_partition_without_leader() {
    let mut world = large_without_followers();
    let first = world.register(1, 0xb, -2).unwrap();
    world
        .soft
        .unfinished_requests
        .add(Ticket(1), first.unfinished.unwrap());
    assert_eq!(world.led_by(-1), CHANGES_PER_STEP);
    world.beats(&[1]);
    let (_, answer) = world.step_of_work().unwrap();
    let error = answer.unwrap().unwrap_err();
    assert_eq!(error.code, ErrorCode::DuplicateBrokerRegistration);
    world.steps();
    assert_eq!(world.led_by(1), world.image.partition_count());
}

/// Makes broker 1 leader again after this change.
fn come_back(world: &mut World, change: VersionedRecord) {
    let [change] = &partition_changes([change])[..] else {
        panic!("one change");
    };
    let back = PartitionChangeRecord {
        isr: Some(vec![2, 1]),
        leader: 1,
        ..change.clone()
    };
    world.replay(&Record::PartitionChange(back).at(2));
}

#[test]
fn last_slice_fences_replicas_that_rejoined_an_isr() {
    let mut world = large();
    world.expire_1();
    let change = world.next_step().remove(0);
    come_back(&mut world, change);
    assert_eq!(world.steps(), [CHANGES_PER_STEP, CHANGES_PER_STEP / 2 + 2]);
    assert_eq!(world.memberships(1), 0);
}

#[test]
fn new_incarnation_cancels_fencing() {
    let mut world = large();
    world.expire_1();
    assert_eq!(world.next_step().len(), CHANGES_PER_STEP);
    let request = Request::BrokerRegistration(world.registration(1, 0xb, -2));
    let (steps, answer) = world.steps_of(4, request);
    answer.unwrap();
    assert_eq!(steps, [CHANGES_PER_STEP, CHANGES_PER_STEP / 2 + 1]);
    assert_eq!(world.memberships(1), 0);
    assert!(world.steps().is_empty());
    assert_eq!(
        status(&world.beat(1, |_| {}).unwrap()),
        (true, false, false)
    );
    assert!(world.steps().is_empty());
    assert!(!world.is_fenced(1));
}

#[test]
fn two_silent_brokers_are_both_fenced() {
    let mut world = large();
    for _ in 0..9 {
        world.now_ms += 1_000;
        world.beats(&[3]);
        assert!(world.steps().is_empty());
    }
    world.now_ms += 1;
    let all = world.image.partition_count();
    assert_eq!(world.steps().iter().sum::<usize>(), 2 * all + 2);
    assert!(world.is_fenced(1) && world.is_fenced(2) && !world.is_fenced(3));
    assert_eq!(world.led_by(-1), all);
}

#[test]
fn large_shutdown_waits_for_the_last_slice() {
    let mut world = large();
    let leave = |it: &mut BrokerHeartbeatRequest| it.want_shut_down = true;
    let decision = world.beat(1, leave).unwrap();
    assert_eq!(
        summary(&decision.records[0]),
        "change v1 of 1, shutting down"
    );
    assert_eq!(decision.records.len(), CHANGES_PER_STEP);
    world.beats(&[2, 3]);
    assert_eq!(world.step().len(), CHANGES_PER_STEP);
    assert_eq!(status(&world.beat(1, leave).unwrap()), (true, false, false));
    assert_eq!(world.led_by(1), 0);
    // The heartbeat wrote the last slice, which the other brokers have not applied yet.
    assert_eq!(status(&world.beat(1, leave).unwrap()), (true, false, false));
    assert!(world.steps().is_empty());
    world.beats(&[2, 3]);
    assert_eq!(status(&world.beat(1, leave).unwrap()), (true, true, true));
}

#[test]
fn shutdown_continues_after_an_expired_session() {
    let mut world = large();
    let leave = |it: &mut BrokerHeartbeatRequest| it.want_shut_down = true;
    world.beat(1, leave).unwrap();
    world.now_ms += 9_001;
    world.beats(&[2, 3]);
    // The first step checks the sessions.
    assert!(world.step().is_empty());
    assert_eq!(world.next_step().len(), CHANGES_PER_STEP);
    // The shutdown continues after the fenced partitions.
    world.beat(1, leave).unwrap();
    assert_eq!((world.memberships(1), world.is_fenced(1)), (0, false));
    world.beats(&[2, 3]);
    assert_eq!(status(&world.beat(1, leave).unwrap()), (true, true, true));
}

#[test]
fn requested_fencing_is_reported_after_last_slice() {
    let mut world = large();
    let fence = |it: &mut BrokerHeartbeatRequest| it.want_fence = true;
    let decision = world.beat(1, fence).unwrap();
    assert_eq!(status(&decision), (true, false, false));
    assert_eq!(decision.records.len(), CHANGES_PER_STEP);
    assert_eq!(world.steps(), [CHANGES_PER_STEP, CHANGES_PER_STEP / 2 + 1]);
    assert_eq!(status(&world.beat(1, fence).unwrap()), (true, true, false));
}

/// The large cluster without leaders: both brokers with replicas are fenced.
fn leaderless() -> World {
    let mut world = large();
    for id in [2, 1] {
        while !world.is_fenced(id) {
            world.beat(id, |it| it.want_fence = true).unwrap();
        }
    }
    assert_eq!(world.led_by(-1), world.image.partition_count());
    assert!(world.steps().is_empty());
    world
}

#[test]
fn unfenced_broker_is_elected_in_slices() {
    let mut world = leaderless();
    let decision = world.beat(1, |_| {}).unwrap();
    assert_eq!(summary(&decision.records[0]), "change v0 of 1, unfenced");
    assert_eq!(decision.records.len(), CHANGES_PER_STEP);
    assert_eq!(status(&decision), (true, false, false));
    assert_eq!(world.steps(), [CHANGES_PER_STEP, CHANGES_PER_STEP / 2 + 1]);
    assert_eq!(world.led_by(1), world.image.partition_count());
}

#[test]
fn heartbeat_of_a_second_returning_broker_leaves_its_elections_to_the_steps() {
    let mut world = leaderless();
    let left_by_3 = PartitionRecord {
        isr: vec![3],
        leader: -1,
        ..on(&[3])
    };
    world.topic("of-3", Uuid::from_u128(0x7070), vec![left_by_3; 10]);
    world.change(3, |it| it.fenced = 1);

    world.beat(1, |_| {}).unwrap();
    let decision = world.beat(3, |_| {}).unwrap();
    assert_eq!(summaries(&decision), ["change v0 of 3, unfenced"]);

    world.steps();
    assert_eq!((world.led_by(3), world.image.leaderless_count()), (10, 0));
}

#[test]
fn new_controller_checks_the_partitions_of_fenced_brokers_in_slices() {
    let mut world = World::with_brokers(&[1, 2]);
    let left_by = |id| PartitionRecord {
        isr: vec![id],
        leader: -1,
        ..on(&[id])
    };
    let offline = vec![left_by(2); 2 * leaders::PARTITION_CHECKS_PER_STEP_MAX];
    world.topic("offline", Uuid::from_u128(0x70), offline);
    world.topic("next", Uuid::from_u128(0x71), vec![left_by(1)]);
    world.change(2, |it| it.fenced = 1);
    world.reset_soft();

    let lengths = [(); 3].map(|()| world.step().len());
    assert_eq!(lengths, [0, 0, 1]);
    assert_eq!(world.led_by(1), 1);
}

#[test]
fn new_controller_continues_elections() {
    let mut world = leaderless();
    world.beat(1, |_| {}).unwrap();
    world.reset_soft();
    world.steps();
    assert_eq!(world.led_by(1), world.image.partition_count());
}

#[test]
fn topic_without_electable_replicas_is_passed() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    let left_by_2 = PartitionRecord {
        isr: vec![2],
        leader: -1,
        ..on(&[1, 2])
    };
    let left_by_1 = PartitionRecord {
        isr: vec![1],
        ..left_by_2.clone()
    };
    let partitions = vec![left_by_2; 4 * CHANGES_PER_STEP + 1];
    world.topic("offline", Uuid::from_u128(0x70), partitions);
    world.topic("next", Uuid::from_u128(0x71), vec![left_by_1]);
    world.change(1, |it| it.fenced = 1);
    world.change(2, |it| it.fenced = 1);
    world.reset_soft();
    world.beats(&[3]);
    world.beat(1, |_| {}).unwrap();
    assert_eq!(world.steps(), [1]);
    assert_eq!(world.led_by(1), 1);
    assert!(!world.soft.handovers.has_tasks());
}

#[test]
fn unfencing_among_many_offline_partitions_checks_all_only_after_a_change() {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    let left_by_1 = PartitionRecord {
        isr: vec![1],
        leader: -1,
        ..on(&[1, 2])
    };
    for id in [1, 3, 4] {
        world.change(id, |it| it.fenced = 1);
    }
    world.topics(&left_by_1, CHANGES_PER_STEP / 2);

    assert_eq!(world.beat(3, |_| {}).unwrap().records.len(), 1);
    assert!(!world.soft.handovers.has_tasks());

    // The Java controller would now elect broker 2 at the unfencing of any broker.
    world.alter_default("unclean.leader.election.enable", Some("true"));
    world.steps();
    assert_eq!(world.led_by(2), 0);
    world.beat(4, |_| {}).unwrap();
    world.steps();
    assert_eq!(world.led_by(2), world.image.partition_count());
}

#[test]
fn unfencing_clears_obsolete_elrs() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    let enough_in_sync = PartitionRecord {
        isr: vec![1],
        leader: -1,
        eligible_leader_replicas: Some(vec![2]),
        ..on(&[1, 2])
    };
    world.topic("t", Uuid::from_u128(0x70), vec![enough_in_sync]);
    for id in [1, 2, 3] {
        world.change(id, |it| it.fenced = 1);
    }
    let decision = world.beat(3, |_| {}).unwrap();
    assert_eq!(
        summaries(&decision),
        ["change v0 of 3, unfenced", "p0, elr []"]
    );
}

/// The large cluster; broker 1 has a second directory with nothing in it.
fn with_two_directories() -> World {
    let mut world = large();
    world.change(1, |it| it.log_dirs = vec![dir(1), dir(11)]);
    world.beats(&[1, 2, 3]);
    world
}

#[test]
fn failed_directory_is_removed_in_slices() {
    let mut world = with_two_directories();
    let offline = |it: &mut BrokerHeartbeatRequest| it.offline_log_dirs = vec![dir(1)];
    let decision = world.beat(1, offline).unwrap();
    assert_eq!(decision.records.len(), CHANGES_PER_STEP);
    assert_eq!(status(&decision), (true, false, false));
    let directories = |world: &World| world.image.broker(NodeId(1)).unwrap().directories.len();
    assert_eq!(
        (world.next_step().len(), directories(&world)),
        (CHANGES_PER_STEP, 2)
    );
    assert_eq!(world.steps(), [CHANGES_PER_STEP / 2, 1]);
    assert_eq!((world.memberships(1), directories(&world)), (0, 1));
    assert!(world.beat(1, offline).unwrap().records.is_empty());
}

#[test]
fn last_slice_removes_replicas_that_rejoined_an_isr() {
    let mut world = with_two_directories();
    let offline = |it: &mut BrokerHeartbeatRequest| it.offline_log_dirs = vec![dir(1)];
    let change = world.beat(1, offline).unwrap().records.remove(0);
    come_back(&mut world, change);
    assert_eq!(world.steps(), [CHANGES_PER_STEP, CHANGES_PER_STEP / 2, 2]);
    assert_eq!(world.memberships(1), 0);
}

#[test]
fn new_controller_continues_failed_directory() {
    let mut world = with_two_directories();
    let offline = |it: &mut BrokerHeartbeatRequest| it.offline_log_dirs = vec![dir(1)];
    world.beat(1, offline).unwrap();
    world.reset_soft();
    assert!(world.steps().is_empty());
    world.beat(1, offline).unwrap();
    world.steps();
    assert_eq!(world.memberships(1), 0);
    assert_eq!(
        world.image.broker(NodeId(1)).unwrap().directories,
        [dir(11)]
    );
}

#[test]
fn last_in_sync_replicas_are_skipped_without_elr() {
    let behind = PartitionRecord {
        isr: vec![1],
        ..on(&[1, 2])
    };
    for partition in [on(&[1]), behind] {
        let mut world = World::at_level(20);
        world.broker(1, &[dir(1)]);
        world.broker(2, &[dir(2)]);
        world.topic(
            "t",
            Uuid::from_u128(0x70),
            vec![partition; CHANGES_PER_STEP + 1],
        );
        world.beats(&[1, 2]);
        let fence = |it: &mut BrokerHeartbeatRequest| it.want_fence = true;
        assert_eq!(
            world.beat(1, fence).unwrap().records.len(),
            CHANGES_PER_STEP
        );
        assert_eq!(world.steps(), [2]);
        assert!(world.is_fenced(1));
        assert_eq!(world.memberships(1), CHANGES_PER_STEP + 1);
        assert_eq!(world.led_by(-1), CHANGES_PER_STEP + 1);
    }
}

/// The soft state that is restored if records cannot be written.
fn soft_state(world: &World) -> String {
    format!("{:?}, {:?}", world.soft.brokers, world.soft.handovers)
}

/// The large cluster with a task of broker 2 between two tasks of broker 1.
fn with_tasks() -> World {
    let mut world = with_two_directories();
    let offline = |it: &mut BrokerHeartbeatRequest| it.offline_log_dirs = vec![dir(1)];
    world.beat(1, offline).unwrap();
    world.beat(2, |it| it.want_fence = true).unwrap();
    world.beat(1, |it| it.want_shut_down = true).unwrap();
    let indexes = |id| {
        let tasks = world.soft.handovers.tasks_of(NodeId(id)).into_iter();
        tasks.map(|(index, _)| index).collect::<Vec<_>>()
    };
    assert_eq!((indexes(1), indexes(2)), (vec![0, 2], vec![1]));
    world
}

#[test]
fn unwritten_decision_restores_the_soft_state() {
    let mut world = with_tasks();
    let heartbeat = |world: &World, id: i32, edit: &dyn Fn(&mut BrokerHeartbeatRequest)| {
        let mut request = BrokerHeartbeatRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(world.epoch(id))
            .with_current_metadata_offset(world.next_offset() - 1);
        edit(&mut request);
        (2, Request::BrokerHeartbeat(request))
    };
    let again = world.registration(2, 3, -1);
    let unregister = UnregisterBrokerRequest::default().with_broker_id(BrokerId(3));
    let requests = [
        heartbeat(&world, 1, &|it| {
            it.want_shut_down = true;
            it.offline_log_dirs = vec![dir(1)];
        }),
        heartbeat(&world, 1, &|it| it.offline_log_dirs = vec![dir(11)]),
        heartbeat(&world, 2, &|_| {}),
        heartbeat(&world, 2, &|it| it.want_fence = true),
        heartbeat(&world, 3, &|it| it.want_fence = true),
        (4, Request::BrokerRegistration(again)),
        (0, Request::UnregisterBroker(unregister)),
    ];
    let was = soft_state(&world);
    for (version, request) in requests {
        let text = format!("{request:?}");
        let before = world
            .soft
            .rollback_for_request(&request)
            .expect("a request about a broker");
        world.decide(version, request).unwrap();
        assert_ne!(soft_state(&world), was, "{text}");
        world.soft.restore(before);
        assert_eq!(soft_state(&world), was, "{text}");
    }
}

#[test]
fn unwritten_last_step_restores_the_soft_state() {
    let mut world = with_two_directories();
    world.beat(2, |it| it.want_fence = true).unwrap();
    let unregister = UnregisterBrokerRequest::default().with_broker_id(BrokerId(2));
    let first = world.take(0, Request::UnregisterBroker(unregister));
    let left = first.unwrap().unfinished.expect("several steps");
    world.soft.unfinished_requests.add(Ticket(1), left);
    loop {
        let was = soft_state(&world);
        let step = world.rule(sliced_requests::step).expect("a last step");
        if step.answer.is_none() {
            step.records.iter().for_each(|record| world.replay(record));
            continue;
        }
        assert_ne!(soft_state(&world), was);
        world.soft.restore(step.rollback.unwrap());
        return assert_eq!(soft_state(&world), was);
    }
}

#[test]
fn heartbeat_without_tasks_allocates_nothing() {
    let world = with_tasks();
    assert_eq!(world.soft.handovers.tasks_of(NodeId(1)).len(), 2);
    assert_eq!(world.soft.handovers.tasks_of(NodeId(3)).capacity(), 0);
}
