//! Scenes that resemble a sick broker, in which `failover` must fence and demote no broker.

use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use rustix::process::Signal;

use super::load::{Load, ONE};
use super::scene::{Scene, burners, last, play};
use super::site::{Access, BROKERS, Fault, Site, TIMEOUT, VICTIM, WITNESS};
use crate::harness::{hold, until};

/// About 9 MB. A follower fetches 1 MB at a time.
const BACKLOG: &str = "300000";

#[runs::in_own_target]
fn no_broker_is_removed_wrongly() {
    let under_load = |name, steps: fn(&mut Site)| {
        Scene::new(name, Access::Login, move |site| {
            expect_no_removal(site, steps)
        })
    };
    let followers = |name, access, fault| {
        Scene::new(name, access, move |site| hang_both_followers(site, fault))
    };
    let scenes = vec![
        Scene::new("well/idle", Access::Login, idle),
        under_load("well/pause", pause),
        under_load("well/slow-disks", slow_disks),
        under_load("well/metadata-log", hang_metadata_log),
        under_load("well/new-controller", new_controller),
        under_load("well/throttle", throttle),
        Scene::new("well/catch-up", Access::Login, catch_up),
        followers("followers/files", Access::Login, Fault::HungFiles),
        followers("followers/disks", Access::Login, Fault::HungDisk),
        followers("followers/unqueried", Access::Blind, Fault::HungFiles),
        under_load("starved", starve),
        // Last, because the partitions stay.
        under_load("well/new-partitions", new_partitions),
    ];
    play(scenes, |name| {
        !["followers/disks", "followers/unqueried"].contains(&name)
    });
}

fn expect_no_removal(site: &mut Site, steps: impl FnOnce(&mut Site)) -> String {
    site.set_action("failover");
    let (mut load, offset) = (Load::start(site, ONE), site.commit_offset());
    steps(site);
    load.until_writes(site);
    let outcome = load.finish(site);
    assert_eq!(site.removed(offset), [0; 0], "{:#?}", site.warnings());
    outcome.to_string()
}

fn idle(site: &mut Site) -> String {
    site.set_action("failover");
    let offset = site.commit_offset();
    Load::start(site, ONE).finish(site);
    last(12, 60);
    // The first messages after the silence put each follower behind for a moment.
    let figures = expect_no_removal(site, |_| last(2, 10));
    assert_eq!(site.removed(offset), [0; 0], "{:#?}", site.warnings());
    figures
}

/// Begins at a heartbeat; otherwise the session could end, under any controller.
fn pause(site: &mut Site) {
    let leader = site.quorum.until_led(&[]).leader;
    let network = site.quorum.network.clone();
    let heartbeats = || network.requests(VICTIM, leader, ApiKey::BrokerHeartbeat as i16);
    let before = heartbeats();
    until("a heartbeat", TIMEOUT, || heartbeats() > before);
    // The broker plans its next heartbeat only once it has the response.
    hold(Duration::from_millis(200));
    site.inject(VICTIM, Fault::Frozen);
    last(8, 8);
    site.brokers[VICTIM].signal(Signal::CONT);
    last(3, 15);
}

fn slow_disks(site: &mut Site) {
    for id in BROKERS {
        site.delay_files(id, "", Some(1_000));
    }
    for id in site.quorum.ids() {
        site.quorum.machine(id).slow_disk(200);
    }
    last(15, 60);
}

fn hang_metadata_log(site: &mut Site) {
    site.delay_files(VICTIM, "__cluster_metadata", None);
    last(15, 60);
    let view = site.quorum.until_led(&[]);
    let is_behind = |(id, end): &(i32, i64)| *id == VICTIM && end + 10 < view.high_watermark;
    assert!(view.observers.iter().any(is_behind), "no fault: {view:?}");
}

fn new_controller(site: &mut Site) {
    site.fail_over();
    last(12, 30);
}

/// The new replica stands still for longer than a session after each fetch.
fn throttle(site: &mut Site) {
    let rate = "follower.replication.throttled.rate";
    site.job(
        "create-assigned",
        &[
            "moved",
            "102,103",
            "follower.replication.throttled.replicas=*",
        ],
    );
    site.until_in_sync("moved");
    site.job("produce", &["moved", BACKLOG, "plain"]);
    site.job("alter", &["BROKER", "101", &format!("{rate}=10000")]);
    site.job("reassign", &["moved", "0", "102,101"]);
    last(15, 60);
    until("the reassignment lasts", TIMEOUT, || {
        site.partitions(WITNESS, "moved")
            .is_some_and(|it| it[0].replica_nodes.len() == 3)
    });
    site.job("alter", &["BROKER", "101", rate]);
    site.until_in_sync("moved");
}

/// The thread that copies the backlog also serves partitions that are in sync again.
fn catch_up(site: &mut Site) -> String {
    site.job("create-assigned", &["backlog", "102,103,101"]);
    site.until_in_sync("backlog");
    site.brokers[VICTIM].stop();
    site.job("produce", &["backlog", BACKLOG, "plain"]);
    expect_no_removal(site, |site| {
        site.delay_files(VICTIM, "backlog-0/00000000000000000000.log", Some(2_000));
        site.restart(VICTIM);
        site.until_in_sync("backlog");
    })
}

/// While the broker creates the logs, it applies no metadata and does not follow a later topic.
fn new_partitions(site: &mut Site) {
    site.job("create-assigned", &["many", &["101"; 2_000].join(";")]);
    site.job("create-assigned", &["later", "102,103,101;103,102,101"]);
    site.job("produce", &["later", "10", "plain"]);
    site.until_in_sync("later");
    last(5, 30);
}

fn starve(_: &mut Site) {
    let _burners = burners();
    last(15, 900);
}

/// Broker 101 is well, and asks for the same ISR as an unreachable leader within 45 s.
fn hang_both_followers(site: &mut Site, fault: Fault) -> String {
    site.set_action("failover");
    let (mut load, offset) = (Load::start(site, ONE), site.commit_offset());
    site.inject(102, fault);
    site.inject(103, fault);
    let number = load.next_number(site);
    last(25, 80);
    assert!(!load.has_written(site, number), "no fault");
    site.heal();
    load.until_writes(site);
    let outcome = load.finish(site);
    let (elections, removed) = (site.elections(offset), site.removed(offset));
    let has_kept = elections.iter().all(|(partition, _)| *partition > 1);
    assert!(
        has_kept && !removed.contains(&101),
        "{elections:?} {:#?}",
        site.warnings()
    );
    format!("fenced or demoted: {removed:?}; {outcome}")
}
