//! `ROUNDS` power cuts in a row under a transactional producer, with Kafka's default settings.

use std::collections::BTreeSet;

use super::endings;
use super::powered::{ColdStart, Logs, Powered, STATE, TIMEOUT};
use crate::harness::{Kind, load_average, until};
use crate::outages::burners;

const TOPICS: &str = "min-isr-1,min-isr-2";
const REPLICAS: &str = "100,101,102;101,102,100;102,100,101";
const PARTITIONS: usize = 6;
/// The transactions before the last flush, and at least as many after it.
const COMMITS: usize = 10;

/// What the brokers have confirmed to the producer.
#[derive(Default)]
struct Confirmed {
    /// `PARTITION VALUE`.
    messages: BTreeSet<String>,
    commits: Vec<String>,
}

impl Confirmed {
    fn collect(&mut self, cluster: &mut Powered) {
        for line in cluster.client(&["report"]) {
            match line.split_once(' ') {
                Some(("acknowledged", message)) => self.messages.extend([message.to_owned()]),
                Some(("committed", value)) => self.commits.push(value.to_owned()),
                _ => panic!("the producer reports: {line}"),
            }
        }
    }

    fn until_more(&mut self, cluster: &mut Powered) {
        self.collect(cluster);
        let wanted = self.commits.len() + COMMITS;
        until("more commits", TIMEOUT, || {
            self.collect(cluster);
            self.commits.len() >= wanted
        });
    }

    fn lost_messages(&self, cluster: &mut Powered) -> usize {
        let read = BTreeSet::from_iter(cluster.client(&["read", TOPICS, "read_uncommitted"]));
        self.messages.difference(&read).count()
    }

    /// The committed transactions that a consumer does not get from every partition.
    fn lost_commits(&self, cluster: &mut Powered) -> usize {
        let read = cluster.client(&["read", TOPICS, "read_committed"]);
        let values = || read.iter().filter_map(|line| line.split(' ').nth(1));
        let is_lost =
            |commit: &&String| values().filter(|value| value == commit).count() != PARTITIONS;
        self.commits.iter().filter(is_lost).count()
    }
}

/// The partition of [`STATE`] that has grown most.
fn coordinator(before: &Logs, after: &Logs) -> String {
    let growth = |name: &&String| after[*name].len() - before.get(*name).map_or(0, Vec::len);
    let names = after.keys().filter(|name| name.starts_with(STATE));
    names.max_by_key(growth).expect("a coordinator").clone()
}

/// Prints the figures of one cut, and returns its faults.
fn play(cluster: &mut Powered, number: u32) -> Vec<String> {
    let (id, before, mut confirmed) = (
        format!("cut-{number}"),
        cluster.logs(),
        Confirmed::default(),
    );
    cluster.client(&["start", &id, TOPICS]);
    cluster.client(&["repeat", &id, &format!("{id}/")]);
    confirmed.until_more(cluster);
    cluster.until_in_sync();
    let flushed = cluster.logs();
    if number % 3 == 2 {
        cluster.move_coordinator(&coordinator(&before, &flushed));
    }
    confirmed.until_more(cluster);
    let written = cluster.cut_power(&flushed);
    confirmed.collect(cluster);
    let offset = cluster.until_led(&[]).high_watermark;
    let ColdStart { writes, failovers } = cluster.cold_start(TOPICS);
    let (load, shortened) = (load_average(), cluster.shortened(&written));
    let mut faults = Vec::new();
    let aborted = cluster.free_transactions();
    let blocked = cluster.blocked(TOPICS);
    if aborted.is_err() || !blocked.is_empty() {
        faults.push(format!(
            "{blocked:?} stay blocked after the guide: {aborted:?}"
        ));
    }
    let (messages, commits) = (
        confirmed.lost_messages(cluster),
        confirmed.lost_commits(cluster),
    );
    println!(
        "cut {number}: first write {:.1?}, to all partitions {:.1?}, {failovers} failovers, lost \
         {messages} of {} messages and {commits} of {} commits, {} aborts, load {load}, \
         shortened: {shortened:?}",
        writes[0],
        writes[PARTITIONS - 1],
        confirmed.messages.len(),
        confirmed.commits.len(),
        aborted.unwrap_or_default().len(),
    );
    if Kind::under_test() == Kind::Kraftd {
        faults.extend(endings::judge(cluster, offset, &shortened));
    }
    if shortened.is_empty() && messages + commits > 0 {
        faults.push("messages are missing, although no log has lost replicated records".to_owned());
    }
    faults
}

#[runs::with_suite]
fn cuts_in_a_row_lose_nothing_to_a_late_answer() {
    let count = std::env::var("ROUNDS").map_or(2, |text| text.parse().expect("a number"));
    let mut cluster = Powered::launch(Kind::under_test(), &[]);
    for (topic, min_isr) in TOPICS.split(',').zip(1..) {
        let setting = format!("min.insync.replicas={min_isr}");
        cluster.create(topic, REPLICAS, &[&setting]);
    }
    let (_burners, mut failed) = (burners(), BTreeSet::new());
    for number in 1..=count {
        for fault in play(&mut cluster, number) {
            println!("cut {number} FAILED: {fault}");
            failed.insert(number);
        }
    }
    assert!(failed.is_empty(), "the cuts {failed:?} have failed");
}
