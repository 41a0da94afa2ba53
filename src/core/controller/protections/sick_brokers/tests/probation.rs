//! The start and the end of a probation, with each possible result of each check.

use super::observed::{Observed, TOPIC};
use crate::controller::protections::sick_brokers::quarantine::{Quarantine, ReleaseDecision};
use crate::controller::tests::{dir, partition};
use crate::keys::{BROKER, DEMOTED, SICK_BROKERS};
use crate::records::PartitionRecord;
use crate::types::{NodeId, Uuid};

const BACKOFF_MS: u64 = 30_000;
const OTHER_TOPIC: Uuid = Uuid::from_u128(0x71);

type Event = fn(&mut Observed);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Unchanged,
    Tried,
    Failed,
    Released,
}

/// Broker 1 has just been put in quarantine. It follows broker 2 in one partition.
fn quarantined(isr: &[i32]) -> (Observed, Quarantine) {
    let mut cluster = Observed::new(vec![partition(&[1, 2, 3], isr, 2)]);
    cluster.world.config(BROKER, "", SICK_BROKERS, "1");
    let quarantine = cluster.world.rule(|view, _| Quarantine::new(view, 0));
    (cluster, quarantine)
}

/// Runs the health check at this time.
fn check(cluster: &mut Observed, quarantine: &mut Quarantine, ms: u64) -> Outcome {
    let failures_before = quarantine.failures;
    let offset_before = cluster.world.next_offset();
    cluster.pass_to(ms);
    let decision = cluster.act(|planner, records| {
        let broker = planner.view.image.broker(NodeId(1)).unwrap();
        quarantine.advance_quarantine_and_decide_release(planner, broker, records)
    });

    if decision == ReleaseDecision::Release {
        Outcome::Released
    } else if quarantine.failures > failures_before {
        Outcome::Failed
    } else if cluster.world.next_offset() > offset_before {
        Outcome::Tried
    } else {
        Outcome::Unchanged
    }
}

/// Gives broker 1 the leadership of a partition that it shares with broker 4.
fn lead_other(cluster: &mut Observed, isr: &[i32]) {
    cluster
        .world
        .topic("other", OTHER_TOPIC, vec![partition(&[1, 4], isr, 1)]);
}

#[test]
fn probation_starts_only_if_each_condition_holds() {
    use Outcome::{Released, Tried, Unchanged};
    let rows: [(&str, Event, Outcome); 14] = [
        ("nothing", |_| {}, Tried),
        (
            "fenced",
            |cluster| cluster.world.change(1, |change| change.fenced = 1),
            Unchanged,
        ),
        (
            "shutting down",
            |cluster| {
                cluster
                    .world
                    .change(1, |change| change.in_controlled_shutdown = 1)
            },
            Unchanged,
        ),
        ("stuck", |cluster| cluster.stuck = vec![1], Unchanged),
        (
            "failed disk",
            |cluster| {
                cluster
                    .world
                    .change(1, |change| change.log_dirs = vec![dir(11)])
            },
            Unchanged,
        ),
        (
            "out of sync",
            |cluster| cluster.set_isr(0, &[2, 3]),
            Unchanged,
        ),
        (
            "stuck follower",
            |cluster| cluster.stuck = vec![3],
            Unchanged,
        ),
        (
            "sick leader",
            |cluster| cluster.world.config(BROKER, "", SICK_BROKERS, "1,2"),
            Unchanged,
        ),
        (
            "reassignment",
            |cluster| {
                cluster.set_isr(0, &[2, 1]);
                cluster
                    .world
                    .change_partition(TOPIC, 0, |change| change.adding_replicas = Some(vec![3]));
            },
            Unchanged,
        ),
        (
            "leads what can move",
            |cluster| lead_other(cluster, &[1, 4]),
            Unchanged,
        ),
        (
            "leads what no follower rejoins",
            |cluster| lead_other(cluster, &[1]),
            Unchanged,
        ),
        (
            "leads what nobody can follow",
            |cluster| {
                lead_other(cluster, &[1]);
                cluster.world.change(4, |change| change.fenced = 1);
            },
            Tried,
        ),
        (
            "demoted",
            |cluster| cluster.world.config(BROKER, "", DEMOTED, "1"),
            Released,
        ),
        (
            "no shared partition",
            |cluster| cluster.world.remove_topic(TOPIC),
            Released,
        ),
    ];
    for (name, event, expected) in rows {
        let (mut cluster, mut quarantine) = quarantined(&[1, 2, 3]);
        event(&mut cluster);

        assert_eq!(
            check(&mut cluster, &mut quarantine, BACKOFF_MS - 1_000),
            Unchanged,
            "{name}"
        );
        assert_eq!(
            check(&mut cluster, &mut quarantine, BACKOFF_MS),
            expected,
            "{name}"
        );
    }
}

