//! Verdicts and actions with Kafka's default timeouts. The simulation combines these faults.

mod actions;
mod cluster;
mod observed;
mod probation;

use std::collections::BTreeSet;

use self::cluster::{Cluster, Fault};
use super::{BrokerMonitor, IsrDecision};
use crate::controller::tests::{World, dir, partition};
use crate::keys::{BROKER, SICK_ACTION, SICK_BROKERS, TOPIC};
use crate::records::{Endpoint, Record, RegisterBrokerRecord};
use crate::types::log_end::{LogAnswer, LogEnd, QueryFailure, Wanted};
use crate::types::{Instant, NodeId, PartitionId, SickReason, Uuid};

const FAULTS: [(Fault, SickReason, u64); 3] = [
    (Fault::Disk, SickReason::Hung, 15),
    (Fault::DataFiles, SickReason::Hung, 25),
    (Fault::Unreachable, SickReason::Unreachable, 15),
];

#[test]
fn leaders_move_and_return() {
    for (fault, sick_reason, seconds) in FAULTS {
        for (has_login, mut it) in Cluster::all("failover") {
            it.faults[1] = fault;
            let has_moved = it.within(if has_login { seconds } else { 60 }, |it| {
                it.world.led_by(1) == 0
            });
            assert!(has_moved, "{fault:?} {has_login} {:?}", it.verdicts);
            it.world.reset_soft();
            let is_wrong = |it: &Cluster| {
                it.is_fenced(1) != (sick_reason == SickReason::Hung) || it.world.led_by(1) > 1
            };
            assert!(!it.within(600, is_wrong), "{fault:?} {has_login}");
            it.faults[1] = Fault::None;
            assert!(it.within(320, |it| it.world.led_by(1) == 2 && !it.has_list()));
        }
    }
}

#[test]
fn report_names_the_broker_and_moves_nothing() {
    for (fault, sick_reason, _) in FAULTS {
        for (has_login, mut it) in Cluster::all("report") {
            it.faults[1] = fault;
            assert!(!it.within(200, |it| it.world.led_by(1) != 2 || it.has_list()));
            let last = it
                .world
                .soft
                .protections
                .sick_brokers
                .diagnoses()
                .iter()
                .map(|it| (it.broker.0, it.sick_reason));
            assert_eq!(
                Vec::from_iter(last),
                [(1, sick_reason)],
                "{fault:?} {has_login}"
            );
            assert!(
                it.verdicts.iter().all(|it| it.0 == 1),
                "{fault:?} {:?}",
                it.verdicts
            );
            it.faults[1] = Fault::None;
            assert!(it.within(5, |it| {
                it.world
                    .soft
                    .protections
                    .sick_brokers
                    .diagnoses()
                    .is_empty()
            }));
        }
    }
}

#[test]
fn other_patterns_move_nothing() {
    use Fault::{DataFiles, Disk, Metadata, None, Pause, Unreachable};
    for (faults, durations) in [
        ([None, Metadata, None, None], 100..101),
        ([None, Pause, None, None], 7..8),
        ([None, None, Disk, Disk], 100..101),
        ([None, None, DataFiles, DataFiles], 6..62),
        ([None, Unreachable, None, None], 6..9),
        ([Unreachable; 4], 100..101),
    ] {
        for seconds in durations.step_by(2) {
            for (has_login, mut it) in Cluster::all("failover") {
                let has_acted = |it: &Cluster| it.has_list() || it.world.led_by(1) != 2;
                it.faults = faults;
                let was_wrong = it.within(seconds, has_acted);
                it.faults = [None; 4];
                assert!(
                    !was_wrong && !it.within(20, has_acted),
                    "{faults:?} {seconds} {has_login}"
                );
            }
        }
    }
}

/// Only broker 1 has writes, so it looks unreachable when all links fail, and the controller tests
/// a link between the others.
#[test]
fn failed_link_test_blocks_the_failover_only_until_a_link_returns() {
    for outage_s in [25, 70, 600] {
        for is_back in [false, true] {
            for (has_login, mut cluster) in Cluster::all("failover") {
                cluster.only_busy_leader = Some(1);
                cluster.within(16, |_| false);
                cluster.faults = [Fault::Unreachable; 4];
                let case = format!("{outage_s} s, {is_back}, {has_login}");
                assert!(!cluster.within(outage_s, Cluster::has_list), "{case}");

                cluster.faults = [Fault::None; 4];
                if !is_back {
                    cluster.faults[1] = Fault::Unreachable;
                }
                assert_eq!(cluster.within(40, Cluster::has_list), !is_back, "{case}");
            }
        }
    }
}

