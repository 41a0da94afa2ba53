//! The first sessions of a new active controller. The simulation has the signs of life in between.

use kafka_protocol::messages::broker_registration_request::Listener;

use super::*;
use crate::controller::brokers::late_brokers::LivenessProbe;
use crate::keys::{BROKER, PROTECTIONS};
use crate::types::Instant;

impl World {
    /// Lets a tenth of a second pass, and returns the probes of that time.
    fn next_probes(&mut self) -> Vec<LivenessProbe> {
        self.pass_until(self.now_ms + 100);
        std::mem::take(&mut self.soft.brokers.late_brokers.outgoing_probes)
    }

    /// Answers the probes of broker 1 for `answer_ms` after an activation. Returns when that broker
    /// is fenced, from the activation on.
    fn time_until_fencing(&mut self, answer_ms: u64) -> u64 {
        let activated_at = self.now_ms;
        while !self.image.broker(NodeId(1)).unwrap().fenced {
            for probe in self.next_probes() {
                if self.now_ms <= activated_at + answer_ms {
                    let late_brokers = &mut self.soft.brokers.late_brokers;
                    late_brokers.on_answer(&probe, Instant(self.now_ms));
                }
            }
        }
        self.now_ms - activated_at
    }
}

#[test]
fn first_session_lasts_while_the_broker_answers_also_without_protections() {
    for (answer_ms, fenced_after_ms) in [(0, 9_100), (15_000, 16_900), (60_000, 30_100)] {
        for protections in ["true", "false"] {
            let mut world = World::with_brokers(&[1]);
            world.config(BROKER, "", PROTECTIONS, protections);
            world.reset_soft();
            assert_eq!(world.time_until_fencing(answer_ms), fenced_after_ms);
        }
    }
}

#[test]
fn heartbeat_or_another_incarnation_ends_the_extension() {
    let mut world = World::with_brokers(&[1]);
    world.reset_soft();
    world.beats(&[1]);
    assert_eq!(world.time_until_fencing(60_000), 9_100);

    let mut world = World::with_brokers(&[1]);
    world.reset_soft();
    let refusal = code(world.register(1, 0x77, -1));
    assert_eq!(refusal, ErrorCode::DuplicateBrokerRegistration);
    assert_eq!(world.time_until_fencing(60_000), 9_100);
}

#[test]
fn extension_delays_no_registration() {
    let mut world = World::with_brokers(&[1]);
    world.reset_soft();
    for _ in 0..91 {
        world.next_probes();
        let late_brokers = &mut world.soft.brokers.late_brokers;
        late_brokers.on_metadata_fetch(NodeId(1), Instant(world.now_ms));
    }

    assert!(!world.image.broker(NodeId(1)).unwrap().fenced);
    world.register(1, 0x77, -1).unwrap();
}

#[test]
fn address_at_which_another_broker_could_answer_is_not_probed() {
    // The addresses of broker 1 and of broker 2, and those at which broker 1 is probed.
    let table: [[&[&str]; 3]; 3] = [
        [&["lb:1", "b1:9"], &["lb:2", "b2:9"], &["b1:9"]],
        [&["host:1", "host:9"], &["host:2", "host:9"], &["host:1"]],
        [&["lb:9"], &["lb:9"], &[]],
    ];
    for [first, second, expected] in table {
        let mut world = World::with_brokers(&[1, 2]);
        for (id, addresses) in [(1, first), (2, second)] {
            let listeners = addresses.iter().enumerate().map(|(index, address)| {
                let (host, port) = address.split_once(':').unwrap();
                Listener::default()
                    .with_name(format!("LISTENER{index}").into())
                    .with_host(host.to_owned().into())
                    .with_port(port.parse().unwrap())
            });
            let request = world.registration(id, id as u128 + 1, -1);
            let request = request.with_listeners(listeners.collect());
            world.take(4, Request::BrokerRegistration(request)).unwrap();
        }
        world.reset_soft();

        let mut probes = Vec::new();
        while probes.is_empty() && !world.image.broker(NodeId(1)).unwrap().fenced {
            probes = world.next_probes();
        }
        probes.retain(|probe| probe.broker == NodeId(1));
        let endpoints = probes.iter().map(|probe| &probe.endpoint);
        let probed = endpoints.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
        assert_eq!(Vec::from_iter(probed), expected);
    }
}
