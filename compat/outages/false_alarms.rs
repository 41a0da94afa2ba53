//! Scenarios that resemble a sick broker, in which `failover` must fence and demote no broker.

use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use super::faulty::{Access, BROKERS, Fault, Faulty, TIMEOUT, VICTIM, WITNESS};
use super::load::{Load, ONE};
use super::scenario::{Scenario, burners, last};
use crate::harness::{hold, until};

/// About 9 MB. A follower fetches 1 MB at a time.
const BACKLOG: &str = "300000";

pub(super) fn scenarios() -> Vec<Scenario> {
    let under_load = |name, steps: fn(&mut Faulty)| {
        Scenario::new(name, Access::Login, move |cluster| {
            expect_no_removal(cluster, steps)
        })
    };
    let followers = |name, access, fault| {
        Scenario::new(name, access, move |cluster| {
            hang_both_followers(cluster, fault)
        })
    };
    vec![
        Scenario::new("well/idle", Access::Login, idle),
        under_load("well/pause", pause),
        under_load("well/slow-disks", slow_disks),
        under_load("well/metadata-log", hang_metadata_log),
        under_load("well/new-controller", new_controller),
        under_load("well/throttle", throttle),
        Scenario::new("well/catch-up", Access::Login, catch_up),
        followers("followers/files", Access::Login, Fault::HungFiles),
        followers("followers/disks", Access::Login, Fault::HungDisk),
        followers("followers/unqueried", Access::Blind, Fault::HungFiles),
        under_load("starved", starve),
        // Last, because the partitions stay.
        under_load("well/new-partitions", new_partitions),
    ]
}

fn expect_no_removal(cluster: &mut Faulty, steps: impl FnOnce(&mut Faulty)) -> String {
    cluster.set_action("failover");
    let (mut load, offset) = (Load::start(cluster, ONE), cluster.commit_offset());
    steps(cluster);
    load.until_writes(cluster);
    let outcome = load.finish(cluster);
    assert_eq!(cluster.removed(offset), [0; 0], "{:#?}", cluster.warnings());
    outcome.to_string()
}

fn idle(cluster: &mut Faulty) -> String {
    cluster.set_action("failover");
    let offset = cluster.commit_offset();
    Load::start(cluster, ONE).finish(cluster);
    last(12, 60);
    // The first messages after the silence put each follower behind for a moment.
    let figures = expect_no_removal(cluster, |_| last(2, 10));
    assert_eq!(cluster.removed(offset), [0; 0], "{:#?}", cluster.warnings());
    figures
}

/// Begins at a heartbeat; otherwise the session could end, under any controller.
fn pause(cluster: &mut Faulty) {
    let leader = cluster.leader();
    let network = cluster.network.clone();
    let heartbeats = || network.requests(VICTIM, leader, ApiKey::BrokerHeartbeat as i16);
    let before = heartbeats();
    until("a heartbeat", TIMEOUT, || heartbeats() > before);
    // The broker plans its next heartbeat only once it has the response.
    hold(Duration::from_millis(200));
    cluster.inject(VICTIM, Fault::Frozen);
    last(8, 8);
    cluster.go_on(VICTIM);
    last(3, 15);
}

fn slow_disks(cluster: &mut Faulty) {
    for id in BROKERS {
        cluster.delay_files(id, "", Some(1_000));
    }
    for id in cluster.controllers() {
        cluster.machine(id).slow_disk(200);
    }
    last(15, 60);
}

fn hang_metadata_log(cluster: &mut Faulty) {
    cluster.delay_files(VICTIM, "__cluster_metadata", None);
    last(15, 60);
    let view = cluster.until_led(&[]);
    let is_behind = |(id, end): &(i32, i64)| *id == VICTIM && end + 10 < view.high_watermark;
    assert!(view.observers.iter().any(is_behind), "no fault: {view:?}");
}

fn new_controller(cluster: &mut Faulty) {
    cluster.fail_over();
    last(12, 30);
}

/// The new replica stands still for longer than a session after each fetch.
fn throttle(cluster: &mut Faulty) {
    let rate = "follower.replication.throttled.rate";
    cluster.create(
        "moved",
        "102,103",
        &["follower.replication.throttled.replicas=*"],
    );
    cluster.until_in_sync("moved");
    cluster.job("produce", &["moved", BACKLOG, "plain"]);
    cluster.job("alter", &["BROKER", "101", &format!("{rate}=10000")]);
    cluster.job("reassign", &["moved", "0", "102,101"]);
    last(15, 60);
    until("the reassignment lasts", TIMEOUT, || {
        cluster
            .partitions(WITNESS, "moved")
            .is_some_and(|it| it[0].replica_nodes.len() == 3)
    });
    cluster.job("alter", &["BROKER", "101", rate]);
    cluster.until_in_sync("moved");
}

/// The thread that copies the backlog also serves partitions that are in sync again.
fn catch_up(cluster: &mut Faulty) -> String {
    cluster.create("backlog", "102,103,101", &[]);
    cluster.until_in_sync("backlog");
    cluster.stop(VICTIM);
    cluster.job("produce", &["backlog", BACKLOG, "plain"]);
    expect_no_removal(cluster, |cluster| {
        cluster.delay_files(VICTIM, "backlog-0/00000000000000000000.log", Some(2_000));
        cluster.restart(VICTIM);
        cluster.until_in_sync("backlog");
    })
}

/// While the broker creates the logs, it applies no metadata and does not follow a later topic.
fn new_partitions(cluster: &mut Faulty) {
    cluster.create("many", &["101"; 2_000].join(";"), &[]);
    cluster.job("create-assigned", &["later", "102,103,101;103,102,101"]);
    cluster.job("produce", &["later", "10", "plain"]);
    cluster.until_in_sync("later");
    last(5, 30);
}

fn starve(_: &mut Faulty) {
    let _burners = burners();
    last(15, 900);
}

/// Broker 101 is well, and asks for the same ISR as an unreachable leader within 45 s.
fn hang_both_followers(cluster: &mut Faulty, fault: Fault) -> String {
    cluster.set_action("failover");
    let (mut load, offset) = (Load::start(cluster, ONE), cluster.commit_offset());
    cluster.inject(102, fault);
    cluster.inject(103, fault);
    let number = load.next_number(cluster);
    last(25, 80);
    assert!(!load.has_written(cluster, number), "no fault");
    cluster.heal();
    load.until_writes(cluster);
    let outcome = load.finish(cluster);
    let (elections, removed) = (cluster.elections(offset), cluster.removed(offset));
    let has_kept = elections.iter().all(|(partition, _)| *partition > 1);
    assert!(
        has_kept && !removed.contains(&101),
        "{elections:?} {:#?}",
        cluster.warnings()
    );
    format!("fenced or demoted: {removed:?}; {outcome}")
}
