//! How many partitions of busy topics with retention or compaction have a proof for a rescue.

use std::time::Duration;

use super::metrics::{ACTIVE, OFFLINE, until_metric};
use super::pair::{self, A, B};
use crate::brokers::segments;
use crate::harness::{CONTROLLER, Cluster, free_port, now, release};

const C: i32 = 102;
const PARTITIONS: usize = 200;
/// A segment takes 15 s, and the brokers look for old ones three times as often.
const TOPICS: [(&str, &str); 3] = [
    ("by-time", "retention.ms=60000"),
    ("by-size", "retention.bytes=2000"),
    ("compacted", "cleanup.policy=compact"),
];
const BROKER_LINES: [&str; 4] = [
    "log.roll.ms=15000",
    "log.retention.check.interval.ms=5000",
    "log.cleaner.backoff.ms=2000",
    "log.index.size.max.bytes=4096",
];

pub(super) fn measure() {
    let http = free_port();
    let listener = format!("kraftd.http.listener=127.0.0.1:{http}");
    let mut cluster = pair::start(release(), &[&listener], &BROKER_LINES);
    cluster.add_broker(C, release());
    cluster.launch_nodes(&[C]);
    until_metric(http, ACTIVE, 3);
    let lists = vec![format!("{A},{B},{C}"); PARTITIONS].join(";");
    for (topic, setting) in TOPICS {
        cluster.job("create-assigned", &[topic, &lists, setting]);
    }
    write_for(&mut cluster, 100);
    kill_in_turn(&mut cluster, http, &[C, B, A]);
    for (topic, _) in TOPICS {
        for index in 0..PARTITIONS {
            segments::cut_last_batch(&cluster.log_dir(A).join(format!("{topic}-{index}")));
        }
    }
    start_in_turn(&mut cluster, http, &[&[B, C], &[A]]);
    until_metric(http, OFFLINE, 0);
    let before = report(&mut cluster, "a lost tail", [0; 3]);

    write_for(&mut cluster, 30);
    kill_in_turn(&mut cluster, http, &[A]);
    write_for(&mut cluster, 30);
    kill_in_turn(&mut cluster, http, &[B, C]);
    start_in_turn(&mut cluster, http, &[&[A, B]]);
    let address = cluster.address(B);
    let flags = [
        "--bootstrap-server",
        &address,
        "--election-type",
        "unclean",
        "--all-topic-partitions",
    ];
    cluster
        .driver
        .tool("org.apache.kafka.tools.LeaderElectionCommand", &flags);
    until_metric(http, OFFLINE, 0);
    report(&mut cluster, "an unclean election", before);
}

fn write_for(cluster: &mut Cluster, seconds: u64) {
    let (start, address) = (now(), cluster.address(B));
    while start.elapsed() < Duration::from_secs(seconds) {
        for (topic, _) in TOPICS {
            cluster
                .driver
                .job(&["produce", &address, topic, "2000", "plain"]);
        }
    }
}

fn kill_in_turn(cluster: &mut Cluster, http: u16, ids: &[i32]) {
    for id in ids {
        cluster.kill(*id);
        until_metric(http, ACTIVE, cluster.started_brokers().len() as i32);
    }
}

fn start_in_turn(cluster: &mut Cluster, http: u16, groups: &[&[i32]]) {
    for ids in groups {
        ids.iter().for_each(|id| cluster.spawn(*id));
        until_metric(http, ACTIVE, cluster.started_brokers().len() as i32);
    }
}

/// Returns the rescues of each topic so far.
fn report(cluster: &mut Cluster, failure: &str, before: [usize; 3]) -> [usize; 3] {
    let lines = cluster[CONTROLLER].lines_with("Electing ");
    std::array::from_fn(|at| {
        let (topic, _) = TOPICS[at];
        let own = lines
            .iter()
            .filter(|line| line.contains(&format!(" for {topic}-")));
        let (rescued, others): (Vec<_>, Vec<_>) = own.partition(|line| line.contains("instead of"));
        let count = rescued.len() - before[at];
        println!("{failure}, {topic}: {count} of {PARTITIONS} partitions rescued");
        if count < PARTITIONS {
            others
                .iter()
                .rev()
                .take(3)
                .for_each(|line| println!("  {line}"));
        }
        rescued.len()
    })
}
