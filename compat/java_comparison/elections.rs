//! What clients and brokers notice of a leader's clean stop.

use std::collections::BTreeMap;

use super::terms::{NEWEST, TIMEOUT, TWINS};
use crate::harness::{BROKER, Builder, Driver, Kind, Voters, now, until};
use crate::platforms::strimzi;

const ROUNDS: usize = 5;
const CLIENTS: &str = "20";

#[runs::with_suite]
fn admin_clients_that_start_during_an_election_get_an_answer() {
    println!();
    let mut driver = Driver::start_on(NEWEST, "");
    for kind in TWINS {
        let mut cluster = Builder::quorum(Voters::Static, &[kind; 3]).launch(&[]);
        let job = ["new-admins", &cluster.controller_addresses(), CLIENTS];
        // Loads the classes.
        driver.job(&job);
        let mut outcomes: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        for _ in 0..ROUNDS {
            cluster.until_caught_up();
            let leader = cluster.leader();
            driver.begin(&job);
            driver.next_line().expect("clients have started");
            cluster.stop(leader);
            for line in driver.finish().expect("outcomes") {
                let (ms, outcome) = line.split_once(' ').expect("two words");
                let times = outcomes.entry(outcome.to_owned()).or_default();
                times.push(ms.parse().expect("a number"));
            }
            cluster.start(leader);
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

#[runs::with_suite]
fn broker_leaves_a_leader_before_the_address_of_its_pod_vanishes() {
    println!();
    for kind in TWINS {
        let builder = strimzi(&[kind; 3]).brokers(NEWEST, &[BROKER]);
        let mut cluster = builder.default_timeouts().launch(&[]);
        cluster.until_caught_up();
        let (old, start) = (cluster.leader(), now());
        cluster.stop(old);
        cluster.network.cut(old);
        let broker = &cluster[BROKER];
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
