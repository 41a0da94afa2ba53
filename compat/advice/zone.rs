//! "A zone is lost" of the guide: from two voters and two racks back to three of each.

use std::collections::BTreeSet;

use serde_json::Value;

use super::REASSIGN;
use super::status::TIMEOUT;
use crate::harness::{
    Block, Builder, CLUSTER_ID, Cluster, Ended, GuideShell, Kind, OLDEST, Server, Voters, block,
    finding, free_port, mentions, release, until_finding,
};

const REMOVE_VOTER: Block = block("voters.md", "Remove a voter", 0);
const UNREGISTER_VOTER: Block = block("voters.md", "Remove a voter", 1);
const FORMAT_VOTER: Block = block("voters.md", "Add a voter", 0);
const ADD_VOTER: Block = block("voters.md", "Add a voter", 1);
const PLAN_BALANCE: Block = block("brokers.md", "Add a broker", 0);
const EXECUTE: Block = block("brokers.md", "Add a broker", 1);
const PLAN_DRAIN: Block = block("brokers.md", "Remove a broker", 0);
const UNREGISTER_BROKER: Block = block("brokers.md", "Remove a broker", 1);

const RATE: &str = "50000000";
const LOST_VOTER: i32 = 3;
const LOST_BROKER: i32 = 103;
const NEW_BROKER: i32 = 104;

const fn rack(broker: i32) -> char {
    match broker {
        100 | 101 => 'a',
        102 => 'b',
        LOST_BROKER => 'c',
        _ => 'd',
    }
}

#[runs::with_suite]
fn guide_leads_from_a_lost_zone_to_full_strength() {
    let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3])
        .brokers(release(), &[100, 101, 102, LOST_BROKER])
        .each_broker(|_, id| format!("broker.rack={}", rack(id)))
        .one_bootstrap_server()
        .launch(&[]);
    let two_in_sync = ["min.insync.replicas=2"];
    cluster.create("large", "100,102,103", &two_in_sync);
    cluster.create("urgent", "103,101,102;102,103,100", &two_in_sync);
    cluster.create("control", "100,102", &[]);
    fill(&mut cluster, "large");
    fill(&mut cluster, "control");

    cluster.kill_all(&[LOST_VOTER, LOST_BROKER]);
    for topic in ["large", "urgent"] {
        cluster.until_rows("two replicas remain", topic, |row| row.isr.len() == 2);
    }
    cluster.job("produce", &["urgent", "100", "idempotent"]);

    drain_without_third_zone(&mut cluster);
    let new_voter = replace_voter(&mut cluster);
    add_broker(&mut cluster);
    drain_with_throttle(&mut cluster);
    step(&cluster, &UNREGISTER_BROKER.text(), LOST_BROKER, &[]);
    spread_over_racks(&mut cluster);

    let voters = cluster.until_led(&[]).voters;
    let voter_ids = BTreeSet::from_iter(voters.iter().map(|(id, _)| *id));
    assert_eq!(voter_ids, [1, 2, new_voter].into());
    for topic in ["large", "urgent"] {
        cluster.until_rows("three racks are in sync", topic, |row| {
            let racks = BTreeSet::from_iter(row.isr.iter().map(|id| rack(*id)));
            row.is_all_in_sync() && racks == ['a', 'b', 'd'].into()
        });
    }
    step(&cluster, "kraftd status --wait 1m", NEW_BROKER, &[]);
    cluster.job("consume", &["urgent", "100"]);
}

/// Writes 20 MB, which a follower needs 20 fetches to copy.
fn fill(cluster: &mut Cluster, topic: &str) {
    let words = format!(
        "--topic {topic} --num-records 200 --record-size 100000 --throughput -1 --producer-props \
         bootstrap.servers={}",
        cluster.bootstrap()
    );
    let main = "org.apache.kafka.tools.ProducerPerformance";
    let output = cluster.driver.tool(main, &Vec::from_iter(words.split(' ')));
    assert_eq!(output.code, 0, "{output:?}");
}

/// A shell that works on the node `id`.
fn shell(cluster: &Cluster, id: i32, variables: &[(&str, &str)]) -> GuideShell {
    let controllers = cluster.quorum_addresses(&cluster.started_controllers());
    GuideShell::new(&cluster.path(""), &controllers, &cluster.bootstrap())
        .with("KRAFTD_BOOTSTRAP_CONTROLLER", controllers)
        .with("KRAFTD_BOOTSTRAP_SERVER", cluster.bootstrap())
        .with("CONFIG", cluster.config_path(id))
        .with("CLUSTER_ID", CLUSTER_ID)
        .with("ID", id.to_string())
        .with_all(variables)
}

