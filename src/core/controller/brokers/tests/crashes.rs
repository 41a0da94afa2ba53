//! The seven conditions. `protocol-tests/sim/invariants/controller/crashes_fenced.rs` has false
//! signs.

use kafka_protocol::messages::broker_registration_request::Listener;

use super::*;
use crate::controller::brokers::crash_signals;
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::periodic;
use crate::controller::protections::CrashSignal;
use crate::controller::tests::broker_states::{self, BrokerState, SUBJECT};
use crate::keys::{BROKER, CRASH_DETECTION, MIN_ISR, PROTECTIONS};
use crate::types::PortState::{self, Accepts, Refuses, Unknown};

impl World {
    fn sign(&mut self, sign: CrashSignal) {
        for record in self.rule(|view, soft| crash_signals::observe(view, soft, sign)) {
            self.replay(&record);
        }
    }

    /// Lets time pass, and answers each probe. The listener `PROXY` always accepts.
    fn probes(&mut self, ms: u64, mut port: impl FnMut(i32) -> PortState) {
        for _ in 0..ms {
            while let Some(mut probe) = self.soft.protections.port_prober().outgoing_probes.pop() {
                let state = if probe.listener == "PROXY" {
                    Accepts
                } else {
                    port(probe.broker.0)
                };
                probe.address = Some([127, 0, 0, 1].into());
                self.sign(CrashSignal::Probed(probe, state));
            }
            self.now_ms += 1;
            self.rule(periodic::run);
        }
    }

    /// Returns whether the broker is fenced after the end of its connections.
    fn crash(&mut self, id: i32, port: impl FnMut(i32) -> PortState) -> bool {
        self.sign(CrashSignal::Disconnected(NodeId(id)));
        self.probes(200, port);
        self.is_down(id)
    }

    fn fetch(&mut self, id: i32) {
        self.rule(|view, soft| {
            soft.protections
                .on_metadata_fetch(NodeId(id), view.now.instant)
        });
    }

    fn is_down(&self, id: i32) -> bool {
        self.image.broker(NodeId(id)).unwrap().fenced
    }

    /// Registers the broker again, with `PROXY` as its first listener.
    fn add_proxy(&mut self, id: i32) {
        let listener = |name: &'static str| {
            Listener::default()
                .with_name(name.into())
                .with_host("host".into())
                .with_port(1)
        };
        let request = self.registration(id, id as u128 + 1, -1);
        let request = request.with_listeners(vec![listener("PROXY"), listener("DIRECT")]);
        self.take(4, Request::BrokerRegistration(request)).unwrap();
    }
}

/// The ports of the brokers 2 to 4 were in this state after their unfencing.
fn watched(first: PortState) -> World {
    let mut world = World::with_brokers(&[2, 3, 4]);
    world.topic("t", TOPIC, vec![partition(&[2, 3], &[2], 2)]);
    world.reset_soft();
    world.beats(&[2, 3, 4]);
    world.probes(200, |id| if id == 2 { first } else { Accepts });
    world
}

fn only(dead: i32) -> impl FnMut(i32) -> PortState {
    move |id| if id == dead { Refuses } else { Accepts }
}

#[test]
fn crash_ends_the_session_and_a_heartbeat_undoes_it() {
    let mut world = watched(Accepts);
    assert!(world.crash(2, only(2)));
    let epoch = crate::types::BrokerEpoch(world.epoch(2));
    assert_eq!(
        world.soft.brokers.last_heartbeat_time(NodeId(2), epoch),
        None
    );
    assert!(!world.crash(3, only(3)), "more than a third");
    world.beats(&[2, 3]);
    assert_eq!(world.led_by(2), 1);
    assert!(world.crash(3, only(3)));
}

#[test]
fn port_may_close_a_moment_after_the_connections() {
    let mut answers = [Accepts, Accepts].into_iter();
    let port = |id| {
        if id == 2 {
            answers.next().unwrap_or(Refuses)
        } else {
            Accepts
        }
    };
    assert!(watched(Accepts).crash(2, port));
}

