//! The checks from a verdict to the last move, with each possible result of each check.

use super::cluster::{Cluster, Fault};
use super::observed::{FIRST, Observed, TOPIC};
use crate::controller::protections::IsrDecision;
use crate::controller::protections::sick_brokers::fault_isolation::UnreachableLeaderCheck;
use crate::controller::protections::sick_brokers::quarantine::Quarantine;
use crate::controller::tests::broker_states::{self, BrokerState, SUBJECT};
use crate::controller::tests::{World, dir, partition};
use crate::keys::{self, BROKER, SICK_ACTION, SICK_BROKERS};
use crate::records::PartitionRecord;
use crate::types::log_end::{LogAnswer, LogEnd};
use crate::types::{Instant, NodeId, SickReason};

type Event = fn(&mut Observed);

#[test]
fn each_pattern_without_a_failed_leader_has_its_verdict() {
    use Fault::{DataFiles, Link, Metadata, None, Pause, Unreachable};
    use SickReason::{Lagging, Outdated, Unknown};
    for (faults, expected) in [
        ([None, None, None], &[][..]),
        ([Pause, None, None], &[]),
        ([Metadata, None, None], &[(1, Outdated)]),
        // Nobody is ahead of the others.
        ([Metadata, Metadata, Metadata], &[]),
        ([None, None, Link], &[(3, Lagging)]),
        ([None, DataFiles, DataFiles], &[(2, Unknown), (3, Unknown)]),
        (
            [Unreachable; 3],
            &[(1, Unknown), (2, Unknown), (3, Unknown)],
        ),
    ] {
        let [(_, mut cluster), ..] = Cluster::all("report");
        cluster.faults[1..].copy_from_slice(&faults);
        cluster.within(20, |_| false);

        let diagnoses = cluster.world.soft.protections.sick_brokers.diagnoses();
        let verdicts = diagnoses
            .iter()
            .map(|sick_broker| (sick_broker.broker.0, sick_broker.sick_reason));
        assert_eq!(Vec::from_iter(verdicts), expected, "{faults:?}");
    }
}

/// The links to an unreachable leader return one after the other.
#[test]
fn follower_that_resumes_last_is_not_blamed_at_once() {
    for (delay_s, is_blamed) in [(4, false), (20, true)] {
        let [(_, mut cluster), ..] = Cluster::all("report");
        cluster.faults[1] = Fault::Unreachable;
        cluster.within(15, |_| false);

        cluster.faults[1] = Fault::None;
        cluster.faults[3] = Fault::Link;
        cluster.within(delay_s, |_| false);

        let has_verdict = cluster.verdicts.contains(&(3, SickReason::Lagging));
        assert_eq!(has_verdict, is_blamed, "{delay_s} s");
    }
}

/// The producer writes to one partition at a time, so the two stalls follow each other. The leader
/// itself would drop the follower only after 30 s.
#[test]
fn lagging_follower_leaves_only_the_isrs_that_can_spare_it() {
    for (action, min_isr, memberships) in [
        ("failover", "2", 4),
        ("failover", "3", 6),
        ("report", "2", 6),
    ] {
        let [(_, mut cluster), ..] = Cluster::all(action);
        cluster
            .world
            .config(keys::TOPIC, "t", "min.insync.replicas", min_isr);
        cluster.faults[3] = Fault::Link;

        assert!(!cluster.within(25, Cluster::has_list));
        assert_eq!(
            cluster.world.memberships(3),
            memberships,
            "{action}, {min_isr}"
        );
        assert_eq!([1, 2, 3].map(|id| cluster.world.led_by(id)), [2; 3]);
    }
}

#[test]
fn another_running_broker_in_trouble_blocks_the_failover() {
    type Trouble = fn(&mut World);
    let rows: [(&str, Trouble, bool); 4] = [
        ("never heard", |world| world.broker(4, &[dir(4)]), false),
        (
            "in quarantine",
            |world| world.config(BROKER, "", SICK_BROKERS, "2"),
            false,
        ),
        (
            "fenced",
            |world| {
                world.broker(4, &[dir(4)]);
                world.change(4, |change| change.fenced = 1);
            },
            true,
        ),
        (
            "shutting down",
            |world| {
                world.broker(4, &[dir(4)]);
                world.change(4, |change| change.in_controlled_shutdown = 1);
            },
            true,
        ),
    ];
    for (name, trouble, is_moved) in rows {
        let [(_, mut cluster), ..] = Cluster::all("failover");
        trouble(&mut cluster.world);
        cluster.within(4, |_| false);

        cluster.faults[1] = Fault::Disk;
        let has_moved = cluster.within(20, |cluster| cluster.world.led_by(1) == 0);
        assert!(cluster.verdicts.contains(&(1, SickReason::Hung)), "{name}");
        assert_eq!(has_moved, is_moved, "{name}");
    }
}

