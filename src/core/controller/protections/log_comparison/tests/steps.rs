//! Each step of a comparison with each of its inputs: the gate, the wait and the verdict.

use kafka_protocol::messages::broker_registration_request::Listener;

use super::{Brokers, answering, batch_at, offline, offline_with_key};
use crate::controller::Request;
use crate::controller::partitions::election::{ElectionBasis, UNCLEAN_ELECTION_CONFIG};
use crate::controller::protections::log_comparison::verdict::{
    CandidateReplica, ComparisonVerdict, ElectionCandidates,
};
use crate::controller::tests::broker_states::{self, BrokerState, SUBJECT};
use crate::controller::tests::{World, dir, partition};
use crate::keys::{BROKER, TRUSTED_DISKS};
use crate::types::log_end::{Details, LogEnd, LogSize};
use crate::types::{NodeId, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);
const SILENT: Brokers = |_| None;

/// What happens before the last leader, broker 3, is unfenced.
#[derive(Clone, Copy, Debug)]
enum History {
    CleanRestart,
    Crash,
    /// A clean restart on a new disk that the operator trusts.
    NewDisk,
    Failover,
}

impl History {
    fn happen(self, world: &mut World) {
        let (previous_epoch, directory) = match self {
            Self::CleanRestart => (world.epoch(3), dir(3)),
            Self::Crash => (-1, dir(3)),
            Self::NewDisk => (world.epoch(3), dir(13)),
            Self::Failover => return world.reset_soft(),
        };
        world.end_sessions();
        let incarnation = 100 + world.next_offset() as u128;
        let request = world.registration(3, incarnation, previous_epoch);
        let listener = Listener::default()
            .with_name("PLAINTEXT".into())
            .with_host("b3".into())
            .with_port(9092);
        let request = request
            .with_log_dirs(vec![directory])
            .with_listeners(vec![listener]);
        world
            .steps_of(4, Request::BrokerRegistration(request))
            .1
            .unwrap();

        if directory != dir(3) {
            world.config(BROKER, "", TRUSTED_DISKS, "3");
            world.beat(3, |request| request.want_fence = true).unwrap();
            world.report_directory(3, directory, 5).unwrap();
        }
    }
}

/// Without ELR, only the soft state knows of a crash, and only the metadata of a new disk.
#[test]
fn last_leader_waits_for_a_comparison_unless_it_is_known_to_be_complete() {
    use History::{CleanRestart, Crash, Failover, NewDisk};
    for (history, waits) in [
        (&[][..], false),
        (&[CleanRestart], false),
        (&[Crash], true),
        (&[Crash, CleanRestart], true),
        (&[NewDisk], true),
        (&[Failover], true),
        (&[Crash, Failover], true),
        (&[Failover, CleanRestart], false),
        (&[Failover, Crash, CleanRestart], true),
        (&[NewDisk, Failover], true),
    ] {
        let mut world = offline();
        for event in history {
            event.happen(&mut world);
        }
        world.ready(&[3]);

        world.elected_by(1, SILENT);
        assert_eq!(world.led_by(3), if waits { 0 } else { 5 }, "{history:?}");
        world.elected_by(20, answering);
        assert_eq!(world.led_by(3), 5, "{history:?}");
    }
}

#[test]
fn rival_is_awaited_while_it_runs_and_elected_only_if_it_may_lead() {
    use BrokerState::*;
    let without_rival: Brokers =
        |query| answering(query).filter(|answer| answer.query.broker != NodeId(SUBJECT));
    for state in BrokerState::ALL {
        // The leader after a second if the rival is silent, and if it reports the longer log.
        let expected = match state {
            Active | Late | NeverHeard | Contested | Quarantined | Demoted | Cordoned => {
                [-1, SUBJECT]
            }
            Starting => [-1, -1],
            ShuttingDown | InheritedShutdown | Down | Unregistered | FailedDisk => [2, 2],
        };
        let leaders = [without_rival, answering].map(|brokers| {
            let mut world = broker_states::cluster_with(state);
            world.settings.log_comparison_ms = 5_000;
            world.topic("t", TOPIC, vec![partition(&[2, SUBJECT], &[], -1); 5]);
            world.request_elections(false, 60_000);

            world.elected_by(world.now_ms / 1_000 + 2, brokers);
            world.first_partition("t").leader()
        });
        assert_eq!(leaders, expected, "{state:?}");
    }
}

/// Kafka's choice is broker 1. Broker 2 has proven a longer log, and broker 3 is awaited for 5 s.
#[test]
fn event_during_the_wait_voids_the_answers_that_it_outdates() {
    type Event = fn(&mut World);
    let new_leader_epoch: Event = |world| {
        for index in 0..5 {
            world.change_partition(TOPIC, index, |change| change.leader = -1);
        }
    };
    let rows: [(&str, Event, i32, u64); 8] = [
        ("nothing", |_| {}, 2, 5),
        ("rival restarts", |world| world.broker(2, &[dir(2)]), 1, 5),
        (
            "rival is fenced",
            |world| world.change(2, |change| change.fenced = 1),
            1,
            5,
        ),
        ("rival is unregistered", |world| world.unregister(2), 1, 5),
        ("choice restarts", |world| world.broker(1, &[dir(1)]), 1, 5),
        ("choice is unregistered", |world| world.unregister(1), 2, 2),
        ("new leader epoch", new_leader_epoch, 1, 7),
        ("failover", World::reset_soft, 1, 7),
    ];
    for (name, event, leader, end_s) in rows {
        let mut world = offline_with_key();
        world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
        world.soft.handovers.queue_leaderless_elections();
        assert_eq!(world.elected_by(2, answering), 2);

        event(&mut world);
        assert_eq!(world.elected_by(20, SILENT), end_s, "{name}");
        assert_eq!(world.led_by(leader), 5, "{name}");
    }
}