#[test]
fn each_missing_condition_keeps_the_session() {
    assert!(!watched(Unknown).crash(2, only(2)), "it never accepted");
    assert!(!watched(Accepts).crash(2, |_| Accepts));
    assert!(!watched(Accepts).crash(2, |_| Refuses), "no witness");
    assert!(!watched(Accepts).crash(2, |id| if id == 2 { Unknown } else { Accepts }));
    let mut answers = [Refuses].into_iter();
    assert!(
        !watched(Accepts).crash(2, |_| answers.next().unwrap_or(Accepts)),
        "a proxy is back"
    );
    let changes: [fn(&mut World); 4] = [
        |world| world.config(BROKER, "", PROTECTIONS, "false"),
        |it| it.now_ms += 2_000,
        |world| {
            world.config(BROKER, "", CRASH_DETECTION, "true");
            world.config(2, "t", UNCLEAN_ELECTION_CONFIG, "true");
        },
        |it| it.config(BROKER, "", CRASH_DETECTION, "false"),
    ];
    for change in changes {
        let mut world = watched(Accepts);
        change(&mut world);
        assert!(!world.crash(2, only(2)));
    }
    let mut world = watched(Accepts);
    world.sign(CrashSignal::Disconnected(NodeId(2)));
    world.beats(&[2]);
    world.probes(200, only(2));
    assert_eq!(world.led_by(2), 1, "a heartbeat ends the case");
}

#[test]
fn replica_of_an_unclean_topic_keeps_the_session_by_default() {
    let (chosen, opted_out) = ((CRASH_DETECTION, "true"), (PROTECTIONS, "false"));
    for (replicas, lines, is_fenced) in [
        (&[3, 2][..], &[][..], false),
        (&[3, 2], &[(PROTECTIONS, "true")], false),
        (&[3, 2], &[chosen], true),
        (&[3, 2], &[chosen, opted_out], true),
        (&[3, 4], &[], true),
        (&[2], &[], true),
    ] {
        let mut world = watched(Accepts);
        let unclean = partition(replicas, &replicas[..1], replicas[0]);
        world.topic("u", Uuid::from_u128(0x71), vec![unclean]);
        world.config(2, "u", UNCLEAN_ELECTION_CONFIG, "true");
        lines
            .iter()
            .for_each(|(key, value)| world.config(BROKER, "", key, value));
        assert_eq!(world.crash(2, only(2)), is_fenced, "{replicas:?} {lines:?}");
    }
}

/// Brokers 2 to 6 without a topic, whose ports have accepted connections.
fn without_topic(level: i16) -> World {
    let mut world = World::at_level(level);
    (2..=6).for_each(|id| world.broker(id, &[dir(id)]));
    world.reset_soft();
    world.beats(&[2, 3, 4, 5, 6]);
    world.probes(200, |_| Accepts);
    world
}

#[test]
fn session_runs_out_if_one_replica_would_acknowledge_alone() {
    for (replicas, isr, min_isr, is_fenced) in [
        (&[2, 3][..], &[2, 3][..], "1", false),
        (&[2, 3], &[3, 2], "1", false),
        (&[2, 3, 4], &[2, 3], "1", false),
        // Two replicas acknowledge each write.
        (&[2, 3, 4], &[2, 3, 4], "1", true),
        (&[2, 3, 4], &[2, 3, 4], "2", true),
        // The partition rejects the writes.
        (&[2, 3], &[2, 3], "2", true),
        (&[2, 3], &[2, 3], "3", true),
        (&[2, 3, 4], &[2, 3], "2", true),
        (&[2, 3], &[2], "1", true),
        (&[2], &[2], "1", true),
        // Broker 3 acknowledges alone already.
        (&[2, 3], &[3], "1", true),
    ] {
        for level in [21, 33] {
            let mut world = without_topic(level);
            world.topic("t", TOPIC, vec![partition(replicas, isr, isr[0])]);
            world.config(2, "t", MIN_ISR, min_isr);
            let scenario = format!("{replicas:?} {isr:?} {min_isr} {level}");
            assert_eq!(world.crash(2, only(2)), is_fenced, "{scenario}");
        }
    }
}

