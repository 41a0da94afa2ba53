//! What clients and brokers notice of a leader's clean stop.

use std::collections::BTreeMap;

use super::terms::{NEWEST, TIMEOUT, TWINS};
use crate::harness::{Driver, Kind, Quorum, Voters, now, until};
use crate::platforms::strimzi;

const ROUNDS: usize = 5;
const CLIENTS: &str = "20";

#[runs::in_own_target]
fn admin_clients_that_start_during_an_election_get_an_answer() {
    println!();
    let mut driver = Driver::start_on(NEWEST, "");
    for kind in TWINS {
        let mut quorum = Quorum::new(Voters::Static, &[kind; 3], &[]);
        quorum.start_all(&[]);
        let job = ["new-admins", &quorum.controller_addresses(), CLIENTS];
        // Loads the classes.
        driver.job(&job);
        let mut outcomes: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        for _ in 0..ROUNDS {
            quorum.until_caught_up();
            let leader = quorum.until_led(&[]).leader;
            driver.begin(&job);
            driver.next_line().expect("clients have started");
            quorum.stop(leader);
            for line in driver.finish().expect("outcomes") {
                let (ms, outcome) = line.split_once(' ').expect("two words");
                let times = outcomes.entry(outcome.to_owned()).or_default();
                times.push(ms.parse().expect("a number"));
            }
            quorum.start(leader);
        }
        for (outcome, times) in &mut outcomes {
            times.sort_unstable();
            let count = times.len();
            let (median, most) = (times[count / 2], times[count - 1]);
            println!("  {kind:?}: {count} {outcome}, median {median} ms, at most {most} ms");
        }
        assert!(kind != Kind::Kraftd || outcomes.keys().eq(["ok"]));
    }
}

#[runs::in_own_target]
fn broker_leaves_a_leader_before_the_address_of_its_pod_vanishes() {
    println!();
    // Kafka's defaults, in place of the short ones of the harness.
    let lines = [
        "controller.socket.timeout.ms=30000",
        "socket.connection.setup.timeout.ms=10000",
    ];
    for kind in TWINS {
        let mut quorum = strimzi(&[kind; 3]);
        quorum.start_all(&[]);
        quorum.start_broker_with(NEWEST, &lines);
        quorum.until_caught_up();
        let (old, start) = (quorum.until_led(&[]).leader, now());
        quorum.stop(old);
        quorum.network.cut(old);
        let broker = quorum.broker.as_ref().expect("started");
        until("the heartbeats go to the new leader", TIMEOUT, || {
            let found = broker.lines_with("Recorded new KRaft controller");
            found
                .last()
                .is_some_and(|it| !it.contains(&format!("(id: {old} ")))
        });
        let timeouts = broker.lines_with("Unable to send a heartbeat");
        let (time, count) = (start.elapsed(), timeouts.len());
        println!("  {kind:?}: heartbeats have moved within {time:.1?}, after {count} timeouts");
        assert!(kind != Kind::Kraftd || count == 0, "{timeouts:?}");
    }
}
