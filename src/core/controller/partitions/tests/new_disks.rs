//! The hold on a replaced disk. The model twins compare its outcomes with Java's.

use kafka_protocol::messages::{
    AlterConfigsRequest, AssignReplicasToDirsRequest, alter_configs_request as altered,
    assign_replicas_to_dirs_request as requested,
};

use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::tests::broker_states::{self, BrokerState, SUBJECT};
use crate::controller::tests::{World, dir, partition, reply};
use crate::controller::{Request, periodic};
use crate::keys::{BROKER, PROTECTIONS, TRUSTED_DISKS};
use crate::types::{ErrorCode, Instant, NodeId, NoteKind, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);
const REFUSAL: ErrorCode = ErrorCode::LeaderNotAvailable;

impl World {
    fn start_on(&mut self, id: i32, directory: Uuid) {
        self.end_sessions();
        let request = self.registration(id, self.next_offset() as u128 + 100, -1);
        let request = Request::BrokerRegistration(request.with_log_dirs(vec![directory]));
        self.steps_of(4, request).1.unwrap();
        self.change(id, |it| it.fenced = -1);
    }

    /// Reports the first `count` replicas in the new directory of the broker.
    fn report_disk(&mut self, id: i32, count: i32) -> Result<Vec<i16>, ErrorCode> {
        self.report_directory(id, dir(10 + id), count)
    }