/// Without ELR, the metadata need not have the minimum that the brokers apply.
#[test]
fn only_a_minimum_in_the_metadata_rules_out_a_lone_replica() {
    for (lines, is_fenced) in [
        (&[][..], false),
        (&[("", MIN_ISR, "2")], true),
        (&[("3", MIN_ISR, "2")], true),
        (&[("2", MIN_ISR, "2")], false),
        (&[("", MIN_ISR, "2"), ("3", MIN_ISR, "1")], false),
        (&[("", CRASH_DETECTION, "true")], true),
    ] {
        let mut world = without_topic(21);
        let file = &mut world.settings.static_configs;
        file.insert(MIN_ISR.into(), "2".into());
        world.topic("t", TOPIC, vec![partition(&[2, 3], &[2, 3], 2)]);
        for (broker, key, value) in lines {
            world.config(BROKER, broker, key, value);
        }
        assert_eq!(world.crash(2, only(2)), is_fenced, "{lines:?}");
    }
}

#[test]
fn member_that_is_about_to_leave_the_isr_is_no_second_replica() {
    let triple = || vec![partition(&[2, 3, 4], &[2, 3, 4], 3)];

    let mut world = without_topic(33);
    world.topic("t", TOPIC, triple());
    world.change(4, |change| change.in_controlled_shutdown = 1);
    assert!(!world.crash(2, only(2)));

    // The metadata is as if the fencing of broker 4 had not reached the partition yet.
    let mut world = without_topic(33);
    assert!(world.crash(4, only(4)));
    world.change(4, |change| change.fenced = -1);
    world.topic("t", TOPIC, triple());
    assert!(!world.crash(2, only(2)));
}

/// Five brokers and one partition with this ISR, and a minimum ISR of 2. Broker 6 has a listener
/// behind a proxy.
fn five(isr: &[i32]) -> World {
    let mut world = World::with_brokers(&[2, 3, 4, 5, 6]);
    world.config(BROKER, "", MIN_ISR, "2");
    world.add_proxy(6);
    world.topic("t", TOPIC, vec![partition(isr, isr, isr[0])]);
    world.reset_soft();
    world.beats(&[2, 3, 4, 5, 6]);
    world.probes(200, |_| Accepts);
    world
}

#[test]
fn each_isr_needs_a_member_with_a_heartbeat_and_an_open_port() {
    let dead_host = |id| [Refuses, Unknown, Accepts][(id as usize - 2).min(2)];
    assert!(!five(&[2, 3]).crash(2, dead_host));
    assert!(!five(&[2, 3, 4]).crash(2, dead_host));
    let mut world = five(&[2, 3, 4]);
    world.probes(2_400, |_| Accepts);
    world.beats(&[2, 4, 5, 6]);
    assert!(!world.crash(2, only(2)), "3 is frozen");
    world.beats(&[3]);
    world.probes(200, only(2));
    assert!(world.is_down(2), "3 was only late");
}

#[test]
fn two_of_five_are_fenced_also_beside_a_proxy() {
    let mut world = five(&[6, 4, 3]);
    world.topic(
        "u",
        Uuid::from_u128(0x71),
        vec![partition(&[5, 4, 3], &[5, 4, 3], 5)],
    );
    world.sign(CrashSignal::Disconnected(NodeId(6)));
    assert!(world.crash(5, |id| if id >= 5 { Refuses } else { Accepts }));
    assert!(world.is_down(6) && !world.crash(4, only(4)));
}

