//! How many partitions of busy topics with retention or compaction have a proof for a rescue.

use std::time::Duration;

use super::metrics::{ACTIVE, OFFLINE, until_metric};
use super::pair::{A, B, Pair};
use crate::brokers::segments;
use crate::harness::{free_port, now, release};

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
    let mut pair = Pair::start(release(), &[&listener], &BROKER_LINES);
    pair.brokers.add(C);
    pair.quorum
        .format_broker(C, pair.brokers.port(C), pair.release, &BROKER_LINES);
    pair.spawn(C);
    until_metric(http, ACTIVE, 3);
    let lists = vec![format!("{A},{B},{C}"); PARTITIONS].join(";");
    for (topic, setting) in TOPICS {
        pair.job("create-assigned", &[topic, &lists, setting]);
    }
    pair.write_for(100);
    pair.kill_in_turn(http, &[C, B, A]);
    for (topic, _) in TOPICS {
        for index in 0..PARTITIONS {
            segments::cut_last_batch(&pair.quorum.broker_dir(A).join(format!("{topic}-{index}")));
        }
    }
    pair.start_in_turn(http, &[&[B, C], &[A]]);
    until_metric(http, OFFLINE, 0);
    let before = pair.report("a lost tail", [0; 3]);

    pair.write_for(30);
    pair.kill_in_turn(http, &[A]);
    pair.write_for(30);
    pair.kill_in_turn(http, &[B, C]);
    pair.start_in_turn(http, &[&[A, B]]);
    let address = pair.brokers.address(B);
    let flags = [
        "--bootstrap-server",
        &address,
        "--election-type",
        "unclean",
        "--all-topic-partitions",
    ];
    pair.driver
        .tool("org.apache.kafka.tools.LeaderElectionCommand", &flags);
    until_metric(http, OFFLINE, 0);
    pair.report("an unclean election", before);
}

impl Pair {
    fn write_for(&mut self, seconds: u64) {
        let (start, address) = (now(), self.brokers.address(B));
        while start.elapsed() < Duration::from_secs(seconds) {
            for (topic, _) in TOPICS {
                self.driver
                    .job(&["produce", &address, topic, "2000", "plain"]);
            }
        }
    }

    fn kill_in_turn(&mut self, http: u16, ids: &[i32]) {
        for id in ids {
            self.brokers.kill(*id);
            until_metric(http, ACTIVE, self.brokers.running().len() as i32);
        }
    }

    fn start_in_turn(&mut self, http: u16, groups: &[&[i32]]) {
        for ids in groups {
            ids.iter().for_each(|id| self.spawn(*id));
            until_metric(http, ACTIVE, self.brokers.running().len() as i32);
        }
    }

    /// Returns the rescues of each topic so far.
    fn report(&mut self, failure: &str, before: [usize; 3]) -> [usize; 3] {
        let id = self.quorum.ids()[0];
        let lines = self.quorum.server(id).lines_with("Electing ");
        std::array::from_fn(|at| {
            let (topic, _) = TOPICS[at];
            let own = lines
                .iter()
                .filter(|line| line.contains(&format!(" for {topic}-")));
            let (rescued, others): (Vec<_>, Vec<_>) =
                own.partition(|line| line.contains("instead of"));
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
}