/// What a comparison knows of one replica.
#[derive(Clone, Copy, Debug)]
enum Known {
    /// It runs, and has reported this log end with all details.
    Proven(i64),
    /// It runs, and has reported only this log end.
    Offsets(i64),
    /// It runs, and may still answer.
    Awaited,
    /// It runs, but its time to answer is over.
    Overdue,
    /// It has reported this log end, and is loading its logs again.
    Restarting(i64),
    /// It has reported this log end, and is down now.
    Stopped(i64),
}

#[derive(Debug, PartialEq)]
enum Verdict {
    Elect(i32),
    WaitFor(Vec<i32>),
    StartOver,
}

/// The replicas have the ids from 1 on, and the first is Kafka's choice.
fn verdict(
    replicas: &[Known],
    decide: fn(&ElectionCandidates<'_>) -> ComparisonVerdict,
) -> Verdict {
    let details = Details {
        last_epoch: Some(0),
        size: Some(LogSize::Incomparable),
        batches: vec![batch_at(9)],
        ..Details::default()
    };
    let logs = Vec::from_iter(replicas.iter().map(|known| match *known {
        Known::Proven(end) | Known::Restarting(end) | Known::Stopped(end) => Some(LogEnd {
            start: 0,
            end,
            details: Some(Box::new(details.clone())),
        }),
        Known::Offsets(end) => Some(LogEnd {
            end,
            ..LogEnd::default()
        }),
        Known::Awaited | Known::Overdue => None,
    }));
    let candidates = replicas.iter().zip(&logs).zip(1..);
    let mut candidates = candidates.map(|((known, log), broker)| CandidateReplica {
        broker,
        can_lead: !matches!(known, Known::Restarting(_) | Known::Stopped(_)),
        is_awaited: !matches!(known, Known::Overdue | Known::Stopped(_)),
        log: log.as_ref(),
    });
    let choice = candidates.next().unwrap();
    let rivals = candidates.collect();

    match decide(&ElectionCandidates {
        choice,
        rivals,
        is_denied: false,
        is_choice_held: false,
    }) {
        ComparisonVerdict::ElectKafkaChoice => Verdict::Elect(1),
        ComparisonVerdict::ElectBetterReplica { broker } => Verdict::Elect(broker),
        ComparisonVerdict::StartOver => Verdict::StartOver,
        ComparisonVerdict::Repeat => unreachable!("no broker is held"),
        ComparisonVerdict::Wait(missing) => {
            let mut ids = Vec::from_iter(missing.iter().map(|answer| answer.broker));
            ids.sort_unstable();
            Verdict::WaitFor(ids)
        }
    }
}

#[test]
fn rival_wins_only_with_a_proof_and_after_all_useful_answers() {
    use Known::*;
    use Verdict::*;
    for (replicas, expected) in [
        (&[Proven(10), Proven(20)][..], Elect(2)),
        (&[Proven(10), Proven(10)], Elect(1)),
        (&[Offsets(10), Offsets(5)], Elect(1)),
        (&[Offsets(10), Offsets(20)], WaitFor(vec![1, 2])),
        (&[Proven(10), Offsets(20)], WaitFor(vec![2])),
        (&[Proven(10), Awaited], WaitFor(vec![2])),
        (&[Awaited, Proven(20)], WaitFor(vec![1])),
        (&[Proven(10), Overdue], Elect(1)),
        // No proof is possible without both answers.
        (&[Overdue, Awaited], Elect(1)),
        (&[Overdue, Proven(20)], Elect(1)),
        (&[Proven(10), Restarting(20)], WaitFor(vec![2])),
        (&[Proven(10), Restarting(5)], Elect(1)),
        (&[Proven(10), Stopped(20)], Elect(1)),
        (&[Stopped(10), Proven(20)], Elect(2)),
        (&[Stopped(10), Proven(5)], StartOver),
        (&[Stopped(10), Awaited], StartOver),
        (&[Proven(10), Proven(20), Proven(30)], Elect(3)),
        (&[Proven(10), Proven(30), Proven(20)], Elect(2)),
        (&[Proven(10), Proven(20), Proven(20)], Elect(2)),
        (&[Proven(10), Proven(20), Awaited], WaitFor(vec![3])),
        (&[Proven(10), Proven(20), Overdue], Elect(2)),
    ] {
        let found = verdict(replicas, |candidates| {
            candidates.verdict(ElectionBasis::InIsrOrElr)
        });
        assert_eq!(found, expected, "{replicas:?}");
    }
}

#[test]
fn replaced_disk_leads_only_if_each_other_replica_has_shown_nothing_newer() {
    use Known::*;
    use Verdict::*;
    for (replicas, expected) in [
        (&[Proven(10), Proven(10), Proven(5)][..], Elect(1)),
        (&[Proven(10), Proven(10), Stopped(10)], Elect(1)),
        (&[Proven(10), Proven(10), Proven(20)], WaitFor(vec![])),
        (&[Proven(10), Proven(10), Stopped(20)], WaitFor(vec![])),
        (&[Proven(10), Proven(10), Overdue], WaitFor(vec![])),
        (&[Proven(10), Proven(10), Awaited], WaitFor(vec![3])),
        (&[Proven(10), Proven(10), Offsets(5)], WaitFor(vec![3])),
        (&[Offsets(10), Proven(5), Proven(5)], WaitFor(vec![1])),
        (&[Stopped(10), Proven(5), Proven(5)], StartOver),
    ] {
        let found = verdict(replicas, |candidates| {
            candidates.verdict_with_replaced_disk()
        });
        assert_eq!(found, expected, "{replicas:?}");
    }
}