#[track_caller]
fn step(cluster: &Cluster, text: &str, id: i32, variables: &[(&str, &str)]) -> Ended {
    let ended = shell(cluster, id, variables).run(text);
    println!("$ {text}\n{}{}", ended.out, ended.err);
    assert_eq!(ended.code, Some(0), "{text}: {ended:?}");
    ended
}

fn execute_without_throttle() -> String {
    EXECUTE.text().replace(&format!(" --throttle {RATE}"), "")
}

/// Waits for a finding whose text or advice has these words.
#[track_caller]
fn until_status_says(cluster: &Cluster, check: &str, words: &str) {
    let has_words = |found: &Value| mentions(found, words);
    until_finding(TIMEOUT, || cluster.document(&["status"]), check, has_words);
}

/// Only one topic takes this way, so that the other is left for the new zone.
fn drain_without_third_zone(cluster: &mut Cluster) {
    let flags = "--topic urgent --disable-rack-aware --drain";
    let plan = PLAN_DRAIN.text().replace("--drain", flags);
    let folder = [("PLAN", "urgent")];
    step(cluster, &plan, LOST_BROKER, &folder);
    step(cluster, &execute_without_throttle(), LOST_BROKER, &folder);
    cluster.until_rows("three replicas", "urgent", |row| row.isr.len() == 3);
}

fn replace_voter(cluster: &mut Cluster) -> i32 {
    let directory_id = cluster.directory_id(LOST_VOTER);
    let directory = [("DIRECTORY_ID", &*directory_id)];
    step(cluster, &REMOVE_VOTER.text(), LOST_VOTER, &directory);
    if release() != OLDEST {
        step(cluster, &UNREGISTER_VOTER.text(), LOST_VOTER, &[]);
    }

    let id = cluster.add_observer(Kind::Kraftd);
    cluster.node_mut(id).http_port = Some(free_port());
    cluster.config(id);
    step(cluster, &FORMAT_VOTER.text(), id, &[]);
    cluster.start(id);
    let http = cluster.http_address(id);
    step(cluster, &ADD_VOTER.text(), id, &[("HTTP", &http)]);
    id
}

fn add_broker(cluster: &mut Cluster) {
    cluster.add_broker(NEW_BROKER, release());
    cluster.add_to(NEW_BROKER, &format!("broker.rack={}", rack(NEW_BROKER)));
    cluster.launch_nodes(&[NEW_BROKER]);
    until_status_says(cluster, "broker-down", "`kraftd plan --drain 103`");
}

fn drain_with_throttle(cluster: &mut Cluster) {
    let folder = [("PLAN", "drain")];
    let summary = step(cluster, &PLAN_DRAIN.text(), LOST_BROKER, &folder).err;
    let commands = summary.lines().filter(|line| line.contains("| xargs"));
    let [set_rates, list_replicas] = Vec::from_iter(commands)[..] else {
        panic!("no throttle: {summary}");
    };
    step(cluster, &set_rates.replace(RATE, "1000"), LOST_BROKER, &[]);
    step(cluster, list_replicas, LOST_BROKER, &[]);

    let mut command = shell(cluster, LOST_BROKER, &folder).command(&execute_without_throttle());
    let mut execution = Server::start("reassign", &mut command);
    until_status_says(cluster, "reassigning", "with a throttle of 1,000 bytes/s");

    // A copy of the same size, between the same brokers, starts later and ends first.
    cluster.job("reassign", &["control", "0", "100,102,104"]);
    cluster.until_rows("the control is copied", "control", |row| row.isr.len() == 3);
    let running = cluster.tool(REASSIGN, &["--list"]);
    assert!(running.contains("large-0"), "{running}");

    until_status_says(cluster, "broker-down", "All its replicas are leaving");
    assert_eq!(cluster.kraftd(&["plan", "--drain=103"]).code, Some(2));
    let removal = cluster.kraftd(&["can-stop", "--node=103", "--remove"]);
    assert!(removal.out.contains("1 replica is leaving"), "{removal:?}");

    step(cluster, set_rates, LOST_BROKER, &[]);
    assert_eq!(execution.until_ends().code(), Some(0));
    until_status_says(cluster, "rack-spread", "urgent-0, urgent-1");
    let status = cluster.document(&["status"]);
    for check in ["reassigning", "broker-throttle", "topic-throttle"] {
        assert_eq!(finding(&status, check), None);
    }
}

fn spread_over_racks(cluster: &mut Cluster) {
    until_status_says(cluster, "rack-spread", "`kraftd plan --balance`");
    let folder = [("PLAN", "balance")];
    step(cluster, &PLAN_BALANCE.text(), NEW_BROKER, &folder);
    step(cluster, &EXECUTE.text(), NEW_BROKER, &folder);
    assert_eq!(finding(&cluster.document(&["status"]), "rack-spread"), None);
}
