//! Controllers that are behind the beginning of the leader's log, or that have nothing, catch up by
//! FetchSnapshot, from kraftd and from Java.
//!
//! Limits are so small that this takes seconds. Java checks retention once a minute, so the tests
//! wait only for kraftd's log start to advance. An empty replica gets a snapshot anyway.

use std::fs;
use std::time::Duration;

use super::faults::Fault;
use super::{JAVA, Loaded};
use crate::harness::{Builder, Cluster, Kind, SMALL_LOG, Voters, rows, until};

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
    let builder = Builder::quorum(Voters::Static, &kinds).controller_lines(&SMALL_LOG);
    let mut cluster = Loaded::launch(builder, "4.4.0");
    let java = 3;
    let leader = cluster.until_leads_anew(kraftd);
    let wiped = 3 - leader;
    // While it is cut off, the leader deletes the records that it lacks.
    cluster.network.cut(java);
    cluster.until_log_moved_on(leader);
    cluster.expect_snapshot_fetched(java, leader, |cluster| cluster.network.heal());
    let wipe = |cluster: &mut Cluster| {
        cluster.kill(wiped);
        cluster.wipe(wiped);
        cluster.start(wiped);
    };
    cluster.expect_snapshot_fetched(wiped, leader, wipe);
    let leader = cluster.until_leads(JAVA);
    cluster.expect_snapshot_fetched(wiped, leader, wipe);
    cluster.expect_snapshot_fetched(4, leader, |cluster| {
        assert_eq!(cluster.start_observer(kraftd), 4);
    });
    cluster.verify();
}

fn observers_of_kraftd() {
    let kraftd = Kind::under_test();
    let builder = Builder::quorum(Voters::Dynamic, &[kraftd; 3]).controller_lines(&SMALL_LOG);
    let mut cluster = Loaded::launch(builder, "4.4.0");
    let leader = cluster.until_leads_anew(kraftd);
    cluster.until_log_moved_on(leader);
    for (kind, observer) in [(kraftd, 4), (JAVA, 5)] {
        cluster.expect_snapshot_fetched(observer, leader, |cluster| {
            assert_eq!(cluster.start_observer(kind), observer);
        });
    }
    cluster.verify();
}

impl Loaded {
    /// Forces a failover, then waits for a leader of this kind. The first leader served a snapshot
    /// to the broker, and kraftd deletes nothing for a minute after that.
    #[track_caller]
    fn until_leads_anew(&mut self, kind: Kind) -> i32 {
        let first = self.leader();
        self.lose_leader(first, Fault::CutOff, kind);
        self.until_leads(kind)
    }

    /// Waits until the leader's log begins above what is committed now.
    #[track_caller]
    fn until_log_moved_on(&mut self, leader: i32) {
        let committed = self.until_led(&[]).high_watermark;
        let dir = self.metadata_dir(leader);
        until("the leader's log begins later", TIMEOUT, || {
            let entries = fs::read_dir(&dir).expect("a metadata directory");
            let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
            let bases = names.filter_map(|name| name.strip_suffix(".log")?.parse::<i64>().ok());
            bases.min().is_some_and(|base| base > committed)
        });
    }

    /// Checks that a node catches up by a snapshot from the leader after `action`.
    #[track_caller]
    fn expect_snapshot_fetched(&mut self, node: i32, leader: i32, action: impl Fn(&mut Cluster)) {
        let requests = |cluster: &Cluster| cluster.network.requests(node, leader, FETCH_SNAPSHOT);
        let before = requests(self);
        action(self);
        self.until_caught_up();
        let fetched = requests(self) - before;
        assert!(fetched > 0, "{node} fetched no snapshot from {leader}");
        self.until_more_work(2);
    }
}
