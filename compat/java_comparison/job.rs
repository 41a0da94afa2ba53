//! A producer of numbers, a job that copies them in transactions, and the check of the copy.

use std::collections::BTreeSet;
use std::path::Path;

use super::terms::TIMEOUT;
use crate::harness::{Driver, until};

/// The source and the target.
pub(super) const TOPICS: [&str; 2] = ["numbered", "copied"];
pub(super) const PARTITIONS: usize = 3;
/// The new messages that show that the job works.
const PROGRESS: usize = 10 * PARTITIONS;

/// Dropping it ends the clients.
pub(super) struct Job {
    driver: Driver,
    brokers: String,
}

impl Job {
    /// `file` is a free path for the settings of the clients.
    pub(super) fn start(brokers: String, file: &Path) -> Self {
        let (mut driver, count) = (Driver::start(), PARTITIONS.to_string());
        std::fs::write(file, "isolation.level=read_committed").expect("a writable directory");
        driver.job(&["clients", &file.display().to_string()]);
        driver.job(&["numbered", &brokers, TOPICS[0], &count, "100"]);
        driver.job(&["copy", &brokers, TOPICS[0], &count, TOPICS[1]]);
        let mut job = Self { driver, brokers };
        job.expect_exactly_once();
        job
    }

    /// The count of sent messages. The producer gives up none, so each must arrive.
    fn sent(&mut self) -> usize {
        let lines = self.driver.job(&["numbered-report"]);
        assert_eq!(lines.iter().find(|it| it.starts_with("failure")), None);
        let sent = lines
            .iter()
            .find_map(|it| it.strip_prefix("sent ")?.parse().ok());
        sent.expect("a count")
    }

    /// Waits until the copy has all messages so far and some later ones. Returns a report.
    pub(super) fn expect_exactly_once(&mut self) -> String {
        let (wanted, count) = (self.sent() + PROGRESS, PARTITIONS.to_string());
        let mut read = BTreeSet::new();
        until("the job has copied new messages", TIMEOUT, || {
            self.sent();
            // The numbers go to the partitions in turn.
            let mut next: [usize; PARTITIONS] = std::array::from_fn(|index| index);
            for line in self
                .driver
                .job(&["numbered-read", &self.brokers, TOPICS[1], &count])
            {
                let words =
                    Vec::from_iter(line.split(' ').map_while(|it| it.parse::<usize>().ok()));
                let (partition, number) = (words[0], words[2]);
                assert_eq!(
                    number, next[partition],
                    "lost, doubled or reordered: {line}"
                );
                next[partition] += PARTITIONS;
                read.insert(number);
            }
            next.iter().all(|it| *it >= wanted)
        });
        let report = self.driver.job(&["copy-report"]).concat();
        format!("{} messages, each read once; {report}", read.len())
    }
}
