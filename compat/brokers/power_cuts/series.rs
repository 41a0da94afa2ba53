//! `CUTS` power cuts in a row under a transactional producer, with Kafka's default settings.

use std::collections::BTreeSet;

use super::endings;
use super::site::{ColdStart, Logs, STATE, Site, TIMEOUT};
use crate::brokers::outages::{burners, load_average};
use crate::harness::{Kind, until};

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
    fn collect(&mut self, site: &mut Site) {
        for line in site.client(&["report"]) {
            match line.split_once(' ') {
                Some(("acknowledged", message)) => self.messages.extend([message.to_owned()]),
                Some(("committed", value)) => self.commits.push(value.to_owned()),
                _ => panic!("the producer reports: {line}"),
            }
        }
    }

    fn until_more(&mut self, site: &mut Site) {
        self.collect(site);
        let wanted = self.commits.len() + COMMITS;
        until("more commits", TIMEOUT, || {
            self.collect(site);
            self.commits.len() >= wanted
        });
    }

    fn lost_messages(&self, site: &mut Site) -> usize {
        let read = BTreeSet::from_iter(site.client(&["read", TOPICS, "read_uncommitted"]));
        self.messages.difference(&read).count()
    }

    /// The committed transactions that a consumer does not get from every partition.
    fn lost_commits(&self, site: &mut Site) -> usize {
        let read = site.client(&["read", TOPICS, "read_committed"]);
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
fn play(site: &mut Site, number: u32) -> Vec<String> {
    let (id, before, mut confirmed) = (format!("cut-{number}"), site.logs(), Confirmed::default());
    site.client(&["start", &id, TOPICS]);
    site.client(&["repeat", &id, &format!("{id}/")]);
    confirmed.until_more(site);
    site.until_in_sync();
    let flushed = site.logs();
    if number % 3 == 2 {
        site.move_coordinator(&coordinator(&before, &flushed));
    }
    confirmed.until_more(site);
    let written = site.cut_power(&flushed);
    confirmed.collect(site);
    let offset = site.quorum.until_led(&[]).high_watermark;
    let ColdStart { writes, failovers } = site.cold_start(TOPICS);
    let (load, shortened) = (load_average(), site.shortened(&written));
    let mut faults = Vec::new();
    let aborted = site.free_transactions();
    let blocked = site.blocked(TOPICS);
    if aborted.is_err() || !blocked.is_empty() {
        faults.push(format!(
            "{blocked:?} stay blocked after the guide: {aborted:?}"
        ));
    }
    let (messages, commits) = (confirmed.lost_messages(site), confirmed.lost_commits(site));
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
        faults.extend(endings::judge(site, offset, &shortened));
    }
    if shortened.is_empty() && messages + commits > 0 {
        faults.push("messages are missing, although no log has lost replicated records".to_owned());
    }
    faults
}

#[runs::in_own_target]
fn cuts_in_a_row_lose_nothing_to_a_late_answer() {
    let count = std::env::var("CUTS").map_or(2, |text| text.parse().expect("a number"));
    let mut site = Site::start(Kind::under_test(), &[]);
    for (topic, min_isr) in TOPICS.split(',').zip(1..) {
        site.create(topic, REPLICAS, min_isr);
    }
    let (_burners, mut failed) = (burners(), BTreeSet::new());
    for number in 1..=count {
        for fault in play(&mut site, number) {
            println!("cut {number} FAILED: {fault}");
            failed.insert(number);
        }
    }
    assert!(failed.is_empty(), "the cuts {failed:?} have failed");
}
