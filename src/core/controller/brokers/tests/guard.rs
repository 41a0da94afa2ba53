//! The shutdown guard. `protocol-tests/sim/invariants/shutdowns_guarded.rs` checks it under faults.

use super::*;
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::protections::{ShutdownDecision, ShutdownGuard};
use crate::controller::tests::broker_states::{self, BrokerState, SUBJECT};
use crate::keys::{BROKER, SHUTDOWN_GUARD as KEY};
use crate::types::NoteKind;

/// Four brokers that have reported, a minimum ISR of 2, and a limit of 8 s.
fn guarded(partitions: Vec<PartitionRecord>) -> World {
    let mut world = World::with_brokers(&[2, 3, 4, 5]);
    let file = &mut world.settings.static_configs;
    file.insert(KEY.into(), " 8000".into());
    world.config(BROKER, "", "min.insync.replicas", "2");
    world.topic("t", TOPIC, partitions);
    world.reset_soft();
    world.beats(&[2, 3, 4, 5]);
    world
}

impl World {
    /// The broker wants to shut down. Returns whether it may begin.
    fn may_go(&mut self, id: i32) -> bool {
        let decision = self.beat(id, |it| it.want_shut_down = true).unwrap();
        let is_held = self.image.broker(NodeId(id)).unwrap().is_active();
        assert!(!is_held || (decision.records.is_empty() && status(&decision).0));
        let mut holds = self.notes_of(NoteKind::Delayed).into_iter();
        assert_eq!(holds.any(|it| it.0 == NodeId(id)), is_held);
        !is_held
    }

    fn set_isr(&mut self, partition_id: i32, isr: &[i32]) {
        let record = crate::records::PartitionChangeRecord {
            topic_id: TOPIC,
            partition_id,
            isr: Some(isr.to_vec()),
            ..Default::default()
        };
        self.replay(&Record::from(record).at(2));
    }

    fn sentences(&mut self) -> Vec<String> {
        self.notes_of(NoteKind::Delayed)
            .into_iter()
            .map(|it| it.1)
            .collect()
    }
}

#[test]
fn only_one_of_two_brokers_goes_even_before_it_has_left_the_isrs() {
    // Brokers 3 and 4 lead nothing.
    for [first, second] in [[2, 3], [3, 2], [3, 4]] {
        let mut world = guarded(vec![on(&[2, 3, 5]), on(&[2, 3, 5]), on(&[2, 3, 4])]);
        world.settings.changes_per_step = 1;
        assert!(world.may_go(first) && !world.may_go(second));
        assert!(world.memberships(first) > 0);
        world.reset_soft();
        assert!(!world.may_go(second) && world.may_go(first));
    }
}

#[test]
fn broker_goes_once_all_its_partitions_have_a_reserve() {
    let mut world = guarded(vec![
        partition(&[2, 3, 4], &[2, 3], 2),
        partition(&[2, 4, 5], &[2], 2),
    ]);
    assert!(!world.may_go(2));
    let first = "The shutdown of broker 2 waits up to 8 s for broker 4: t-0 would reject acks=all.";
    assert_eq!(world.sentences(), [first]);
    world.set_isr(0, &[2, 3, 4]);
    assert!(!world.may_go(2));
    let second = "The shutdown of broker 2 waits up to 8 s for brokers 4, 5: t-1 would go offline.";
    assert_eq!(world.sentences(), [second]);
    world.set_isr(1, &[2, 4, 5]);
    world.set_isr(0, &[2, 3]);
    assert!(!world.may_go(2));
    world.set_isr(0, &[2, 3, 4]);
    assert!(world.may_go(2));
}

