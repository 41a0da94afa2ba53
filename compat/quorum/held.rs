//! Two Java brokers are held, because the only controller is restored from an old copy. The
//! operator follows the advice of `metadata-lost` for one after the other.

use std::fs;
use std::time::Duration;

use super::recovery::{Damage, apply, stop_and_back_up};
use crate::harness::{Builder, Cluster, Kind, Voters, finding, phrase, until, until_status};

const CONTROLLER: i32 = 1;
/// The leader of both topics until the end of its hold.
const FIRST: i32 = 100;
const SECOND: i32 = 101;
/// Brokers send their high watermark since Kafka 4.1.
const RELEASE: &str = "4.4.0";
const TIMEOUT: Duration = Duration::from_secs(60);
/// A killed broker can register again when its session has ended.
const LINES: [&str; 2] = [
    "broker.session.timeout.ms=6000",
    "broker.heartbeat.interval.ms=500",
];

#[runs::in_ci]
fn held_broker_is_skipped_only_for_a_complete_replica_and_delays_no_shutdown() {
    let builder = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd]).lines(&LINES);
    let mut cluster = builder.brokers(RELEASE, &[FIRST, SECOND]).launch(&[]);
    cluster.create("equal", "100,101", &[]);
    cluster.create("short", "100,101", &["unclean.leader.election.enable=true"]);
    cluster.until_current(&[FIRST, SECOND]);
    for topic in ["equal", "short"] {
        cluster.job("send", &[topic, "old"]);
    }

    hold_both_brokers(&mut cluster);
    assert_eq!(leader_of(&cluster, "equal"), Some(FIRST));

    // The first broker returns without its replica of one topic.
    cluster.kill(FIRST);
    fs::remove_dir_all(cluster.log_dir(FIRST).join("short-0")).expect("a replica");
    until("the fencing", TIMEOUT, || {
        leader_of(&cluster, "equal").is_none()
    });
    give_up_copy(&mut cluster, FIRST);
    until("a leader with an equal log", TIMEOUT, || {
        leader_of(&cluster, "equal") == Some(FIRST)
    });

    let reason = format!("{} {SECOND}", phrase("The election waits for broker"));
    until_status(
        TIMEOUT,
        || cluster.document(&["status"]),
        |status| {
            finding(status, "no-candidate").is_some_and(|found| found.to_string().contains(&reason))
        },
    );
    assert_eq!(leader_of(&cluster, "short"), None);

    // A broker that leads a partition stops only after the others have applied its handover.
    cluster.stop(FIRST);
    assert!(cluster.log_dir(FIRST).join(".kafka_cleanshutdown").exists());
    cluster.start(FIRST);

    // An unclean election would not wait for a start that outlasts the broker's session.
    cluster.job(
        "alter",
        &["TOPIC", "short", "unclean.leader.election.enable=false"],
    );
    cluster.kill(SECOND);
    give_up_copy(&mut cluster, SECOND);
    for topic in ["equal", "short"] {
        cluster.until_rows("a full ISR", topic, |row| row.isr == [FIRST, SECOND]);
        assert_eq!(cluster.job("read", &[topic]), ["old"], "{topic}");
    }
}

fn hold_both_brokers(cluster: &mut Cluster) {
    stop_and_back_up(cluster, CONTROLLER);
    cluster.start(CONTROLLER);
    cluster.create("lost", "100,101", &[]);
    cluster.until_current(&[FIRST, SECOND]);

    cluster.kill(CONTROLLER);
    apply(cluster, CONTROLLER, Damage::OldCopyRestored);
    cluster.spawn_kraftd(CONTROLLER, "--restored");
    for id in [FIRST, SECOND] {
        let line = format!("{} {id}", phrase("Committed metadata is lost: node"));
        cluster[CONTROLLER].until_says(&line);
    }
    cluster.until_led(&[]);
}

fn give_up_copy(cluster: &mut Cluster, broker: i32) {
    let aside = cluster.path(&format!("given-up-{broker}"));
    fs::rename(cluster.metadata_dir(broker), aside).expect("a directory");
    cluster.start(broker);
}

/// The leader of partition 0 in the controller's metadata, which a held broker does not know.
fn leader_of(cluster: &Cluster, topic: &str) -> Option<i32> {
    let partition = cluster.document(&["state", &format!("topics/byName/{topic}/0")]);
    assert!(partition["replicas"].is_array(), "{partition}");
    let leader = partition["leader"].as_i64().filter(|id| *id >= 0)?;
    Some(i32::try_from(leader).expect("a broker id"))
}