/// Broker 2 has crashed, and the port of broker 4 gives no response.
const fn beside_dead_host(id: i32) -> PortState {
    match id {
        2 => Refuses,
        4 => Unknown,
        _ => Accepts,
    }
}

#[test]
fn each_peer_must_show_life_after_the_first_refusal() {
    let signs: [fn(&mut World); 2] = [|world| world.fetch(4), |world| drop(world.beats(&[4]))];
    for sign in signs {
        let mut world = five(&[2, 3, 4]);
        world.sign(CrashSignal::Disconnected(NodeId(2)));
        sign(&mut world);
        world.probes(200, beside_dead_host);
        assert!(!world.is_down(2), "the host can have died after that sign");

        sign(&mut world);
        world.probes(2, beside_dead_host);
        assert!(world.is_down(2));
    }

    for (of_peer, is_fenced) in [(Accepts, true), (Refuses, false), (Unknown, false)] {
        let port = |id| if id == 4 { of_peer } else { only(2)(id) };
        assert_eq!(five(&[2, 3, 4]).crash(2, port), is_fenced, "{of_peer:?}");
    }
}

#[test]
fn suspect_must_still_refuse_after_the_wait_for_a_peer() {
    let mut world = five(&[2, 3, 4]);
    assert!(!world.crash(2, beside_dead_host));
    world.fetch(4);
    world.probes(200, |_| Accepts);
    assert!(!world.is_down(2));
}

#[test]
fn peers_are_the_unfenced_replicas_of_the_same_partitions() {
    for (replicas, isr, is_peer) in [
        (&[2, 3, 4][..], &[2, 3, 4][..], true),
        (&[2, 3, 4], &[2, 3], true),
        (&[2, 3, 4], &[4], true),
        (&[3, 4], &[3, 4], false),
    ] {
        let mut world = five(&[2, 3]);
        let other = partition(replicas, isr, isr[0]);
        world.topic("u", Uuid::from_u128(0x71), vec![other]);
        let is_fenced = world.crash(2, beside_dead_host);
        assert_eq!(is_fenced, !is_peer, "{replicas:?} {isr:?}");
    }

    // A broker that shuts down can take over nothing, but can still become the last leader.
    let mut world = five(&[2, 3, 4]);
    world.change(4, |change| change.in_controlled_shutdown = 1);
    assert!(!world.crash(2, beside_dead_host));
    world.probes(2_000, beside_dead_host);
    world.beats(&[3, 5, 6]);
    world.probes(1_000, beside_dead_host);
    world.fetch(4);
    world.probes(200, beside_dead_host);
    assert!(!world.is_down(2), "the wait has ended");

    world.change(4, |change| change.fenced = 1);
    assert!(world.crash(2, beside_dead_host));
}

/// Broker 2 shares an ISR with each other broker. The controller has never reached the port of
/// broker 301, which only fetches the metadata log, every 500 ms like an idle Java broker.
#[test]
fn one_of_300_brokers_is_fenced_within_a_second_beside_an_unreachable_port() {
    const UNREACHABLE: i32 = 301;
    let ids = Vec::from_iter(2..=UNREACHABLE);
    let partitions = ids[1..].windows(2).map(|others| {
        let replicas = [2, others[0], others[1]];
        partition(&replicas, &replicas, 2)
    });
    let mut world = World::with_brokers(&ids);
    world.topic("t", TOPIC, partitions.collect());
    world.reset_soft();
    world.beats(&ids);
    world.probes(800, |id| if id == UNREACHABLE { Unknown } else { Accepts });

    let mut probe_count = 0;
    let mut port = |id| {
        if id == UNREACHABLE {
            return Unknown;
        }
        probe_count += 1;
        only(2)(id)
    };
    world.fetch(UNREACHABLE);
    world.sign(CrashSignal::Disconnected(NodeId(2)));
    world.probes(500, &mut port);
    assert!(!world.is_down(2));

    world.fetch(UNREACHABLE);
    world.probes(2, &mut port);
    assert!(world.is_down(2));
    assert_eq!(
        probe_count,
        298 + 3,
        "one for each peer, three for broker 2"
    );
}