#[test]
fn unclean_elections_in_the_config_of_the_controller_count() {
    type Config = fn(&mut World);
    let in_file: Config = |world| {
        let file = &mut world.settings.static_configs;
        file.insert(UNCLEAN_ELECTION_CONFIG.into(), "true".into());
    };
    let dynamic: Config = |world| {
        let controller = world.settings.node_id.to_string();
        world.config(BROKER, &controller, UNCLEAN_ELECTION_CONFIG, "true");
    };
    for allow_unclean in [in_file, dynamic] {
        let mut world = guarded(vec![partition(&[2, 4, 5], &[2], 2)]);
        allow_unclean(&mut world);

        assert!(!world.may_go(2));
        let sentences = world.sentences();
        assert!(sentences[0].contains("unclean election"), "{sentences:?}");
    }
}

#[test]
fn silent_broker_counts_as_gone_also_for_the_next_controller() {
    let mut world = guarded(vec![on(&[2, 3, 4])]);
    world.now_ms = 4_501;
    world.beats(&[3]);
    assert!(!world.may_go(2));
    world.reset_soft();
    world.beats(&[3]);
    assert!(!world.may_go(2));
    world.beats(&[4]);
    assert!(world.may_go(2));
}

#[test]
fn repeated_registration_does_not_make_a_broker_silent() {
    let mut world = guarded(vec![on(&[2, 3, 4])]);
    let known = world.image.broker(NodeId(3)).unwrap();
    let request = world.registration(3, known.incarnation.as_u128(), -1);
    world.take(4, Request::BrokerRegistration(request)).unwrap();
    assert!(world.may_go(2));
}

#[test]
fn sick_broker_goes_and_is_no_reserve_for_others() {
    use crate::types::{SickBroker, SickReason};
    let mut world = guarded(vec![partition(&[2, 3, 4], &[2], 2), on(&[5, 2, 3])]);
    let sick = [SickBroker {
        broker: NodeId(2),
        sick_reason: SickReason::Unreachable,
        peers: vec![NodeId(3), NodeId(4)],
    }];
    let mut waits = |id, sick| {
        world.rule(|view, soft| {
            let broker = view.image.broker(NodeId(id)).unwrap();
            ShutdownGuard::default().decide_shutdown(view, &soft.brokers, sick, broker)
                == ShutdownDecision::Wait
        })
    };
    assert!(waits(2, &[]) && !waits(2, &sick));
    assert!(!waits(5, &[]) && waits(5, &sick));
}

#[test]
fn limit_and_dynamic_value_release_a_broker() {
    let mut world = guarded(vec![partition(&[2, 3, 4], &[2, 3], 2)]);
    world.now_ms = 100;
    assert!(!world.may_go(2));
    world.now_ms = 8_099;
    assert!(!world.may_go(2));
    world.now_ms = 8_100;
    assert!(world.may_go(2) && !world.may_go(3));
    world.config(BROKER, "", KEY, "soon");
    assert!(!world.may_go(3));
    world.config(BROKER, "", KEY, "0");
    assert!(world.may_go(3));
}

#[test]
fn no_broker_is_held_for_what_waiting_cannot_cure() {
    let lost_directory = PartitionRecord {
        directories: vec![dir(2), dir(3), dir(9)],
        ..partition(&[2, 3, 4], &[2, 3], 2)
    };
    for it in [
        on(&[2]),
        on(&[2, 3]),
        partition(&[2, 3, 9], &[2, 3], 2),
        partition(&[3, 2, 4], &[3], 3),
        partition(&[3, 4, 5], &[3], 3),
        lost_directory,
    ] {
        assert!(guarded(vec![it.clone()]).may_go(2), "{it:?}");
    }
    let mut world = guarded(vec![partition(&[2, 3, 4], &[2], 2)]);
    world.change(2, |it| it.fenced = 1);
    assert!(world.may_go(2));
}

#[test]
fn held_brokers_wait_in_a_chain_but_not_in_a_circle() {
    let waits = |id, other| partition(&[id, 5, other], &[id, 5], id);
    let mut chain = guarded(vec![waits(2, 3), waits(3, 4)]);
    assert!(!chain.may_go(3) && !chain.may_go(2) && !chain.may_go(3));
    let mut circle = guarded(vec![waits(2, 3), waits(3, 4), waits(4, 2)]);
    assert!(!circle.may_go(2) && !circle.may_go(3) && circle.may_go(4));
    assert!(!circle.may_go(2) && !circle.may_go(3));
}

