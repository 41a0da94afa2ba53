//! The topics are rescued, but their transaction coordinator is not. An operator follows the
//! guide, with slips. Each producer has the name of its topic.

use super::powered::{ABORT, ADMIN, KEEP_HANGING, LIST, OFFSETS, Powered, STATE, TIMEOUT};
use super::waiting::end_the_wait;
use crate::harness::security::GUEST;
use crate::harness::{
    Block, Kind, OLDEST, finding, findings, items, release, until_ok, until_status,
};

/// The coordinator loses the start of its open transaction.
const FORGOTTEN: &str = "forgotten";
/// The same, and the producer returns before the procedure.
const EARLY: &str = "early";
/// The coordinator goes back into an earlier transaction.
const STUCK: &str = "stuck";
/// The coordinator loses only whole transactions.
const BEHIND: &str = "behind";
/// It works during the procedure.
const LIVE: &str = "live";
const TOPICS: [&str; 5] = [FORGOTTEN, EARLY, STUCK, BEHIND, LIVE];

fn commit(cluster: &mut Powered, id: &str, value: &str) -> Result<(), String> {
    cluster.try_client(&["send", id, value])?;
    cluster.try_client(&["commit", id]).map(drop)
}

/// A new process of a producer commits the value `new`.
fn restart(cluster: &mut Powered, id: &str, topic: &str) -> Result<(), String> {
    cluster.try_client(&["start", id, topic])?;
    commit(cluster, id, "new")
}

/// Waits for the values of transactions that a consumer with `read_committed` gets.
#[track_caller]
fn until_visible(cluster: &mut Powered, topic: &str, is_wanted: impl Fn(&str) -> bool) {
    until_ok(TIMEOUT, || {
        let lines = cluster.client(&["read", topic, "read_committed"]);
        let values = lines.iter().filter_map(|line| line.split(' ').nth(1));
        let values = Vec::from_iter(values.filter(|value| *value != "first")).join(" ");
        is_wanted(&values).then_some(()).ok_or(values)
    });
}

fn lose_the_coordinator() -> Powered {
    let lines = [
        "transaction.state.log.num.partitions=1",
        "offsets.topic.num.partitions=1",
    ];
    let (mut cluster, coordinator) = (Powered::launch(Kind::Kraftd, &lines), format!("{STATE}-0"));
    for topic in TOPICS {
        cluster.create(topic, "100,101,102", &["min.insync.replicas=2"]);
    }
    for id in [FORGOTTEN, EARLY, BEHIND, STUCK] {
        cluster.client(&["start", id, id]);
        commit(&mut cluster, id, "old").expect("a commit");
    }
    cluster.client(&["send", STUCK, "a"]);
    let flushed = cluster.logs();
    cluster.move_coordinator(&coordinator);
    cluster.client(&["commit", STUCK]);
    for value in ["b", "c", "d"] {
        for id in [STUCK, BEHIND] {
            commit(&mut cluster, id, value).expect("a commit");
        }
    }
    for id in [FORGOTTEN, EARLY, STUCK] {
        cluster.client(&["send", id, "open"]);
    }
    let written = cluster.cut_power(&flushed);
    cluster.cold_start(&TOPICS.join(","));
    assert_eq!(cluster.shortened(&written), [coordinator]);
    cluster
}

/// The topics in the lines of a step.
fn listed(cluster: &mut Powered, step: Block, user: &str) -> Vec<String> {
    let lines = cluster.step(step, user).expect("a list");
    let topics = lines.iter().filter_map(|line| line.split(' ').next());
    let mut topics = Vec::from_iter(topics.map(str::to_owned));
    topics.dedup();
    topics.sort_unstable();
    topics
}

/// From Kafka 4 on, each transaction raises the epoch of its producer. So the topics reject a
/// coordinator that has lost a commit.
fn has_epoch_per_transaction() -> bool {
    release() != OLDEST
}

fn abort_beside_a_live_producer(cluster: &mut Powered) {
    cluster.client(&["start", LIVE, LIVE]);
    cluster.client(&["send", LIVE, "a"]);
    // This user sees no transactional id, so Kafka's tool calls every open transaction hanging.
    assert!(listed(cluster, LIST, GUEST).contains(&LIVE.to_owned()));
    cluster.client(&["commit", LIVE]);
    cluster.client(&["repeat", LIVE, ""]);
    let mut hanging = vec![OFFSETS, FORGOTTEN];
    hanging.extend(has_epoch_per_transaction().then_some(STUCK));
    assert_eq!(listed(cluster, KEEP_HANGING, ADMIN), hanging);
    assert!(
        cluster
            .blocked(FORGOTTEN)
            .contains(&format!("{FORGOTTEN}-0"))
    );
    cluster.step(ABORT, ADMIN).expect("aborts");
    let again = cluster.step(ABORT, ADMIN).expect_err("nothing to abort");
    assert!(
        again.contains("Could not find any open transactions"),
        "{again}"
    );
    let outcomes = cluster.client(&["report"]);
    assert_eq!(
        outcomes.iter().find(|line| line.starts_with("failed")),
        None
    );
    cluster.client(&["kill"]);
    restart(cluster, LIVE, LIVE).expect("a commit");
    until_visible(cluster, LIVE, |values| {
        values.starts_with("a 0 1 ") && values.ends_with(" new")
    });
    assert_eq!(listed(cluster, LIST, ADMIN), [""; 0]);
    assert_eq!(cluster.blocked(&TOPICS.join(",")), [""; 0]);
}

fn restart_the_producers(cluster: &mut Powered) {
    for (id, error, wanted) in [
        (FORGOTTEN, None, "old new"),
        (STUCK, Some("InitProducerId"), "old a b c d new"),
        (
            BEHIND,
            Some("InvalidProducerEpochException"),
            "old b c d new",
        ),
    ] {
        let mut result = restart(cluster, id, id);
        if let Some(error) = error.filter(|_| has_epoch_per_transaction()) {
            assert!(
                result.as_ref().is_err_and(|text| text.contains(error)),
                "{result:?}"
            );
            result = restart(cluster, &format!("{id}-2"), id);
        }
        result.expect("a commit");
        until_visible(cluster, id, |values| values == wanted);
    }
}

#[runs::in_promises]
fn status_names_the_loss_and_the_guide_frees_the_transactions() {
    let cluster = &mut lose_the_coordinator();
    let read = || cluster.document(&["status", "--all"]);
    let status = until_status(TIMEOUT, read, |it| finding(it, "possible-loss").is_some());
    let mut named =
        findings(&status, "possible-loss").flat_map(|found| items(&found["partitions"]));
    assert!(named.any(|name| *name == format!("{STATE}-0")), "{status}");
    assert!(
        finding(&status, "transactions-at-risk").is_some(),
        "{status}"
    );

    restart(cluster, EARLY, EARLY).expect("a commit");
    abort_beside_a_live_producer(cluster);
}

#[runs::with_suite]
fn guide_frees_hanging_transactions_and_ends_the_wait() {
    let cluster = &mut lose_the_coordinator();
    // The page warns of this harm.
    restart(cluster, EARLY, EARLY).expect("a commit");
    until_visible(cluster, EARLY, |values| values == "old open new");
    abort_beside_a_live_producer(cluster);
    restart_the_producers(cluster);
    println!("the guide has freed the transactions");
    end_the_wait(cluster);
}
