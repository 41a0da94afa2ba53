//! Registration, heartbeats, fencing and shutdown of brokers.

use super::*;

#[test]
fn new_broker_is_unfenced_after_catching_up() {
    let mut world = World::at_level(33);
    let epoch = world.next_offset();
    let decision = world.register(1, 0xa, -1).unwrap();
    assert_eq!(
        summaries(&decision),
        [format!("register 1 epoch {epoch} fenced")]
    );
    let lagging = world
        .beat(1, |it| it.current_metadata_offset = epoch - 1)
        .unwrap();
    assert_eq!(status(&lagging), (false, true, false));
    assert!(lagging.records.is_empty());
    let fence = world.beat(1, |it| it.want_fence = true).unwrap();
    assert_eq!(status(&fence), (true, true, false));
    assert!(fence.records.is_empty());
    let decision = world.beat(1, |it| it.current_metadata_offset = epoch);
    let decision = decision.unwrap();
    assert_eq!(status(&decision), (true, false, false));
    assert_eq!(summaries(&decision), ["change v0 of 1, unfenced"]);
    assert!(world.beats(&[1]).is_empty());
    let lagging = world.beat(1, |it| it.current_metadata_offset = 0).unwrap();
    assert_eq!(status(&lagging), (false, false, false), "still unfenced");
}

#[test]
fn unfenced_broker_leads_its_leaderless_partitions() {
    let mut world = World::with_brokers(&[2]);
    world.register(1, 0xa, -1).unwrap();
    let waiting = PartitionRecord {
        isr: Vec::new(),
        leader: -1,
        eligible_leader_replicas: Some(vec![1]),
        last_known_elr: Some(vec![1]),
        ..on(&[1, 2])
    };
    let others = PartitionRecord {
        isr: Vec::new(),
        leader: -1,
        eligible_leader_replicas: Some(vec![3]),
        last_known_elr: Some(vec![3]),
        ..on(&[3, 1])
    };
    world.topic("t", TOPIC, vec![waiting, others, on(&[2])]);
    assert_eq!(
        world.beats(&[1]),
        [
            "change v0 of 1, unfenced",
            "p0, isr [1], leader 1, elr [], last []"
        ]
    );
}

#[test]
fn unfenced_broker_can_request_fencing_and_shutdown() {
    let mut world = World::with_brokers(&[1, 2]);
    world.topic("t", TOPIC, vec![on(&[1, 2])]);
    let decision = world.beat(1, |it| it.want_fence = true).unwrap();
    assert_eq!(status(&decision), (true, true, false));
    // The partitions change first: a fenced broker must never be a leader.
    let expected = ["p0, isr [2], leader 2", "change v0 of 1, fenced"];
    assert_eq!(summaries(&decision), expected);
    let again = world.beat(1, |it| it.want_fence = true).unwrap();
    assert!(again.records.is_empty());
    let both = world.beat(2, |it| {
        it.want_fence = true;
        it.want_shut_down = true;
    });
    let both = both.unwrap();
    assert_eq!(status(&both), (true, true, true));
    let expected = [
        "p0, isr [], leader -1, elr [2], last [2]",
        "change v0 of 2, fenced",
    ];
    assert_eq!(summaries(&both), expected);
}

#[test]
fn broker_without_leaderships_can_stop_immediately() {
    let mut world = World::with_brokers(&[1, 2]);
    world.topic("t", TOPIC, vec![on(&[1, 2])]);
    let follower = world.beat(2, |it| it.want_shut_down = true).unwrap();
    assert_eq!(status(&follower), (true, true, true));
    assert_eq!(
        summaries(&follower),
        ["p0, isr [1]", "change v0 of 2, fenced"]
    );
    let again = world.beat(2, |it| it.want_shut_down = true).unwrap();
    assert_eq!(status(&again), (true, true, true));
    // As in Java, a fenced broker is fenced again when it stops.
    assert_eq!(summaries(&again), ["change v0 of 2, fenced"]);
}