#[test]
fn new_controller_fences_only_a_broker_without_any_sign_of_life() {
    for (refusing, fetching, is_fenced) in [
        (2, &[3][..], true),
        (2, &[2, 3], false),
        (2, &[4, 5], false),
        (6, &[2, 3], false),
    ] {
        let mut world = five(&[2, 3]);
        let ports = std::mem::take(world.soft.protections.port_prober());
        world.reset_soft();
        let seen = Vec::from_iter(fetching.iter().copied().map(NodeId));
        world.rule(|view, soft| soft.protections.take_over(ports, &seen, view.now.instant));
        world.probes(400, only(refusing));
        assert_eq!(
            world.is_down(refusing),
            is_fenced,
            "{refusing}, {fetching:?}"
        );
    }
}

#[test]
fn led_partitions_come_first_in_a_large_fencing() {
    let mut world = World::with_brokers(&[2, 3]);
    let all = (0..12).map(|at| partition(&[2, 3], &[2, 3], if at % 4 == 3 { 2 } else { 3 }));
    world.topic("t", TOPIC, all.collect());
    world.settings.changes_per_step = 4;
    world.beat(2, |it| it.want_fence = true).unwrap();
    assert_eq!((world.led_by(2), world.memberships(2)), (0, 9));
}

#[test]
fn only_refusal_acceptance_and_refusal_prove_a_crash() {
    const RESULTS: [PortState; 3] = [Accepts, Refuses, Unknown];
    for first in RESULTS {
        for of_witness in RESULTS {
            for confirmation in RESULTS {
                let mut of_suspect = first;
                let port = |id| {
                    if id == 2 {
                        return of_suspect;
                    }
                    of_suspect = confirmation;
                    of_witness
                };
                let results = [first, of_witness, confirmation];
                let is_proof = results == [Refuses, Accepts, Refuses];
                assert_eq!(watched(Accepts).crash(2, port), is_proof, "{results:?}");
            }
        }
    }
}

#[test]
fn each_objection_counts_until_the_last_probe_is_answered() {
    type Event = fn(&mut World);
    let rows: [(&str, Event, bool); 10] = [
        ("nothing", |_| {}, true),
        ("heartbeat", |world| drop(world.beats(&[2])), false),
        (
            "heartbeat under overload",
            |world| {
                let request = Request::BrokerHeartbeat(
                    BrokerHeartbeatRequest::default()
                        .with_broker_id(2.into())
                        .with_broker_epoch(world.epoch(2)),
                );
                world.rule(|view, soft| {
                    crate::controller::on_rejected_for_overload(view, soft, &request)
                });
            },
            false,
        ),
        ("new process", |world| world.broker(2, &[dir(2)]), false),
        ("failover", |world| world.fail_over(&[2, 3, 4, 5, 6]), false),
        ("stall", |world| world.now_ms += 1_600, false),
        (
            "detection off",
            |world| world.config(BROKER, "", CRASH_DETECTION, "false"),
            false,
        ),
        (
            "unclean elections",
            |world| world.config(2, "t", UNCLEAN_ELECTION_CONFIG, "true"),
            false,
        ),
        (
            "lower minimum ISR",
            |world| world.config(2, "t", MIN_ISR, "1"),
            false,
        ),
        (
            "witness disconnects",
            |world| world.sign(CrashSignal::Disconnected(NodeId(3))),
            false,
        ),
    ];
    for (name, event, is_fenced) in rows {
        for step_of_event in 0..3 {
            let mut world = five(&[2, 3]);
            world.sign(CrashSignal::Disconnected(NodeId(2)));

            // Each probe is under way when the event happens.
            for (step, result) in [Refuses, Accepts, Refuses].into_iter().enumerate() {
                let probes = &mut world.soft.protections.port_prober().outgoing_probes;
                let probe = std::mem::take(probes).pop();
                if step == step_of_event {
                    event(&mut world);
                    world.soft.protections.port_prober().outgoing_probes.clear();
                }
                if let Some(probe) = probe {
                    world.sign(CrashSignal::Probed(probe, result));
                }
            }
            assert_eq!(
                world.is_down(2),
                is_fenced,
                "{name} in step {step_of_event}"
            );
        }
    }
}

