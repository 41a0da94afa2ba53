//! `make bench WHAT=elections`: all brokers crash, and the last leader returns last. The time runs
//! from its unfencing until all elections are committed.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kraftd_harness::mock_broker::CUT_EVERY;

use super::client::{TIMEOUT, query, until_led};
use super::metrics::{ACTIVE, OFFLINE, metric, number, until_metric};
use super::mock::Mock;
use super::pair::{self, A, B, present, produce};
use crate::brokers::segments;
use crate::harness::{
    Builder, CONTROLLER, Kind, Row, Server, call, connect, free_port, now, release, until,
};

const COMPARED: &str = "kraftd_compared_elections_total";
const OVERRULED: &str = "kraftd_compared_elections_overruled_total";
const TOPIC_PARTITIONS: i32 = 1_000;

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|it| !it.is_empty())
}

fn memory_kb(server: &Server, name: &str) -> i32 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid()));
    number(&status.expect("it runs"), name)
}

/// `SCALE` is the number of partitions.
#[runs::as_benchmark]
fn mock_brokers() {
    let partitions = variable("SCALE").map_or(100_000, |it| it.parse().expect("a number"));
    let topics = (partitions / TOPIC_PARTITIONS).max(1);
    for hangs in [false, true] {
        let mut cluster = Builder::standalone(Kind::Kraftd).http().build();
        cluster.launch(&[]);
        let (server, http) = (&cluster[CONTROLLER], cluster.http_port(CONTROLLER));
        let brokers = crash_all(cluster.port(CONTROLLER), http, topics);
        brokers[2].hangs.store(hangs, SeqCst);
        for broker in &brokers {
            broker.slowest_heartbeat_us.store(0, SeqCst);
        }
        let (before, start) = (memory_kb(server, "VmRSS:"), now());
        brokers[0].is_ready.store(true, SeqCst);
        until_metric(http, OFFLINE, 0);
        let slowest = brokers
            .each_ref()
            .map(|it| it.slowest_heartbeat_us.load(SeqCst) / 1_000);
        let count = topics * TOPIC_PARTITIONS;
        println!(
            "{count} partitions, {} of 3 mock brokers hang: elected after {:.2?}; slowest \
             heartbeat of each {slowest:?} ms; peak memory {} MB higher",
            u8::from(hangs),
            start.elapsed(),
            (memory_kb(server, "VmHWM:") - before) / 1_024
        );
        until_metric(http, COMPARED, count);
        assert_eq!(metric(http, OVERRULED), count / CUT_EVERY);
    }
}

/// Returns the new processes. The first one was the last leader, and is not ready.
fn crash_all(port: u16, http: u16, topics: i32) -> [Arc<Mock>; 3] {
    let start = || [1, 2, 3].map(|id| Mock::start(id, port));
    let brokers = start();
    brokers
        .iter()
        .for_each(|it| it.is_ready.store(true, SeqCst));
    until_metric(http, ACTIVE, 3);
    for index in 0..topics {
        let topic = CreatableTopic::default()
            .with_name(TopicName(format!("topic-{index}").into()))
            .with_num_partitions(TOPIC_PARTITIONS)
            .with_replication_factor(3);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let mut controller = connect(port, None).expect("it listens");
        let response = call(&mut controller, 7, &request).expect("a response");
        assert_eq!(response.topics[0].error_code, 0);
    }
    for (left, broker) in (0..3).zip(brokers).rev() {
        broker.is_ready.store(false, SeqCst);
        until_metric(http, ACTIVE, left);
    }
    let brokers = start();
    brokers[1..]
        .iter()
        .for_each(|it| it.is_ready.store(true, SeqCst));
    until_metric(http, ACTIVE, 2);
    until_metric(http, OFFLINE, topics * TOPIC_PARTITIONS);
    brokers
}

#[runs::as_benchmark]
fn ordinary_topics() {
    super::ordinary::measure();
}