#[test]
fn last_candidate_is_not_fenced() {
    for (_, mut it) in Cluster::all("failover") {
        it.world.topic(
            "u",
            Uuid::from_u128(0x71),
            vec![partition(&[1, 2], &[1], 1)],
        );
        it.world
            .config(TOPIC, "u", "unclean.leader.election.enable", "true");
        it.faults[1] = Fault::Disk;
        assert!(!it.within(100, |it| it.is_fenced(1)));
        assert_eq!((it.world.led_by(1), it.world.memberships(1)), (1, 1));
    }
}

#[test]
fn outdated_broker_is_not_fenced_for_a_topic_that_it_cannot_know() {
    let [.., (_, mut it)] = Cluster::all("failover");
    it.faults[1] = Fault::Metadata;
    assert!(!it.within(10, Cluster::has_list));
    let id = Uuid::from_u128(0x71);
    it.world
        .topic("u", id, vec![partition(&[2, 3, 1], &[2, 3, 1], 2)]);
    assert!(it.world.rule(|view, soft| {
        let found = view.image.partition(id, PartitionId(0)).unwrap();
        soft.protections
            .sick_brokers
            .decide_isr_change(view, found, &[2, 3], 2)
            == IsrDecision::Allow
    }));
    assert!(!it.within(30, Cluster::has_list));
}

#[test]
fn listed_broker_that_is_down_blocks_no_action() {
    let [(_, mut it), ..] = Cluster::all("failover");
    it.world.broker(4, &[]);
    it.world.change(4, |it| it.fenced = 1);
    it.world.config(BROKER, "", SICK_BROKERS, "4");
    it.faults[1] = Fault::Disk;
    assert!(it.within(15, |it| it.is_fenced(1)));
}

#[test]
fn large_change_gets_time() {
    for (_, mut it) in Cluster::all("failover") {
        it.world.topic(
            "u",
            Uuid::from_u128(0x71),
            vec![partition(&[1], &[1], 1); 1_000],
        );
        it.faults[1] = Fault::Disk;
        assert!(!it.within(90, Cluster::has_list));
        assert!(it.within(30, Cluster::has_list));
    }
}

#[test]
fn pauses_grow_until_the_action_is_turned_off() {
    let [(_, mut it), ..] = Cluster::all("failover");
    it.faults[1] = Fault::Unreachable;
    for pause in [30, 60, 120, 240, 300, 300] {
        assert!(it.within(15, |it| it.world.led_by(1) == 0));
        assert!(!it.within(pause - 1, |it| it.world.led_by(1) > 0));
        assert!(it.within(3, |it| it.world.led_by(1) == 1));
    }
    it.world.config(BROKER, "", SICK_ACTION, "report");
    assert!(it.within(2, |it| it.world.led_by(1) == 2 && !it.has_list()));
}

#[test]
fn silent_listener_is_replaced_unless_it_is_configured() {
    let mut world = World::with_brokers(&[2]);
    let endpoint = |(port, security_protocol)| Endpoint {
        name: format!("L{port}"),
        port,
        security_protocol,
        ..Default::default()
    };
    let end_points = [(1, 0), (2, 1), (3, 0)].map(endpoint).into();
    let record = RegisterBrokerRecord {
        broker_id: 1,
        end_points,
        fenced: false,
        ..Default::default()
    };
    world.replay(&Record::RegisterBroker(record).at(3));
    world.topic(
        "t",
        Uuid::from_u128(0x70),
        vec![partition(&[1, 2], &[1, 2], 1)],
    );
    for (takes_any, expected) in [(true, &[1, 3][..]), (false, &[1])] {
        let mut watch = BrokerMonitor::new(9_000, 20);
        watch.may_use_any_listener = takes_any;
        let all = (0..3).flat_map(|it| {
            watch.start_round(&world.image, Instant(it * 1_000), |it| it.endpoints.first())
        });
        let own = all.filter(|it| it.broker.0 == 1 && matches!(it.wanted, Wanted::Ends(_)));
        assert_eq!(Vec::from_iter(own.map(|it| it.port)), expected);
    }
}