#[test]
fn last_replica_stays_eligible_after_shutdown() {
    let mut world = World::with_brokers(&[1]);
    world.topic("t", TOPIC, vec![on(&[1]), on(&[1])]);
    let first = world.beat(1, |it| it.want_shut_down = true).unwrap();
    assert_eq!(status(&first), (true, false, false));
    assert_eq!(
        summaries(&first),
        [
            "change v1 of 1, shutting down",
            "p0, isr [], leader -1, elr [1], last [1]",
            "p1, isr [], leader -1, elr [1], last [1]",
        ]
    );
    let second = world.beat(1, |it| it.want_shut_down = true).unwrap();
    assert_eq!(status(&second), (true, true, true));
    assert_eq!(summaries(&second), ["change v0 of 1, fenced"]);
}

#[test]
fn shutdown_waits_until_brokers_know_the_new_leaders() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.topic("t", TOPIC, vec![on(&[1, 2]), on(&[2, 1])]);
    world.beats(&[1, 2, 3]);
    let first = world.beat(1, |it| it.want_shut_down = true).unwrap();
    assert_eq!(status(&first), (true, false, false));
    assert_eq!(
        summaries(&first),
        [
            "change v1 of 1, shutting down",
            "p0, isr [2], leader 2",
            "p1, isr [2]",
        ]
    );
    let moved = world.next_offset() - 1;
    world.beats(&[2]);
    let early = world.beat(1, |it| it.want_shut_down = true).unwrap();
    assert_eq!(
        status(&early),
        (true, false, false),
        "3 has not applied the change"
    );
    assert!(early.records.is_empty());
    world
        .beat(3, |it| it.current_metadata_offset = moved - 1)
        .unwrap();
    let early = world.beat(1, |it| it.want_shut_down = true).unwrap();
    assert_eq!(
        status(&early),
        (true, false, false),
        "one record is missing"
    );
    world
        .beat(3, |it| it.current_metadata_offset = moved)
        .unwrap();
    let last = world.beat(1, |it| it.want_shut_down = true).unwrap();
    assert_eq!(status(&last), (true, true, true));
    assert_eq!(summaries(&last), ["change v0 of 1, fenced"]);
}

#[test]
fn last_in_sync_replica_stays_in_isr_without_elr() {
    let mut world = World::at_level(22);
    for id in [1, 2] {
        world.broker(id, &[dir(id)]);
    }
    let partition = PartitionRecord {
        isr: vec![1],
        ..on(&[1, 2])
    };
    world.topic("t", TOPIC, vec![partition]);
    let first = world.beat(1, |it| it.want_shut_down = true).unwrap();
    assert_eq!(
        summaries(&first),
        ["change v1 of 1, shutting down", "p0, leader -1"]
    );
}

#[test]
fn heartbeat_with_other_epoch_is_rejected() {
    let mut world = World::with_brokers(&[1]);
    assert_eq!(code(world.beat(9, |_| {})), ErrorCode::StaleBrokerEpoch);
    let rejected = world.beat(1, |it| it.broker_epoch += 1);
    assert_eq!(code(rejected), ErrorCode::StaleBrokerEpoch);
}

#[test]
fn silent_broker_is_fenced_after_its_session() {
    let mut world = World::with_brokers(&[1, 2]);
    world.topic("t", TOPIC, vec![on(&[1, 2])]);
    world.beats(&[1, 2]);
    let mut written = Vec::new();
    for second in 1..=9 {
        written.extend(world.pass_until(second * 1_000));
        world.beats(&[2]);
    }
    assert!(written.is_empty(), "{written:?}");
    let mut fenced_at = 0;
    while written.is_empty() {
        world.beats(&[2]);
        written = world.pass_until(world.now_ms + 100);
        fenced_at = world.now_ms;
    }
    assert_eq!(written, ["p0, isr [2], leader 2", "change v0 of 1, fenced"]);
    // The session timeout is 9 s.
    assert_eq!(fenced_at, 9_100);
}

