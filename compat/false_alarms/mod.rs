//! Ordinary operations, with the default timeouts, while the page of each kraftd voter and of an
//! observer is read. No finding may be false. `disturbed.rs` adds a fault to such an operation.

mod disturbed;
mod pages;

use std::time::Duration;

use self::pages::{Pages, TIMEOUT};
use crate::harness::{Builder, Cluster, Kind, Voters, finding, hold, release, until};

const BROKERS: [i32; 3] = [101, 102, 103];
const NEW_BROKER: i32 = 104;
/// Longer than any silence that the checks of the quorum tolerate.
const DOWNTIME: Duration = Duration::from_secs(7);

/// What is true of a quorum while one of its voters stops or starts.
const OF_VOTER_RESTART: [&str; 7] = [
    "no-leader",
    "stale",
    "not-ready",
    "unreachable",
    "lag",
    "other-leader",
    "broker-unconfirmed",
];
const OF_BROKER_RESTART: [&str; 2] = ["broker-down", "replica-lagging"];

fn quorum(voters: Voters, kinds: [Kind; 3], brokers: &[i32]) -> Builder {
    Builder::quorum(voters, &kinds)
        .without_proxies()
        .default_timeouts()
        .http()
        .brokers(release(), brokers)
}

#[runs::in_ci]
fn first_start_and_restart_of_the_controllers() {
    let mut cluster = quorum(Voters::Dynamic, [Kind::Kraftd; 3], &BROKERS[..1]).build();
    let mut pages = first_start(&mut cluster);
    restart_controllers(&mut cluster, &mut pages);
}

#[runs::in_long_form]
fn all_operations_under_kraftd() {
    play_all(Voters::Dynamic, [Kind::Kraftd; 3]);
}

#[runs::in_long_form]
fn all_operations_in_a_mixed_quorum() {
    let java = Kind::Java(release());
    play_all(Voters::Static, [Kind::Kraftd, java, java]);
}

#[runs::in_long_form]
fn all_operations_under_java() {
    play_all(Voters::Static, [Kind::Java(release()); 3]);
}

fn play_all(voters: Voters, kinds: [Kind; 3]) {
    let mut cluster = quorum(voters, kinds, &BROKERS).build();
    let mut pages = first_start(&mut cluster);

    let replicas = "101,102,103;102,103,101;103,101,102";
    cluster.create("orders", replicas, &["min.insync.replicas=2"]);
    cluster.job("producers", &["orders", "3", "50", "all"]);
    pages.expect_only("a new topic", &[]);

    restart_controllers(&mut cluster, &mut pages);
    restart_brokers(&mut cluster, &mut pages);
    add_broker(&mut cluster, &mut pages);
}

/// The first voter waits alone for a while, as when an operator starts one after the other.
fn first_start(cluster: &mut Cluster) -> Pages {
    let mut pages = Pages::of_voters(cluster);

    let controllers = cluster.controllers();
    cluster.launch_nodes(&controllers[..1]);
    hold(DOWNTIME);
    for id in &controllers[1..] {
        cluster.launch_nodes(&[*id]);
    }
    cluster.until_led(&[]);

    pages.add_observer(cluster);
    cluster.launch_nodes(&cluster.brokers());

    let of_first_start = ["recovering", "no-broker-registered", "broker-down"];
    let true_findings = [&OF_VOTER_RESTART[..], &of_first_start].concat();
    pages.expect_only("the first start", &true_findings);
    pages
}

/// Does not wait between two nodes for longer than `can-stop` asks. The leader stops first, so
/// that its successor must hand over too.
fn restart_controllers(cluster: &mut Cluster, pages: &mut Pages) {
    let mut controllers = cluster.controllers();
    let leader = cluster.leader();
    controllers.sort_by_key(|id| *id != leader);

    for id in controllers {
        stop_when_allowed(cluster, id);
        hold(DOWNTIME);
        cluster.start(id);
    }
    pages.expect_only("the restart of the controllers", &OF_VOTER_RESTART);
}

fn restart_brokers(cluster: &mut Cluster, pages: &mut Pages) {
    for id in BROKERS {
        stop_when_allowed(cluster, id);
        cluster.start(id);
    }
    pages.expect_only("the restart of the brokers", &OF_BROKER_RESTART);
}

fn stop_when_allowed(cluster: &mut Cluster, id: i32) {
    let answer = cluster.kraftd(&["can-stop", "--node", &id.to_string(), "--wait", "3m"]);
    assert_eq!(answer.code, Some(0), "{answer:?}");
    cluster.stop(id);
}

/// The new replica stands still after each fetch, for longer than a stuck one would be tolerated.
fn add_broker(cluster: &mut Cluster, pages: &mut Pages) {
    let throttled = "follower.replication.throttled.replicas=*";
    cluster.create("moved", "102,103", &[throttled]);
    cluster.job("produce", &["moved", "300000", "plain"]);

    cluster.add_broker(NEW_BROKER, release());
    cluster.launch_nodes(&[NEW_BROKER]);
    pages.expect_only("the start of a new broker", &["broker-down"]);

    let rate = "follower.replication.throttled.rate";
    cluster.job("alter", &["BROKER", "104", &format!("{rate}=10000")]);
    cluster.job("reassign", &["moved", "0", "102,104"]);
    hold(Duration::from_secs(45));
    pages.until_all("the reassignment", |status| {
        finding(status, "reassigning").is_some()
    });

    cluster.job("alter", &["BROKER", "104", rate]);
    until("the end of the reassignment", TIMEOUT, || {
        cluster.document(&["status"])["partitions"]["reassigning"] == 0
    });
    pages.expect_only("a throttled reassignment", &[]);
}
