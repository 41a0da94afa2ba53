//! The table of hosts that boot apart in docs/performance.md. The controller and all brokers lose
//! their power, and every config has its default.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::types::{Epoch, Offset};
use kraftd_security::transport::wall_clock;
use rustix::process::Signal;
use serde_json::Value;

use super::steps::Step::{Count, Create, CutTail, Start, WriteTo};
use super::terms::{ALL, NEWEST, TIMEOUT, TWINS};
use super::twin::Twin;
use crate::harness::{Kind, OLDEST, Release, call, connect_for_poll, kraftd, now, run, until};

const BOOT_GAP: Duration = Duration::from_secs(20);

/// The hosts by what their logs have kept of 100 messages.
#[derive(Clone, Copy)]
enum Host {
    /// Has 50, and is the replica that Kafka elects.
    LastLeader,
    /// Has 70.
    Partial,
    /// Has all, and is not in the ELR.
    Complete,
}

struct Scenario {
    /// With `min.insync.replicas` 1 and 2.
    topics: [&'static str; 2],
    boots: &'static [Host],
    /// The messages that kraftd keeps. The Java controller keeps those of the last leader.
    kept: usize,
}

const SCENARIOS: [Scenario; 4] = {
    use Host::*;
    [
        Scenario {
            topics: ["first-1", "first-2"],
            boots: &[LastLeader, Partial, Complete],
            kept: 100,
        },
        Scenario {
            topics: ["second-1", "second-2"],
            boots: &[Partial, LastLeader, Complete],
            kept: 100,
        },
        Scenario {
            topics: ["last-1", "last-2"],
            boots: &[Partial, Complete, LastLeader],
            kept: 100,
        },
        Scenario {
            topics: ["dead-1", "dead-2"],
            boots: &[LastLeader, Partial],
            kept: 70,
        },
    ]
};

#[runs::with_suite]
fn most_complete_replica_leads_in_each_order_of_boots_with_elr() {
    play_all(NEWEST);
}

#[runs::with_suite]
fn most_complete_replica_leads_in_each_order_of_boots_without_elr() {
    play_all(OLDEST);
}

fn play_all(release: Release) {
    println!();
    for kind in TWINS {
        let mut twin = Twin::launch(kind, 1, release, &[]);
        Start(ALL).play(&mut twin);
        for scenario in &SCENARIOS {
            scenario.play(&mut twin);
        }

        let kept = twin.finish().kept;
        for scenario in &SCENARIOS {
            let expected = if kind == Kind::Kraftd {
                scenario.kept
            } else {
                50
            };
            let found = scenario.topics.map(|topic| kept[topic]);
            assert_eq!(found, [expected; 2], "{kind:?}: {:?}", scenario.topics);
        }
    }
}

impl Scenario {
    fn play(&self, twin: &mut Twin) {
        let [one, two] = self.topics;
        Create(one, ALL, &["min.insync.replicas=1"]).play(twin);
        Create(two, ALL, &["min.insync.replicas=2"]).play(twin);
        for topic in [one, one, two, two] {
            WriteTo(topic).play(twin);
        }

        let hosts = cut_power(twin, two);
        for topic in self.topics {
            CutTail(hosts[Host::LastLeader as usize], topic, 50).play(twin);
            CutTail(hosts[Host::Partial as usize], topic, 70).play(twin);
        }

        let order = Vec::from_iter(self.boots.iter().map(|host| hosts[*host as usize]));
        for (topic, time) in boot(twin, &order, self.topics) {
            twin.print(&format!(
                "{topic}: the first write {time:.0?} after the first boot"
            ));
        }
        order.iter().for_each(|id| twin.until_started(*id));
        self.topics
            .into_iter()
            .for_each(|topic| Count(topic).play(twin));
    }
}

/// Kills all nodes, starts the controller, and waits until it has fenced the brokers. Returns the
/// broker of each [`Host`].
fn cut_power(twin: &mut Twin, topic: &str) -> [i32; 3] {
    twin.until_in_sync(None);
    ALL.iter().for_each(|id| twin[*id].signal(Signal::STOP));
    twin.kill_controllers();
    ALL.iter().for_each(|id| twin.retire(*id).kill());
    twin.start_controllers();

    let controller_dir = twin.log_dir(twin.controllers()[0]);
    let path = format!("topics/byName/{topic}/0");
    let mut state = Value::Null;
    until("all brokers are fenced", TIMEOUT, || {
        let ended = run(kraftd()
            .arg("state")
            .arg(&controller_dir)
            .args([&path, "--json"]));
        state = serde_json::from_str(&ended.out).unwrap_or_default();
        state["leader"] == -1
    });

    let is_last_leader = |id| state["isr"][0] == id || state["lastKnownElr"][0] == id;
    let is_eligible = |id| state["elr"][0] == id || state["elr"][1] == id;
    let mut hosts = [ALL[0], ALL[1], ALL[2]];
    hosts.sort_by_key(|id| (!is_last_leader(*id), !is_eligible(*id)));
    hosts
}

/// Starts the brokers [`BOOT_GAP`] apart. Returns when each topic first took an `acks=all` write.
fn boot(
    twin: &mut Twin,
    order: &[i32],
    topics: [&'static str; 2],
) -> BTreeMap<&'static str, Duration> {
    let ports = Vec::from_iter(order.iter().map(|id| twin.port(*id)));
    let start = now();

    thread::scope(|scope| {
        let ports = &ports;
        let producers = topics.map(|topic| scope.spawn(move || first_write(ports, topic, start)));
        for (position, id) in (0..).zip(order) {
            until("the next host boots", TIMEOUT, || {
                start.elapsed() >= BOOT_GAP * position
            });
            twin.spawn(*id);
        }
        let times = producers.map(|producer| producer.join().expect("a write"));
        topics.into_iter().zip(times).collect()
    })
}

fn first_write(ports: &[u16], topic: &'static str, start: Instant) -> Duration {
    until("a write is acknowledged", TIMEOUT, || {
        ports.iter().any(|port| takes_write(*port, topic))
    });
    start.elapsed()
}

/// Unlike a Java producer, this has no backoff that would add to the measured time.
fn takes_write(port: u16, topic: &'static str) -> bool {
    let mut batch = BatchBuilder::data(Offset(0), Epoch(0), wall_clock());
    batch.push(None, Some(b"probe"));
    let partition = PartitionProduceData::default().with_records(Some(batch.build().into_bytes()));
    let topic = TopicProduceData::default()
        .with_name(TopicName(topic.into()))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(1_000)
        .with_topic_data(vec![topic]);

    let Ok(mut stream) = connect_for_poll(port, None) else {
        return false;
    };
    call(&mut stream, 9, &request)
        .is_ok_and(|response| response.responses[0].partition_responses[0].error_code == 0)
}
