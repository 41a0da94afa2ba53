//! Three real brokers fail and return under the controller that is tested. Their leaders must move,
//! and an operator follows kraftd's advice.

mod access;
mod cluster;
mod crashes;
mod disks;
mod guard;
mod leaders;
mod maintenance;
mod remedies;
mod settings;
mod status;
mod undo;
mod unseen;
mod zone;

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use self::cluster::{SESSION, builder};
use crate::harness::{CONTROLLER, Cluster, Kind, SHUTDOWN_GRANTED, is_full, until};

const ELECT: &str = "org.apache.kafka.tools.LeaderElectionCommand";
const REASSIGN: &str = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand";
const AUTHORIZER: &str = "super.users=User:ANONYMOUS\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const RECORDS: &str = "600";

/// Replicas of six partitions; each broker is the preferred leader of two.
const MOVES: &str = "2,3,4;3,4,2;4,2,3;2,4,3;3,2,4;4,3,2";

#[runs::in_ci]
fn leaders_move_when_brokers_fail_and_return() {
    let mut cluster = builder(Kind::under_test(), &[2, 3, 4]).launch(&[]);
    elect_from_elr_or_uncleanly(&mut cluster);
    cluster.create("moves", MOVES, &[]);
    cluster.create("half", "3,4", &[]);
    cluster.job("produce", &["moves", RECORDS, "idempotent"]);
    cluster.job("produce", &["half", RECORDS, "idempotent"]);

    shut_down_broker(&mut cluster);
    cancel_move_to_dead_broker(&mut cluster);
    cluster.start(2);
    all_in_sync(&mut cluster, "moves");
    move_partition(&mut cluster);
    elect_preferred_leaders(&mut cluster);
    // By default, only `quorum::messages` waits for the session of a killed leader.
    if is_full() {
        kill_broker(&mut cluster);
    }
    lose_log_directory(&mut cluster);
    rebalance_leaders(&mut cluster);

    for topic in ["moves", "elr"] {
        cluster.job("consume", &[topic, RECORDS]);
    }
}

fn elect_from_elr_or_uncleanly(cluster: &mut Cluster) {
    let two_in_sync = "min.insync.replicas=2";
    cluster.create("elr", "2,3,4", &[two_in_sync]);
    cluster.create("asked", "2,4", &[]);
    cluster.create("allowed", "2,4", &[]);
    cluster.job("produce", &["elr", RECORDS, "idempotent"]);

    cluster.stop(4);
    // Two in-sync replicas are sufficient, so the third is not added to the ELR.
    cluster.until_rows("4 leaves the ISR", "elr", |row| {
        row.isr == [2, 3] && row.elr.is_empty()
    });
    cluster.stop(3);
    cluster.until_rows("3 stays eligible", "elr", |row| {
        row.isr == [2] && row.elr == [3] && row.leader == Some(2)
    });
    cluster.stop(2);

    cluster.start(4);
    cluster.until_rows("no replica is in sync", "elr", |row| {
        row.leader.is_none() && row.isr.is_empty() && row.elr == [2, 3]
    });
    for topic in ["asked", "allowed"] {
        cluster.until_rows("2 alone is eligible", topic, |row| {
            row.leader.is_none() && row.elr == [2]
        });
    }
    let args = [
        "--election-type",
        "unclean",
        "--topic",
        "asked",
        "--partition",
        "0",
    ];
    let output = cluster.tool(ELECT, &args);
    assert!(
        output.contains("Successfully completed leader election (UNCLEAN) for partitions asked-0"),
        "{output}"
    );
    cluster.until_rows("4 leads asked", "asked", |row| {
        row.leader == Some(4) && row.isr == [4] && row.elr.is_empty()
    });
    let allow = "unclean.leader.election.enable=true";
    cluster.job("alter", &["TOPIC", "allowed", allow]);
    cluster.until_rows("4 leads allowed", "allowed", |row| {
        row.leader == Some(4) && row.isr == [4]
    });
    let rows = cluster.rows("elr").expect("broker 4 runs");
    assert!(rows[0].leader.is_none(), "4 is not eligible: {rows:?}");

    cluster.start(3);
    cluster.until_rows("3 is elected from the ELR", "elr", |row| {
        row.leader == Some(3) && row.isr.contains(&3)
    });
    cluster.start(2);
    for topic in ["elr", "asked", "allowed"] {
        all_in_sync(cluster, topic);
    }
}

#[track_caller]
fn all_in_sync(cluster: &mut Cluster, topic: &str) {
    cluster.until_rows("all replicas are in sync", topic, |row| {
        row.is_all_in_sync() && row.elr.is_empty()
    });
}

fn kill_broker(cluster: &mut Cluster) {
    cluster.kill(3);
    let took = cluster.until_rows("3 leads no partition", "moves", |row| {
        row.leader.is_some_and(|leader| leader != 3) && !row.isr.contains(&3)
    });
    println!("killed: leaders moved after {took:?} with a session of {SESSION:?}");
    cluster.start(3);
    all_in_sync(cluster, "moves");
}