#[runs::as_benchmark]
fn java_brokers() {
    const COUNT: usize = 2_000;
    let http = free_port();
    let listener = format!("kraftd.http.listener=127.0.0.1:{http}");
    // The deadline must not end the measurement.
    let lines = [&listener, "kraftd.election.compare.ms=100000"];
    let mut cluster = pair::start(release(), &lines, &["log.index.size.max.bytes=4096"]);
    cluster.create("many", &vec![format!("{A},{B}"); COUNT].join(";"), &[]);
    for id in [A, B] {
        until_led(cluster.port(id), A, COUNT);
    }
    cluster.job("produce", &["many", "20000", "plain"]);
    for (id, left) in [(B, 1), (A, 0)] {
        cluster.kill(id);
        until_metric(http, ACTIVE, left);
    }
    segments::cut(&cluster.log_dir(A).join("many-0"), 0);
    cluster.spawn(B);
    let (partitions, start) = (until_led(cluster.port(B), -1, COUNT), now());
    query(None, (B, cluster.port(B)), &partitions).unwrap();
    let one = start.elapsed();
    cluster.spawn(A);
    until_metric(http, ACTIVE, 2);
    let start = now();
    until_metric(http, OFFLINE, 0);
    println!(
        "{COUNT} partitions, 2 Java brokers: elected after {:.2?}; one query takes {one:.2?}",
        start.elapsed()
    );
    until_metric(http, OVERRULED, 1);
}

/// Each partition needs a rescue, and so a batch of 100 kB from the other broker.
#[runs::as_benchmark]
fn all_rescued() {
    const COUNT: i32 = 2_000;
    let builder = pair::builder(release(), &[], &["log.index.size.max.bytes=4096"]);
    let mut cluster = builder.http().launch(&["-r", &release()[..3]]);
    let http = cluster.http_port(CONTROLLER);
    let replicas = vec![format!("{A},{B}"); COUNT as usize].join(";");
    cluster.create("many", &replicas, &[]);

    for (round, [leader, rival], quota) in [(1, [A, B], None), (2, [B, A], Some(2_000_000))] {
        until("the replicas are in sync", 5 * TIMEOUT, || {
            let rows = cluster.rows("many");
            rows.is_ok_and(|rows| rows.iter().all(Row::is_all_in_sync))
        });
        // The last leader will lose the second batch, and the rival must show the first.
        for _ in 0..2 {
            for first in (0..COUNT).step_by(100) {
                let port = cluster.port(leader);
                produce(port, "many", first..first + 100, 100_000, present());
            }
        }
        if let Some(rate) = quota {
            let flags = format!(
                "--alter --entity-type clients --entity-default --add-config \
                 consumer_byte_rate={rate}"
            );
            let flags = Vec::from_iter(flags.split(' '));
            let place = ["--bootstrap-server", &cluster.address(leader)];
            cluster.tool_at(place, "org.apache.kafka.tools.ConfigCommand", &flags);
        }

        for (id, left) in [(rival, 1), (leader, 0)] {
            cluster.kill(id);
            until_metric(http, ACTIVE, left);
        }
        for index in 0..COUNT {
            segments::cut_last_batch(&cluster.log_dir(leader).join(format!("many-{index}")));
        }
        let before = memory_kb(&cluster[CONTROLLER], "VmRSS:");
        for (id, active) in [(rival, 1), (leader, 2)] {
            cluster.spawn(id);
            until_metric(http, ACTIVE, active);
        }

        let start = now();
        until_metric(http, OFFLINE, 0);
        println!(
            "{COUNT} rescues, quota {quota:?}: elected after {:.2?}; memory {} MB before, {} MB at \
             the peak",
            start.elapsed(),
            before / 1_024,
            memory_kb(&cluster[CONTROLLER], "VmHWM:") / 1_024
        );
        until_metric(http, COMPARED, round * COUNT);
        assert_eq!(metric(http, OVERRULED), round * COUNT);
    }
}