#[test]
fn rejection_at_another_listener_keeps_the_login() {
    let [(_, mut it), ..] = Cluster::all("report");
    it.world.rule(|view, soft| {
        let broker = view.image.broker(NodeId(1)).unwrap();
        let all = BrokerMonitor::new(9_000, 20)
            .start_round(view.image, view.now.instant, |it| it.endpoints.first());
        let usual = all.into_iter().find(|it| it.broker == broker.id).unwrap();
        for is_other in [true, false] {
            let (mut query, ends) = (usual.clone(), Err(QueryFailure::Rejected(String::new())));
            query.port += u16::from(is_other);
            soft.protections
                .comparisons
                .on_answer(view, &LogAnswer { query, ends });
            assert_eq!(
                soft.protections
                    .comparisons
                    .access
                    .verified_listener(view, broker)
                    .is_some(),
                is_other
            );
        }
    });
}

#[test]
fn high_watermark_shows_no_stall_while_the_isr_is_below_its_minimum() {
    // Broker 1 leads, and gets writes. Broker 2 is in sync and silent, and broker 3 is not in sync.
    let has_stall = |topic_min_isr: Option<&str>, static_min_isr| {
        // With ELR, there would be a cluster default, which overrides the static value.
        let mut world = World::at_level(21);
        for id in 1..=3 {
            world.broker(id, &[dir(id)]);
        }
        let partitions = vec![partition(&[1, 2, 3], &[1, 2], 1)];
        world.topic("t", Uuid::from_u128(0x70), partitions);
        if let Some(value) = topic_min_isr {
            world.config(TOPIC, "t", "min.insync.replicas", value);
        }
        let mut monitor = BrokerMonitor::new(9_000, 20);
        monitor.static_min_isr = static_min_isr;

        for second in 1..15 {
            let now = Instant(second * 1_000);
            let queries = monitor.start_round(&world.image, now, |broker| broker.endpoints.first());
            for query in queries.into_iter().filter(|query| query.broker.0 == 1) {
                let end = match query.wanted {
                    Wanted::Watermarks(_) => 0,
                    _ => second.cast_signed(),
                };
                let ends = Ok(vec![Ok(LogEnd {
                    end,
                    ..LogEnd::default()
                })]);
                monitor.on_answer(&world.image, &LogAnswer { query, ends }, now);
            }
        }

        let mut partitions = monitor.sample.partitions.values();
        partitions.any(|progress| progress.stalls().next().is_some())
    };

    assert!(has_stall(None, None));
    assert!(has_stall(Some("2"), Some(3)));
    assert!(!has_stall(Some("3"), None));
    assert!(!has_stall(None, Some(3)));
}

#[test]
fn sample_visits_all_partitions_and_keeps_the_busy_one() {
    let mut world = World::with_brokers(&[1, 2]);
    world.topic(
        "t",
        Uuid::from_u128(0x70),
        vec![partition(&[1, 2], &[1, 2], 1); 100],
    );
    let (mut watch, mut seen) = (BrokerMonitor::new(9_000, 20), BTreeSet::new());
    for second in 0..50 {
        let now = Instant(second * 1_000);
        for query in watch.start_round(&world.image, now, |it| it.endpoints.first()) {
            let indexes = Vec::from_iter(query.partitions.iter().map(|it| it.index.0));
            assert!(indexes.len() <= 10 && (indexes.contains(&42) || !seen.contains(&42)));
            let ends = indexes
                .iter()
                .map(|it| i64::from(*it == 42) * second.cast_signed());
            let ends = Ok(ends
                .map(|end| {
                    Ok(LogEnd {
                        end,
                        ..LogEnd::default()
                    })
                })
                .collect());
            watch.on_answer(&world.image, &LogAnswer { query, ends }, now);
            seen.extend(indexes);
        }
    }
    assert_eq!(seen.len(), 100);
}