/// Moves a partition to a dead broker and cancels it. The tool rejects such a move, so it is
/// requested directly.
fn cancel_move_to_dead_broker(cluster: &mut Cluster) {
    cluster.job("reassign", &["half", "0", "3,2"]);
    let listed = cluster.tool(REASSIGN, &["--list"]);
    let expected = "half-0: replicas: 3,2,4. adding: 2. removing: 4.";
    assert!(listed.contains(expected), "{listed}");
    let plan = plan(cluster, "3,2");
    let cancelled = cluster.tool(
        REASSIGN,
        &[
            "--cancel",
            "--reassignment-json-file",
            &plan,
            "--preserve-throttles",
        ],
    );
    assert!(
        cancelled.contains("Successfully cancelled partition reassignment for: half-0"),
        "{cancelled}"
    );
    let listed = cluster.tool(REASSIGN, &["--list"]);
    assert!(
        listed.contains("No partition reassignments found."),
        "{listed}"
    );
    cluster.until_rows("half has its old replicas", "half", |row| {
        row.replicas == [3, 4]
    });
}

fn plan(cluster: &Cluster, replicas: &str) -> String {
    let text = format!(
        r#"{{"version":1,"partitions":[{{"topic":"half","partition":0,"replicas":[{replicas}]}}]}}"#
    );
    cluster.write("plan.json", &text)
}

fn move_partition(cluster: &mut Cluster) {
    let plan = plan(cluster, "2,3");
    let file = ["--reassignment-json-file", &plan];
    cluster.tool(REASSIGN, &[&["--execute"], &file[..]].concat());
    cluster.until_rows("half has moved", "half", |row| {
        row.replicas == [2, 3] && row.isr == [2, 3]
    });
    cluster.until_current(&[2, 3, 4]);
    let verified = cluster.tool(REASSIGN, &[&["--verify"], &file[..]].concat());
    assert!(
        verified.contains("Reassignment of partition half-0 is completed."),
        "{verified}"
    );
}

fn elect_preferred_leaders(cluster: &mut Cluster) {
    let rows = cluster.rows("moves").expect("all brokers run");
    let away = rows.iter().filter(|row| !row.is_led_by_preferred()).count();
    assert_eq!(away, 2, "the partitions that prefer 2: {rows:?}");
    let args = ["--election-type", "preferred", "--all-topic-partitions"];
    let output = cluster.tool(ELECT, &args);
    assert!(
        output.contains("Successfully completed leader election (PREFERRED) for partitions"),
        "{output}"
    );
    cluster.until_rows("the first replicas lead", "moves", |row| {
        row.is_led_by_preferred() && row.is_all_in_sync()
    });
}

fn shut_down_broker(cluster: &mut Cluster) {
    let output = cluster[2].output.clone();
    let took = cluster.stop(2);
    output.await_line(SHUTDOWN_GRANTED);
    println!("stopped: a controlled shutdown of {took:?}");
    let moved = cluster.until_rows("2 leads no partition", "moves", |row| {
        row.leader.is_some_and(|leader| leader != 2) && !row.isr.contains(&2)
    });
    println!("stopped: leaders moved {moved:?} after the end");
}

/// Replaces a log directory by a file, as Kafka's own tests do. The broker's first directory
/// contains its metadata log, which it needs.
fn lose_log_directory(cluster: &mut Cluster) {
    let lost = cluster.second_log_dir(4);
    let entries = fs::read_dir(&lost).expect("a directory");
    let names = entries.map(|entry| entry.expect("readable").file_name());
    let names: Vec<String> = names
        .map(|name| name.to_string_lossy().into_owned())
        .collect();
    let there: BTreeSet<i32> = names
        .iter()
        .filter_map(|name| name.strip_prefix("moves-")?.parse().ok())
        .collect();
    assert!(
        (1..6).contains(&there.len()),
        "both directories have partitions: {names:?}"
    );
    // Repeats if the broker writes a file in between.
    until("the directory is deleted", Duration::from_secs(10), || {
        fs::remove_dir_all(&lost).is_ok() && fs::write(&lost, "").is_ok()
    });
    let took = cluster.until_rows("4 lost the partitions in it", "moves", |row| {
        let is_there = there.contains(&row.index);
        row.leader.is_some()
            && row.isr.contains(&4) != is_there
            && !(is_there && row.leader == Some(4))
    });
    println!("directory lost: leaders moved after {took:?}");
    cluster.kill(4);
    fs::remove_file(&lost).expect("a file");
    cluster.format(4, &["--ignore-formatted"]);
    cluster.start(4);
    all_in_sync(cluster, "moves");
}

fn rebalance_leaders(cluster: &mut Cluster) {
    let rows = cluster.rows("moves").expect("all brokers run");
    assert!(
        rows.iter().any(|row| !row.is_led_by_preferred()),
        "{rows:?}"
    );
    cluster.add_to_controllers(
        "auto.leader.rebalance.enable=true\nleader.imbalance.check.interval.seconds=1",
    );
    cluster.restart(CONTROLLER);
    cluster.until_rows("the first replicas lead again", "moves", |row| {
        row.is_led_by_preferred() && row.is_all_in_sync()
    });
}