#[test]
fn eligible_successor_must_be_a_witness_if_it_may_lead() {
    use BrokerState::*;
    for state in BrokerState::ALL {
        // Whether broker 2 is fenced if the successor's port accepts, and if it is silent.
        let expected = match state {
            Active | Contested | Quarantined | Demoted | Cordoned => [true, false],
            Late | NeverHeard => [false, false],
            // These need not be a witness, but must show life as long as they are unfenced.
            ShuttingDown | InheritedShutdown | FailedDisk => [true, false],
            Starting | Down | Unregistered => [true, true],
        };
        let fenced = [Accepts, Unknown].map(|of_successor| {
            let mut world = broker_states::cluster();
            world.probes(200, |_| Accepts);
            world.put_subject_in(state);
            let last_in_sync = PartitionRecord {
                eligible_leader_replicas: Some(vec![SUBJECT]),
                ..partition(&[2, SUBJECT], &[2], 2)
            };
            world.topic("t", TOPIC, vec![last_in_sync]);

            world.crash(2, |id| match id {
                2 => Refuses,
                SUBJECT => of_successor,
                _ => Accepts,
            })
        });
        assert_eq!(fenced, expected, "{state:?}");
    }
}

#[test]
fn at_most_three_witnesses_of_an_isr_are_tried() {
    for (first_living, is_fenced) in [(3, true), (4, true), (5, true), (6, false)] {
        let port = |id| if id < first_living { Refuses } else { Accepts };
        let mut world = five(&[2, 3, 4, 5, 6]);
        world.crash(2, port);
        world.beats(&[3, 4, 5, 6]);
        world.probes(2, port);
        assert_eq!(world.is_down(2), is_fenced, "{first_living}");
    }
}

/// A proxy in front of all brokers may admit them one by one.
#[test]
fn witness_that_has_failed_gets_no_second_probe() {
    for failure in [Refuses, Unknown] {
        let mut first_result = Some(failure);
        let port = |id| match id {
            2 => Refuses,
            _ => first_result.take().unwrap_or(Accepts),
        };
        assert!(!five(&[2, 3]).crash(2, port), "{failure:?}");
    }
}

#[test]
fn witness_is_probed_at_the_listener_that_has_refused() {
    for (of_witness, is_fenced) in [(Accepts, true), (Refuses, false)] {
        let mut world = World::with_brokers(&[2, 3]);
        world.add_proxy(2);
        world.add_proxy(3);
        world.beats(&[2, 3]);
        world.probes(200, |_| Accepts);

        let port = |id| if id == 2 { Refuses } else { of_witness };
        assert_eq!(world.crash(2, port), is_fenced, "{of_witness:?}");
    }
}

#[test]
fn limit_is_a_third_of_the_brokers_that_ran_before_the_crashes() {
    for (running, stopped, limit) in [(3, 0, 1), (4, 0, 2), (6, 0, 2), (7, 0, 3), (3, 4, 1)] {
        let ids = Vec::from_iter(2..2 + running + stopped);
        let (running, stopped) = ids.split_at(running as usize);
        let mut world = World::with_brokers(&ids);
        for id in stopped {
            world.change(*id, |change| change.fenced = 1);
        }
        world.beats(running);
        world.probes(200, |_| Accepts);

        let mut fenced_count = 0;
        for id in running {
            fenced_count += usize::from(world.crash(*id, only(*id)));
        }
        assert_eq!(fenced_count, limit, "{running:?} beside {stopped:?}");
    }
}