#[test]
fn first_heartbeat_at_a_new_controller_closes_no_circle() {
    let mut world = guarded(vec![
        on(&[3, 2, 5]),
        partition(&[2, 5, 3], &[2, 5], 2),
        partition(&[3, 5, 4], &[3, 5], 3),
    ]);
    world.reset_soft();
    world.beats(&[4, 5]);
    assert!(!world.may_go(3) && !world.may_go(2) && !world.may_go(3));
}

#[test]
fn circle_ends_where_the_harm_is_least() {
    let mut world = guarded(vec![
        partition(&[2, 5, 3], &[2, 5], 2),
        partition(&[3, 2], &[3], 3),
    ]);
    assert!(!world.may_go(2) && !world.may_go(3));
    assert!(world.may_go(2) && !world.may_go(3));
}

#[test]
fn broker_that_leads_nothing_ends_at_once() {
    let mut world = guarded(vec![on(&[2, 3, 4])]);
    let decision = world.beat(3, |it| it.want_shut_down = true).unwrap();
    assert_eq!(status(&decision), (true, true, true));
    assert_eq!(summaries(&decision)[0], "change v1 of 3, shutting down");
}

#[test]
fn shutdown_waits_for_each_replica_that_is_unusable_but_can_return() {
    use BrokerState::*;
    for state in BrokerState::ALL {
        let is_held = match state {
            Late | NeverHeard | Contested | Quarantined => true,
            ShuttingDown | InheritedShutdown | Starting | Down => true,
            Active | Demoted | Cordoned => false,
            Unregistered | FailedDisk => false,
        };
        let mut world = broker_states::cluster_with(state);
        world.config(BROKER, "", KEY, "8000");
        world.config(BROKER, "", "min.insync.replicas", "2");

        // A broker in a controlled shutdown stays in some ISRs until the last step.
        let is_in_sync = state.may_lead() || matches!(state, ShuttingDown | InheritedShutdown);
        let replicas = [2, 4, SUBJECT];
        let isr = if is_in_sync { &replicas[..] } else { &[2, 4] };
        world.topic("t", TOPIC, vec![partition(&replicas, isr, 2)]);

        assert_eq!(!world.may_go(2), is_held, "{state:?}");
    }
}

/// Only the metadata shows the grant after these events, and the guard would hold a new request.
#[test]
fn granted_shutdown_is_not_held_when_the_controller_has_forgotten_it() {
    let events: [fn(&mut World); 2] = [World::reset_soft, |world| {
        let incarnation = world.image.broker(NodeId(2)).unwrap().incarnation;
        world.register(2, incarnation.as_u128(), -1).unwrap();
    }];
    for forget in events {
        let mut world = guarded(vec![on(&[2, 3, 4]); 3]);
        world.settings.changes_per_step = 1;
        assert!(world.may_go(2));

        forget(&mut world);
        world.now_ms = 4_501;
        world.beats(&[4]);

        let decision = world
            .beat(2, |request| request.want_shut_down = true)
            .unwrap();
        assert_eq!(summaries(&decision), ["p0, isr [3, 4], leader 3"]);
    }
}

#[test]
fn limit_starts_again_when_the_wait_was_interrupted() {
    type Event = fn(&mut World);
    let rows: [(&str, Event, bool); 4] = [
        ("nothing", |_| {}, true),
        ("failover", World::reset_soft, false),
        ("withdrawn request", |world| drop(world.beats(&[2])), false),
        ("new process", |world| world.broker(2, &[dir(2)]), false),
    ];
    for (name, event, may_go) in rows {
        let mut world = guarded(vec![partition(&[2, 3, 4], &[2, 3], 2)]);
        assert!(!world.may_go(2));

        event(&mut world);
        world.now_ms = 8_000;
        world.beats(&[3, 4]);
        assert_eq!(world.may_go(2), may_go, "{name}");
    }
}