#[test]
fn stalled_controller_postpones_fencing() {
    let mut world = World::with_brokers(&[1]);
    world.beats(&[1]);
    world.now_ms = 60_000;
    assert!(world.rule(periodic::run).is_empty());
    // The waiting heartbeats are processed now.
    world.beats(&[1]);
    assert!(world.pass_until(68_000).is_empty());
    assert_eq!(world.pass_until(72_000), ["change v0 of 1, fenced"]);
}

#[test]
fn stall_is_a_delay_of_more_than_an_eighth_of_the_session() {
    for (delay_ms, is_fenced) in [(1_125, true), (1_126, false)] {
        let mut world = World::with_brokers(&[1]);
        world.beats(&[1]);
        assert!(world.pass_until(8_900).is_empty());
        world.now_ms = world.soft.fencing_due.0 + delay_ms;
        world.rule(periodic::run);
        let records = world.pass_until(world.now_ms + 1_000);
        assert_eq!(records.len(), usize::from(is_fenced), "{delay_ms}");
        world.pass_until(world.now_ms + 200);
        assert!(world.image.broker(NodeId(1)).unwrap().fenced);
    }
}

#[test]
fn rejected_heartbeat_renews_the_session() {
    let mut world = World::with_brokers(&[1]);
    world.beats(&[1]);
    assert!(world.pass_until(8_000).is_empty());
    let request = Request::BrokerHeartbeat(
        BrokerHeartbeatRequest::default()
            .with_broker_id(1.into())
            .with_broker_epoch(world.epoch(1)),
    );
    world.rule(|view, soft| crate::controller::on_rejected_for_overload(view, soft, &request));
    assert!(world.pass_until(16_000).is_empty());
    assert_eq!(world.pass_until(19_000), ["change v0 of 1, fenced"]);
}

#[test]
fn stopped_broker_is_fenced_once() {
    let mut world = World::with_brokers(&[1]);
    world.beats(&[1]);
    world.beat(1, |it| it.want_shut_down = true).unwrap();
    // Java fences it again here.
    assert!(world.pass_until(30_000).is_empty());
}

#[test]
fn failed_directories_leave_isrs_and_registration() {
    let mut world = World::at_level(33);
    world.broker(1, &[dir(1), dir(11)]);
    world.broker(2, &[dir(2)]);
    let elsewhere = PartitionRecord {
        directories: vec![dir(11), dir(2)],
        ..on(&[1, 2])
    };
    world.topic("t", TOPIC, vec![on(&[1, 2]), elsewhere, on(&[2, 1])]);
    let decision = world.beat(1, |it| it.offline_log_dirs = vec![dir(1), dir(99)]);
    let decision = decision.unwrap();
    assert_eq!(
        summaries(&decision),
        [
            "p0, isr [2], leader 2",
            "p2, isr [2]",
            "change v2 of 1, 1 dirs"
        ]
    );
    let again = world
        .beat(1, |it| it.offline_log_dirs = vec![dir(1)])
        .unwrap();
    assert!(
        again.records.is_empty(),
        "brokers repeat the failed directories"
    );
    let broker = world.image.broker(NodeId(1)).unwrap();
    assert_eq!(broker.directories, [dir(11)]);
}

#[test]
fn fenced_broker_is_not_elected_in_a_directory_that_it_reports_as_failed() {
    let mut world = World::at_level(33);
    world.broker(1, &[dir(1), dir(11)]);
    let elsewhere = PartitionRecord {
        directories: vec![dir(11)],
        ..on(&[1])
    };
    world.topic("t", TOPIC, vec![on(&[1]), elsewhere]);
    world.beat(1, |it| it.want_fence = true).unwrap();
    for is_fenced in [true, false] {
        let decision = world.beat(1, |it| it.offline_log_dirs = vec![dir(1)]);
        assert_eq!(status(&decision.unwrap()), (true, is_fenced, false));
    }
    let leaders = world.image.partitions().map(|found| found.state.leader());
    assert_eq!(Vec::from_iter(leaders), [-1, 1]);
}

