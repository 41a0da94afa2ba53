//! Controllers that are behind the beginning of the leader's log, or that have nothing, catch up by
//! FetchSnapshot, from kraftd and from Java.
//!
//! Limits are so small that this takes seconds. Java checks retention once a minute, so the tests
//! wait only for kraftd's log start to advance. An empty replica gets a snapshot anyway.

use std::fs;
use std::time::Duration;

use super::faults::Fault;
use super::{Cluster, JAVA};
use crate::harness::{Kind, Quorum, SMALL_LOG, Voters, rows, until};

/// FetchSnapshot, by its API key.
const FETCH_SNAPSHOT: i16 = 59;
/// Includes Java's retention check.
const TIMEOUT: Duration = Duration::from_secs(120);

#[runs::in_ci]
fn lagging_wiped_and_new_controllers_catch_up_by_snapshot() {
    let scenarios = rows(&[in_mixed_quorum as fn()], &[observers_of_kraftd]);
    scenarios.iter().for_each(|scenario| scenario());
}

fn in_mixed_quorum() {
    let kraftd = Kind::under_test();
    let kinds = [kraftd, kraftd, JAVA];
    let mut cluster = Cluster::start(Voters::Static, &kinds, &SMALL_LOG, "4.4.0");
    let java = 3;
    let leader = cluster.until_leads_anew(kraftd);
    let wiped = 3 - leader;
    // While it is cut off, the leader deletes the records that it lacks.
    cluster.quorum.network.cut(java);
    cluster.until_log_moved_on(leader);
    cluster.expect_snapshot_fetched(java, leader, |quorum| quorum.network.heal());
    let wipe = |quorum: &mut Quorum| {
        quorum.kill(wiped);
        quorum.wipe(wiped);
        quorum.start(wiped);
    };
    cluster.expect_snapshot_fetched(wiped, leader, wipe);
    let leader = cluster.until_leads(JAVA);
    cluster.expect_snapshot_fetched(wiped, leader, wipe);
    cluster.expect_snapshot_fetched(4, leader, |quorum| {
        assert_eq!(quorum.start_observer(kraftd), 4);
    });
    cluster.verify();
}

fn observers_of_kraftd() {
    let kraftd = Kind::under_test();
    let mut cluster = Cluster::start(Voters::Dynamic, &[kraftd; 3], &SMALL_LOG, "4.4.0");
    let leader = cluster.until_leads_anew(kraftd);
    cluster.until_log_moved_on(leader);
    for (kind, observer) in [(kraftd, 4), (JAVA, 5)] {
        cluster.expect_snapshot_fetched(observer, leader, |quorum| {
            assert_eq!(quorum.start_observer(kind), observer);
        });
    }
    cluster.verify();
}

impl Cluster {
    /// Forces a failover, then waits for a leader of this kind. The first leader served a snapshot
    /// to the broker, and kraftd deletes nothing for a minute after that.
    #[track_caller]
    fn until_leads_anew(&mut self, kind: Kind) -> i32 {
        let first = self.quorum.until_led(&[]).leader;
        self.lose_leader(first, Fault::CutOff, kind);
        self.until_leads(kind)
    }

    /// Waits until the leader's log begins above what is committed now.
    #[track_caller]
    fn until_log_moved_on(&mut self, leader: i32) {
        let committed = self.quorum.until_led(&[]).high_watermark;
        let dir = self.quorum.metadata_dir(leader);
        until("the leader's log begins later", TIMEOUT, || {
            let entries = fs::read_dir(&dir).expect("a metadata directory");
            let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
            let bases = names.filter_map(|name| name.strip_suffix(".log")?.parse::<i64>().ok());
            bases.min().is_some_and(|base| base > committed)
        });
    }

    /// Checks that a node catches up by a snapshot from the leader after `action`.
    #[track_caller]
    fn expect_snapshot_fetched(&mut self, node: i32, leader: i32, action: impl Fn(&mut Quorum)) {
        let requests = |quorum: &Quorum| quorum.network.requests(node, leader, FETCH_SNAPSHOT);
        let before = requests(&self.quorum);
        action(&mut self.quorum);
        self.quorum.until_caught_up();
        let fetched = requests(&self.quorum) - before;
        assert!(fetched > 0, "{node} fetched no snapshot from {leader}");
        self.until_more_work(2);
    }
}