    pub(in crate::controller) fn report_directory(
        &mut self,
        id: i32,
        directory: Uuid,
        count: i32,
    ) -> Result<Vec<i16>, ErrorCode> {
        let partitions =
            (0..count).map(|it| requested::PartitionData::default().with_partition_index(it));
        let topic = requested::TopicData::default().with_topic_id(TOPIC);
        let directory = requested::DirectoryData::default()
            .with_id(directory)
            .with_topics(vec![topic.with_partitions(partitions.collect())]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(self.epoch(id))
            .with_directories(vec![directory]);
        let decision = self.take(0, Request::AssignReplicasToDirs(request));
        let reply = reply!(decision.map_err(|it| it.code)?.reply, AssignReplicasToDirs);
        let results = reply.directories[0].topics[0].partitions.iter();
        Ok(results.map(|it| it.error_code).collect())
    }

    /// Replaces the defaults of all brokers. Returns the message of a refusal.
    fn replace_defaults(&mut self, lines: &[(&'static str, &'static str)]) -> Option<String> {
        let configs = lines.iter().map(|&(key, value)| {
            let config = altered::AlterableConfig::default().with_name(key.into());
            config.with_value(Some(value.into()))
        });
        let resource = altered::AlterConfigsResource::default()
            .with_resource_type(BROKER)
            .with_configs(configs.collect());
        let request = AlterConfigsRequest::default().with_resources(vec![resource]);
        let reply = reply!(
            self.run(2, Request::AlterConfigs(request)).unwrap(),
            AlterConfigs
        );
        reply.responses[0]
            .error_message
            .as_deref()
            .map(str::to_owned)
    }

    /// Broker 1 sends a heartbeat, and the background work runs.
    fn work_for_a_moment(&mut self) {
        let broker = self.image.broker(NodeId(1)).unwrap();
        let (sessions, now) = (&mut self.soft.brokers, Instant::default());
        sessions.renew(broker.id, broker.epoch, now.plus_ms(self.now_ms));
        sessions.record_reported_state(broker.id, broker.fenced, 0);
        self.work_without_heartbeats();
    }

    fn work_without_heartbeats(&mut self) {
        for _ in 0..200 {
            self.now_ms += 1;
            self.rule(periodic::run)
                .iter()
                .for_each(|it| self.replay(it));
        }
    }
}

/// Broker 1 was the last in sync of three partitions, and runs on a new disk. Broker 2 leads a
/// fourth partition.
fn replaced(has_directory_ids: bool) -> World {
    let mut world = World::at_level(21);
    world.settings.changes_per_step = 2;
    world.broker(1, &[dir(1)]);
    world.broker(2, &[dir(2)]);
    let mut all = vec![partition(&[1, 2], &[1], -1); 3];
    all.push(partition(&[1, 2], &[2], 2));
    all.iter_mut()
        .filter(|_| !has_directory_ids)
        .for_each(|it| it.directories.clear());
    world.topic("t", TOPIC, all);
    world.start_on(1, dir(11));
    world
}

#[test]
fn whole_request_fails_only_if_all_replicas_are_held() {
    for mut world in [true, false].map(replaced) {
        assert_eq!(world.report_disk(1, 4), Ok(vec![5, 5, 5, 0]));
        assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
        world.work_for_a_moment();
        assert_eq!(world.led_by(-1), 3);
    }
}

#[test]
fn each_end_of_a_hold_elects_without_another_report() {
    let ends: [fn(&mut World); 4] = [
        |it| it.config(BROKER, "", TRUSTED_DISKS, "1"),
        |it| it.config(BROKER, "", TRUSTED_DISKS, "*"),
        |it| it.config(2, "t", UNCLEAN_ELECTION_CONFIG, "true"),
        |it| it.start_on(2, dir(12)),
    ];
    for end in ends {
        for mut world in [true, false].map(replaced) {
            assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
            world.work_for_a_moment();
            end(&mut world);
            world.work_for_a_moment();
            assert_eq!(world.led_by(1), 3);
        }
    }
}

#[test]
fn end_of_a_hold_elects_no_silent_broker() {
    let mut world = replaced(true);
    assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
    world.start_on(2, dir(12));
    world.work_without_heartbeats();
    assert_eq!(world.led_by(1), 0);
    world.work_for_a_moment();
    assert_eq!(world.led_by(1), 3);
}

#[test]
fn blank_replica_is_not_protected_after_a_failover() {
    let mut world = replaced(true);
    world.start_on(2, dir(12));
    assert_eq!(world.report_disk(2, 3), Ok(vec![0; 3]));
    world.reset_soft();
    world.work_for_a_moment();
    assert_eq!(world.report_disk(1, 3), Ok(vec![0; 3]));
    world.work_for_a_moment();
    assert_eq!(world.led_by(1), 3);
    assert!(
        !world
            .image
            .partitions()
            .any(|it| world.image.is_blank(it, 2))
    );
}

#[test]
fn disk_that_was_missing_for_one_start_is_protected_again() {
    let mut world = replaced(true);
    assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
    world.change(1, |it| it.fenced = 1);
    for directory in [dir(12), dir(2)] {
        world.start_on(2, directory);
        world.work_for_a_moment();
        assert_eq!(world.report_directory(2, directory, 3), Ok(vec![0; 3]));
    }
    world.start_on(1, dir(11));
    assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
}

#[test]
fn trusted_copy_is_protected_before_its_report() {
    let mut world = replaced(true);
    world.config(BROKER, "", TRUSTED_DISKS, "2");
    world.start_on(2, dir(12));
    assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
}

#[test]
fn report_before_the_registration_waits_for_it() {
    let mut world = replaced(true);
    world.start_on(1, dir(1));
    assert_eq!(world.report_disk(1, 4), Err(REFUSAL));
    world.work_for_a_moment();
    world.start_on(1, dir(11));
    world.work_for_a_moment();
    let places = Vec::from_iter(
        world
            .image
            .partitions()
            .flat_map(|it| it.state.directory_of(1)),
    );
    assert_eq!(places, [1, 1, 1, 11].map(dir));
    assert_eq!(world.notes_of(NoteKind::NewDisk).len(), 1, "for `status`");
}

#[test]
fn move_to_the_remaining_disk_before_the_registration_waits_for_it() {
    let mut world = replaced(true);
    world.broker(1, &[dir(1), dir(11)]);
    assert_eq!(world.report_disk(1, 4), Err(REFUSAL));
    world.work_for_a_moment();
    world.start_on(1, dir(11));
    world.work_for_a_moment();
    let places = Vec::from_iter(
        world
            .image
            .partitions()
            .flat_map(|it| it.state.directory_of(1)),
    );
    assert_eq!(places, [1, 1, 1, 11].map(dir));
}

#[test]
fn report_is_dropped_when_the_old_disk_is_back() {
    let mut world = replaced(false);
    assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
    world.start_on(1, dir(1));
    world.config(BROKER, "", TRUSTED_DISKS, "1");
    world.work_for_a_moment();
    let mut offline = world.image.partitions().take(3);
    assert!(offline.all(|it| it.state.directory_of(1) == Some(dir(1))));
}

#[test]
fn opt_out_is_refused_during_a_hold_also_after_a_failover() {
    let (mut world, off) = (replaced(true), [(PROTECTIONS, "false")]);
    assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
    for _ in 0..2 {
        let message = world.replace_defaults(&off).unwrap();
        assert!(
            message.contains("t-0") && message.contains("kraftd elect"),
            "{message}"
        );
        world.work_for_a_moment();
        assert_eq!(world.led_by(-1), 3);
        world.reset_soft();
    }
    world.start_on(1, dir(1));
    assert!(world.replace_defaults(&off).is_some(), "no leader yet");
    world.work_for_a_moment();
    assert_eq!(world.replace_defaults(&off), None);
}

#[test]
fn removal_that_uncovers_an_opt_out_is_refused_during_a_hold() {
    // In the last case, the file of another voter can have the key.
    for (cover, in_file) in [
        ((PROTECTIONS, "true"), "false"),
        ((TRUSTED_DISKS, "2"), "false"),
        ((PROTECTIONS, "true"), "true"),
    ] {
        let mut world = replaced(true);
        let file = &mut world.settings.static_configs;
        file.insert(PROTECTIONS.into(), in_file.into());
        assert_eq!(world.replace_defaults(&[cover]), None);
        assert_eq!(world.report_disk(1, 3), Err(REFUSAL));
        assert!(world.replace_defaults(&[]).is_some());
    }
}

/// Whether the report of broker 2 is refused. It runs on a new disk, and shares a partition with
/// the subject.
fn is_held_beside(state: BrokerState, leader: i32) -> bool {
    let mut world = broker_states::cluster();
    world.start_on(2, dir(12));
    world.beats(&[SUBJECT]);
    world.put_subject_in(state);
    world.topic(
        "t",
        TOPIC,
        vec![partition(&[2, SUBJECT], &[SUBJECT], leader)],
    );
    world.report_disk(2, 1).is_err()
}

#[test]
fn hold_protects_each_registered_replica_that_has_its_directory() {
    for state in BrokerState::ALL {
        let is_lost = matches!(state, BrokerState::Unregistered | BrokerState::FailedDisk);
        assert_eq!(is_held_beside(state, -1), !is_lost, "{state:?}");
    }
}

#[test]
fn report_waits_while_the_leader_seems_dead() {
    use BrokerState::{Contested, Late, NeverHeard};
    for state in BrokerState::ALL
        .into_iter()
        .filter(|state| state.may_lead())
    {
        let seems_dead = matches!(state, Late | NeverHeard | Contested);
        assert_eq!(is_held_beside(state, SUBJECT), seems_dead, "{state:?}");
    }
}

#[test]
fn report_that_may_be_outdated_must_be_repeated_after_the_hold() {
    type Event = fn(&mut World);
    let rows: [(&str, Event, usize); 3] = [
        ("nothing", |_| {}, 3),
        ("failover", World::reset_soft, 0),
        (
            "fencing",
            |world| {
                world.change(1, |change| change.fenced = 1);
                world.work_for_a_moment();
                world.change(1, |change| change.fenced = -1);
            },
            0,
        ),
    ];
    for (name, event, elected_count) in rows {
        let mut world = replaced(true);
        assert_eq!(world.report_disk(1, 3), Err(REFUSAL));

        event(&mut world);
        world.config(BROKER, "", TRUSTED_DISKS, "1");
        world.work_for_a_moment();
        assert_eq!(world.led_by(1), elected_count, "{name}");

        assert_eq!(world.report_disk(1, 3), Ok(vec![0; 3]), "{name}");
        world.work_for_a_moment();
        assert_eq!(world.led_by(1), 3, "{name}");
    }
}

#[test]
fn opt_out_is_refused_for_an_offline_partition_or_a_refused_report_alone() {
    for (replicas, leader, has_report, is_refused) in [
        (&[1, 2][..], 2, false, false),
        (&[1, 2], 2, true, true),
        (&[1, 2], -1, false, true),
        (&[2], -1, false, false),
    ] {
        // Broker 2 has sent no heartbeat to this controller, so it seems dead.
        let mut world = World::with_brokers(&[1, 2]);
        world.topic("t", TOPIC, vec![partition(replicas, &[2], leader)]);
        world.reset_soft();
        world.start_on(1, dir(11));
        if has_report {
            assert_eq!(world.report_disk(1, 1), Err(REFUSAL));
        }

        let lines = [(PROTECTIONS, "false"), ("min.insync.replicas", "1")];
        let refusal = world.replace_defaults(&lines);
        assert_eq!(
            refusal.is_some(),
            is_refused,
            "{replicas:?}, {leader}, {has_report}: {refusal:?}"
        );
    }
}