#[test]
fn release_without_a_probation_still_needs_a_recovered_broker() {
    type Objection = fn(&mut Observed, &mut Quarantine);
    let objections: [(&str, Objection); 3] = [
        ("fenced", |cluster, _| {
            cluster.world.change(1, |change| change.fenced = 1)
        }),
        ("stuck", |cluster, quarantine| {
            cluster.stuck = vec![1];
            quarantine.required_offset = 0;
        }),
        ("behind", |cluster, quarantine| {
            quarantine.required_offset = cluster.world.next_offset()
        }),
    ];
    for (name, object) in objections {
        let (mut cluster, mut quarantine) = quarantined(&[1, 2, 3]);
        cluster.world.config(BROKER, "", DEMOTED, "1");
        object(&mut cluster, &mut quarantine);

        assert_eq!(
            check(&mut cluster, &mut quarantine, BACKOFF_MS),
            Outcome::Unchanged,
            "{name}"
        );
    }
}

#[test]
fn probation_prefers_a_spare_follower_then_an_own_partition_then_a_user_topic() {
    let spare = partition(&[2, 1, 3], &[2, 1, 3], 2);
    let own = partition(&[1, 2], &[1, 2], 2);
    let neither = partition(&[2, 1], &[2, 1], 2);
    let rows: [[(&str, &PartitionRecord); 2]; 3] = [
        [("worse", &own), ("__better", &spare)],
        [("worse", &neither), ("__better", &own)],
        [("__worse", &own), ("better", &own)],
    ];
    for [worse, better] in rows {
        let (mut cluster, mut quarantine) = quarantined(&[2, 3]);
        for ((name, partition), id) in [worse, better].into_iter().zip(0x71..) {
            cluster
                .world
                .topic(name, Uuid::from_u128(id), vec![partition.clone()]);
        }

        check(&mut cluster, &mut quarantine, BACKOFF_MS);
        assert_eq!(
            cluster.world.first_partition(better.0).leader(),
            1,
            "{better:?}"
        );
        assert_eq!(cluster.world.led_by(1), 1, "{better:?}");
    }
}

/// The result at a health check so long after the start of the probation, and after the event.
fn outcome(isr: &[i32], event: Event, after_ms: u64) -> Outcome {
    let (mut cluster, mut quarantine) = quarantined(isr);
    assert_eq!(
        check(&mut cluster, &mut quarantine, BACKOFF_MS),
        Outcome::Tried
    );
    let tried = cluster.world.first_partition("t");
    assert_eq!((tried.leader(), tried.isr()), (1, &[1, 2][..]));

    cluster.world.now_ms += after_ms;
    event(&mut cluster);
    check(&mut cluster, &mut quarantine, BACKOFF_MS + after_ms)
}

fn rejoin(cluster: &mut Observed) {
    cluster.set_isr(0, &[1, 2, 3]);
}

#[test]
fn probation_with_a_spare_follower_passes_if_that_one_rejoins_in_time() {
    use Outcome::{Failed, Released, Unchanged};
    let rows: [(&str, Event, u64, Outcome); 10] = [
        ("rejoins", rejoin, 6_000, Released),
        ("rejoins between two checks", rejoin, 6_001, Released),
        ("nothing yet", |_| {}, 6_000, Unchanged),
        ("nothing", |_| {}, 6_001, Failed),
        (
            "stall",
            |cluster| cluster.observe_stall(2, 6_000),
            6_000,
            Failed,
        ),
        (
            "rejoins beside a stall",
            |cluster| {
                rejoin(cluster);
                cluster.observe_stall(2, 6_000);
            },
            6_000,
            Failed,
        ),
        (
            "rejoins a stuck leader",
            |cluster| {
                rejoin(cluster);
                cluster.stuck = vec![1];
            },
            6_000,
            Failed,
        ),
        (
            "rejoins a leader that shuts down",
            |cluster| {
                rejoin(cluster);
                cluster
                    .world
                    .change(1, |change| change.in_controlled_shutdown = 1);
            },
            6_000,
            Failed,
        ),
        (
            "rejoins another leader",
            |cluster| {
                rejoin(cluster);
                cluster
                    .world
                    .change_partition(TOPIC, 0, |change| change.leader = 2);
            },
            6_000,
            Failed,
        ),
        (
            "topic deleted",
            |cluster| cluster.world.remove_topic(TOPIC),
            6_000,
            Failed,
        ),
    ];
    for (name, event, after_ms, expected) in rows {
        assert_eq!(outcome(&[1, 2, 3], event, after_ms), expected, "{name}");
    }
}

#[test]
fn probation_without_a_spare_follower_passes_if_the_follower_stays() {
    use Outcome::{Failed, Released, Unchanged};
    let rows: [(&str, Event, u64, Outcome); 6] = [
        ("stays so far", |_| {}, 60_000, Unchanged),
        ("stays", |_| {}, 60_001, Released),
        (
            "dropped",
            |cluster| cluster.set_isr(0, &[1]),
            30_000,
            Failed,
        ),
        (
            "dropped at the end",
            |cluster| cluster.set_isr(0, &[1]),
            60_001,
            Failed,
        ),
        (
            "short stall",
            |cluster| cluster.observe_stall(2, 5_999),
            30_000,
            Unchanged,
        ),
        (
            "stall",
            |cluster| cluster.observe_stall(2, 6_000),
            30_000,
            Failed,
        ),
    ];
    for (name, event, after_ms, expected) in rows {
        assert_eq!(outcome(&[1, 2], event, after_ms), expected, "{name}");
    }
}