/// The decision on a request of broker 2 for a new ISR. It leads a partition with the subject.
fn decide_isr(world: &mut World, new_isr: &[i32], min_isr: usize) -> IsrDecision {
    world.rule(|view, soft| {
        let found = view.image.find(FIRST).unwrap();
        soft.protections
            .sick_brokers
            .decide_isr_change(view, found, new_isr, min_isr)
    })
}

fn led_by_2(state: BrokerState, action: &str) -> World {
    let mut world = broker_states::cluster_with(state);
    world.config(BROKER, "", SICK_ACTION, action);
    world.topic(
        "t",
        TOPIC,
        vec![partition(&[2, SUBJECT, 4], &[2, SUBJECT, 4], 2)],
    );
    world
}

#[test]
fn leader_may_drop_all_followers_unless_each_condition_for_a_refusal_holds() {
    use BrokerState::{Active, Late, NeverHeard};
    use IsrDecision::{Allow, RefuseForNow};
    for (follower, action, is_listed, new_isr, min_isr, expected) in [
        (Active, "failover", false, &[2][..], 2, RefuseForNow),
        (Active, "failover", true, &[2], 1, RefuseForNow),
        (Active, "failover", false, &[2], 1, Allow),
        (Active, "failover", false, &[2, 4], 2, Allow),
        (Active, "report", false, &[2], 2, Allow),
        (Active, "off", false, &[2], 2, Allow),
        (Late, "failover", false, &[2], 2, Allow),
        (NeverHeard, "failover", false, &[2], 2, Allow),
    ] {
        let mut world = led_by_2(follower, action);
        if is_listed {
            world.config(BROKER, "", SICK_BROKERS, "2");
            world.beats(&[2]);
        }
        assert_eq!(
            decide_isr(&mut world, new_isr, min_isr),
            expected,
            "{follower:?}, {action}, {is_listed}, {new_isr:?}, {min_isr}"
        );
    }
}