#[test]
fn changes_of_cordoned_directories_are_written() {
    let mut world = World::at_level(33);
    world.broker(1, &[dir(1), dir(11), dir(12)]);
    let mut cordon = |list: Option<Vec<Uuid>>| {
        let decision = world.beat(1, |it| it.cordoned_log_dirs = list).unwrap();
        summaries(&decision)
    };
    assert!(cordon(None).is_empty());
    assert_eq!(cordon(Some(Vec::new())), ["change v3 of 1, 0 cordoned"]);
    assert!(cordon(Some(Vec::new())).is_empty());
    let two = vec![dir(12), dir(11)];
    assert_eq!(cordon(Some(two.clone())), ["change v3 of 1, 2 cordoned"]);
    assert!(cordon(Some(two)).is_empty());
    assert!(cordon(Some(vec![dir(11), dir(12)])).is_empty(), "a set");
}

#[test]
fn directories_are_ignored_at_old_levels() {
    let mut world = World::at_level(16);
    world.broker(1, &[]);
    let decision = world.beat(1, |it| {
        it.offline_log_dirs = vec![dir(1)];
        it.cordoned_log_dirs = Some(vec![dir(1)]);
    });
    assert!(decision.unwrap().records.is_empty());
}

#[test]
fn fencing_elects_uncleanly_if_the_topic_allows_it() {
    let partition = || PartitionRecord {
        isr: vec![1],
        ..on(&[1, 2])
    };
    for (kind, name, value, leads) in [
        (2, "t", "true", true),
        (2, "t", "TRUE", true),
        (2, "t", "false", false),
        (4, "", "true", true),
        (4, "1", "true", true),
        (4, "2", "true", false),
    ] {
        let mut world = World::with_brokers(&[1, 2]);
        world.topic("t", TOPIC, vec![partition()]);
        world.config(kind, name, "unclean.leader.election.enable", value);
        let fenced = world.beat(1, |it| it.want_fence = true).unwrap();
        let expected = if leads {
            "p0, isr [2], leader 2, recovery 1"
        } else {
            "p0, isr [], leader -1, elr [1], last [1]"
        };
        assert_eq!(summaries(&fenced)[0], expected, "{kind} '{name}' {value}");
    }
}

#[test]
fn registration_with_negative_id_is_rejected() {
    for id in [-1, -2, i32::MIN] {
        let mut world = World::with_brokers(&[1]);
        let request = world.registration(id, 7, -1);
        let mut rejected = |request: Request, code| {
            let error = world.take(0, request).unwrap_err();
            assert_eq!(error.code, code, "{id}");
        };
        let broker = Request::BrokerRegistration(request.clone());
        rejected(broker, ErrorCode::InvalidRegistration);
        let other = request.with_cluster_id("another".into());
        let broker = Request::BrokerRegistration(other);
        rejected(broker, ErrorCode::InconsistentClusterId);
        let controller = ControllerRegistrationRequest::default().with_controller_id(id);
        let controller = Request::ControllerRegistration(controller);
        rejected(controller, ErrorCode::InvalidRequest);
    }
}

#[test]
fn broker_with_negative_id_gets_no_replicas() {
    let mut world = World::with_brokers(&[1, -1]);
    let image = world.image.clone();
    for _ in 0..20 {
        let placed = world.rule(|view, soft| place(view, soft, None, 4, 1).unwrap().unwrap());
        assert!(placed.iter().all(|it| it.replicas == [1]), "{placed:?}");
    }
    let rejected = check_assignment(&image, &[1, -1], None)
        .unwrap_err()
        .to_string();
    assert!(
        rejected.contains("broker -1, but no such broker"),
        "{rejected}"
    );
    assert!(check_assignment(&image, &[1], None).is_ok());
}