#[test]
fn refusal_to_drop_all_followers_lasts_one_session() {
    let mut world = led_by_2(BrokerState::Active, "failover");
    for (ms, expected) in [
        (0, IsrDecision::RefuseForNow),
        (9_000, IsrDecision::RefuseForNow),
        (9_001, IsrDecision::Allow),
    ] {
        world.now_ms = ms;
        world.beats(&[2, SUBJECT, 4]);
        assert_eq!(decide_isr(&mut world, &[2], 2), expected, "{ms}");
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Confirmation {
    Confirmed,
    Unconfirmed,
    FetchTestStarted,
}

/// Broker 1 has asked to drop both followers of the first partition, and each has applied a change
/// of it since. Broker 4 leads the second partition, and can spare a follower.
fn suspected() -> Observed {
    let mut cluster = Observed::new(vec![
        partition(&[1, 2, 3], &[1, 2, 3], 1),
        partition(&[4, 2, 3], &[4, 2, 3], 4),
    ]);
    let image = &cluster.world.image;
    let found = image.find(FIRST).unwrap();
    cluster
        .monitor
        .on_isr_requested(image, found, &[1], Instant(10_000));
    cluster
        .monitor
        .on_partition_changed(FIRST, cluster.world.next_offset() - 1);
    cluster
}

fn confirm(cluster: &mut Observed, check: &mut UnreachableLeaderCheck, ms: u64) -> Confirmation {
    cluster.pass_to(ms);
    cluster.act(|planner, records| {
        if check.confirm_leader_unreachable(planner.view, planner.monitor, NodeId(1), records) {
            Confirmation::Confirmed
        } else if records.is_empty() {
            Confirmation::Unconfirmed
        } else {
            Confirmation::FetchTestStarted
        }
    })
}

#[test]
fn unreachable_leader_is_confirmed_only_by_followers_with_working_disks() {
    use Confirmation::{Confirmed, FetchTestStarted, Unconfirmed};
    type Change = fn(&mut Observed, &mut UnreachableLeaderCheck);
    let rows: [(&str, Change, Confirmation); 5] = [
        ("nothing", |_, _| {}, FetchTestStarted),
        (
            "disk test fails",
            |cluster, _| cluster.stuck = vec![3],
            Unconfirmed,
        ),
        (
            "stall began out of sync",
            |cluster, _| {
                let progress = cluster.monitor.sample.partitions.get_mut(&FIRST).unwrap();
                let stall = progress.replica_mut(NodeId(3)).unwrap().stall.as_mut();
                stall.unwrap().began_in_sync = false;
            },
            Unconfirmed,
        ),
        (
            "stall behind other leaders too",
            |_, check| {
                check.record_followers_stalled_on_many_leaders(
                    vec![NodeId(3)],
                    &[],
                    6_000,
                    Instant(12_000),
                );
            },
            Unconfirmed,
        ),
        (
            "no spare follower",
            |cluster, _| cluster.set_isr(1, &[4, 2]),
            Confirmed,
        ),
    ];
    for (name, change, expected) in rows {
        let mut cluster = suspected();
        let mut check = UnreachableLeaderCheck::default();
        change(&mut cluster, &mut check);
        assert_eq!(
            confirm(&mut cluster, &mut check, 13_000),
            expected,
            "{name}"
        );
    }
}

#[test]
fn fetch_test_confirms_only_if_the_follower_rejoins_the_same_leader_in_time() {
    let rejoin: Event = |cluster| cluster.set_isr(1, &[4, 3, 2]);
    let rows: [(&str, Event, u64, bool); 6] = [
        ("rejoins", rejoin, 6_000, true),
        ("rejoins between two checks", rejoin, 6_001, true),
        ("nothing yet", |_| {}, 6_000, false),
        ("nothing", |_| {}, 6_001, false),
        (
            "rejoins another leader",
            |cluster| {
                cluster.set_isr(1, &[4, 3, 2]);
                cluster
                    .world
                    .change_partition(TOPIC, 1, |change| change.leader = 3);
            },
            6_000,
            false,
        ),
        (
            "topic deleted",
            |cluster| cluster.world.remove_topic(TOPIC),
            6_000,
            false,
        ),
    ];
    for (name, event, after_ms, is_confirmed) in rows {
        let mut cluster = suspected();
        let mut check = UnreachableLeaderCheck::default();
        assert_eq!(
            confirm(&mut cluster, &mut check, 13_000),
            Confirmation::FetchTestStarted
        );

        event(&mut cluster);
        let result = confirm(&mut cluster, &mut check, 13_000 + after_ms);
        assert_eq!(result == Confirmation::Confirmed, is_confirmed, "{name}");
    }
}

#[test]
fn late_return_overrides_a_failed_fetch_test_once_it_has_lasted() {
    let mut cluster = suspected();
    let mut check = UnreachableLeaderCheck::default();
    confirm(&mut cluster, &mut check, 13_000);
    assert_ne!(
        confirm(&mut cluster, &mut check, 20_000),
        Confirmation::Confirmed
    );

    cluster.set_isr(1, &[4, 3, 2]);
    for (now_ms, is_confirmed) in [(21_000, false), (26_999, false), (27_000, true)] {
        let result = confirm(&mut cluster, &mut check, now_ms);
        assert_eq!(result == Confirmation::Confirmed, is_confirmed, "{now_ms}");
    }
}

/// Broker 1 is listed, and has applied no metadata since second 1. It reports these high
/// watermarks for its partitions, one in each second from then on.
fn hung(partitions: Vec<PartitionRecord>, watermarks: &[i64]) -> Observed {
    let mut cluster = Observed::new(partitions);
    cluster.world.config(BROKER, "", SICK_BROKERS, "1");
    cluster.stuck = vec![1];
    let image = &cluster.world.image;
    let monitor = &mut cluster.monitor;
    let broker = image.broker(NodeId(1)).unwrap();
    monitor.start_tracking_stuck_broker(image, broker, Instant(1_000));

    for (second, &end) in (1..).zip(watermarks) {
        let now = Instant(second * 1_000);
        monitor.on_applied_offset(broker, 0, 1, now);
        let queries = monitor.start_round(image, now, |broker| broker.endpoints.first());
        let query = queries.into_iter().next().unwrap();
        let log = LogEnd {
            end,
            ..LogEnd::default()
        };
        let ends = Ok(vec![Ok(log); query.partitions.len()]);
        monitor.on_answer(image, &LogAnswer { query, ends }, now);
    }
    cluster
}

/// Returns the leader and the ISR of the first partition afterwards.
fn move_leader(cluster: &mut Observed, verdict: Option<SickReason>) -> (i32, Vec<i32>) {
    cluster.act(|planner, records| {
        let found = planner.view.image.find(FIRST).unwrap();
        records.extend(planner.plan_leader_move(found, verdict));
    });
    let moved = cluster.world.first_partition("t");
    (moved.leader(), moved.isr().to_vec())
}

#[test]
fn hung_leader_stays_while_it_may_commit_or_the_isr_is_at_its_minimum() {
    for (isr, watermarks, second, leader) in [
        (&[1, 2, 3][..], &[5, 5, 5][..], 4, 2),
        (&[1, 2], &[5, 5, 5], 4, 1),
        // An advance could not have shown yet.
        (&[1, 2, 3], &[5, 5], 3, 1),
        (&[1, 2, 3], &[5, 6, 6], 4, 1),
        // The last advance is 5 s and 6 s older than the last answer.
        (&[1, 2, 3], &[5, 6, 6, 6, 6, 6, 6], 9, 1),
        (&[1, 2, 3], &[5, 6, 6, 6, 6, 6, 6, 6], 9, 2),
        // The broker has not answered for 8 s and for 9 s.
        (&[1, 2, 3], &[5, 6], 10, 1),
        (&[1, 2, 3], &[5, 6], 11, 2),
    ] {
        let mut cluster = hung(vec![partition(&[1, 2, 3], isr, 1)], watermarks);
        cluster.pass_to(second * 1_000);

        let (found, _) = move_leader(&mut cluster, Some(SickReason::Hung));
        assert_eq!(found, leader, "{isr:?}, {watermarks:?}, second {second}");
    }
}

#[test]
fn verdict_decides_whether_a_sick_leader_leaves_the_isr_and_yields_to_the_elr() {
    use SickReason::{Hung, Unreachable};
    let in_sync = partition(&[1, 2, 3], &[1, 2, 3], 1);
    let alone = PartitionRecord {
        eligible_leader_replicas: Some(vec![3]),
        ..partition(&[1, 2, 3], &[1], 1)
    };
    for (before, verdict, expected) in [
        (&in_sync, Some(Hung), (2, vec![2, 3])),
        (&in_sync, Some(Unreachable), (2, vec![1, 2, 3])),
        (&in_sync, None, (2, vec![1, 2, 3])),
        (&alone, Some(Unreachable), (3, vec![3])),
        (&alone, None, (1, vec![1])),
    ] {
        let mut cluster = Observed::new(vec![before.clone()]);
        cluster.world.config(BROKER, "", SICK_BROKERS, "1");
        cluster.pass_to(1_000);
        assert_eq!(
            move_leader(&mut cluster, verdict),
            expected,
            "{:?}, {verdict:?}",
            before.isr
        );
    }
}

#[test]
fn hung_broker_is_fenced_only_if_its_verdict_outlasts_the_evacuation() {
    type Change = fn(&mut Observed, &mut Quarantine);
    let rows: [(&str, Change, bool); 7] = [
        ("nothing", |_, _| {}, true),
        (
            "topic deleted",
            |cluster, _| cluster.world.remove_topic(TOPIC),
            true,
        ),
        (
            "applies metadata",
            |_, quarantine| quarantine.on_metadata_applied(),
            false,
        ),
        (
            "new process",
            |cluster, _| cluster.world.broker(1, &[dir(1)]),
            false,
        ),
        (
            "shuts down",
            |cluster, _| {
                cluster
                    .world
                    .change(1, |change| change.in_controlled_shutdown = 1)
            },
            false,
        ),
        (
            "back in an ISR at its minimum",
            |cluster, _| cluster.set_isr(0, &[2, 1]),
            false,
        ),
        (
            "back in the ISR of a stuck leader",
            |cluster, _| {
                cluster.set_isr(0, &[2, 3, 1]);
                cluster.stuck.push(2);
                cluster.pass_to(7_000);
            },
            false,
        ),
    ];
    for (name, change, is_fenced) in rows {
        // Two steps move leaders, two leave other ISRs, and the fifth fences the broker.
        for steps_before in 1..=4 {
            let led = partition(&[1, 2, 3], &[1, 2, 3], 1);
            let followed = partition(&[3, 1, 4], &[3, 1, 4], 3);
            let mut cluster = hung(vec![led.clone(), led, followed.clone(), followed], &[5, 5]);
            cluster.world.settings.changes_per_step = 1;
            cluster.pass_to(5_000);
            let mut quarantine = cluster.world.rule(|view, _| {
                let mut quarantine = Quarantine::new(view, 0);
                quarantine.on_verdict(
                    view,
                    view.image.broker(NodeId(1)).unwrap(),
                    SickReason::Hung,
                );
                quarantine
            });

            for step in 0..10 {
                if step == steps_before {
                    assert!(quarantine.is_evacuating());
                    change(&mut cluster, &mut quarantine);
                }
                cluster.act(|planner, records| {
                    let broker = planner.view.image.broker(NodeId(1)).unwrap();
                    records.extend(quarantine.continue_evacuation(planner, broker));
                });
            }

            let broker = cluster.world.image.broker(NodeId(1)).unwrap();
            assert!(!quarantine.is_evacuating());
            assert_eq!(
                broker.fenced, is_fenced,
                "{name} after {steps_before} steps"
            );
        }
    }
}
