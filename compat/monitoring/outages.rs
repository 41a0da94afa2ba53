//! A slow broker and a flood of producers: each is named, and its remedy ends it.

use std::sync::mpsc::{TryRecvError, channel};
use std::thread;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kafka_protocol::messages::{DescribeLogDirsRequest, InitProducerIdRequest};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::watcher::{Judge, TIMEOUT, VICTIM, Watched};
use crate::harness::{call, connect, finding, findings, hold, now, until, within};

/// kraftd does not judge a broker for so long after its start.
const WARM_UP: SignedDuration = SignedDuration::from_secs(30);

/// Waits until the victim's last change in the metadata is older than the warm-up.
fn until_warm(cluster: &Watched) {
    let history = cluster.kraftd_says("history --json --type broker").out;
    let path = format!("cluster/brokers/{VICTIM}");
    let mut changes = history.lines().flat_map(str::parse::<Value>);
    let last = changes.rfind(|change| change["path"] == path);
    let started = last.and_then(|change| change["time"].as_str()?.parse().ok());
    let started: Timestamp = started.expect(&history);
    until("a warm broker", TIMEOUT, || {
        Timestamp::now() > started + WARM_UP
    });
}

#[track_caller]
pub(super) fn expect_culprit(cluster: &Watched, check: &str, topic: &str) {
    let series =
        format!("kraftd_culprits{{check=\"{check}\",broker=\"{VICTIM}\",topic=\"{topic}\"");
    until(&series, TIMEOUT, || {
        cluster.get("/metrics").contains(&series)
    });
}

/// Waits until the observer and the command blame the victim. An operator acts on the first
/// finding, so none may blame another broker, neither before nor beside the victim.
fn expect_blame(cluster: &Watched, check: &str) {
    for judge in [Judge::Node, Judge::Command] {
        let status = cluster.until_status(judge, |status| finding(status, check).is_some());
        for found in findings(&status, check) {
            assert_eq!(found["brokers"], json!([VICTIM]), "{judge:?}: {found}");
        }
    }
}

/// Unlike [`slow_broker`], this compares no waits, so it also holds on a busy machine.
pub(super) fn name_slow_broker(cluster: &mut Watched) -> String {
    cluster.start_writes();
    until_warm(cluster);
    cluster.delay_writes(VICTIM, 400);
    expect_blame(cluster, "broker-slow");
    expect_culprit(cluster, "broker-slow", "");
    cluster.delay_writes(VICTIM, 0);
    cluster.stop_writes();
    "named".to_owned()
}

pub(super) fn name_hung_broker(cluster: &mut Watched) -> String {
    cluster.start_writes();
    let disk = cluster.log_dir(VICTIM).canonicalize().expect("a directory");
    cluster.machine(VICTIM).delay_files(&disk, None);
    expect_blame(cluster, "broker-sick");
    cluster.machine(VICTIM).heal();
    cluster.stop_writes();
    "named".to_owned()
}

/// The broker stands still for 6 s of every 8, as a JVM does that is short of heap.
fn pause_repeatedly(cluster: &Watched, meanwhile: impl FnOnce()) {
    let process = &cluster[VICTIM];
    let (alive, gone) = channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            while gone.try_recv() != Err(TryRecvError::Disconnected) {
                process.signal(Signal::STOP);
                hold(Duration::from_secs(6));
                process.signal(Signal::CONT);
                hold(Duration::from_secs(2));
            }
        });
        meanwhile();
        drop(alive);
    });
}

/// The finding ends with the first series of pauses, and outlasts the second one.
pub(super) fn pauses(cluster: &mut Watched) -> String {
    const CHECK: &str = "broker-unresponsive";
    cluster.start_writes();
    until_warm(cluster);

    pause_repeatedly(cluster, || expect_blame(cluster, CHECK));
    let end = now();
    cluster.until_status(Judge::Node, |status| {
        finding(status, CHECK).is_none_or(|found| found["absentSince"].is_string())
    });
    let cleared = end.elapsed();

    pause_repeatedly(cluster, || expect_blame(cluster, CHECK));
    cluster.until_status(Judge::Node, |status| {
        finding(status, CHECK).is_some_and(|found| found["absentSince"].is_string())
    });
    cluster.stop_writes();
    format!("absent {cleared:.0?} after the first pauses, and kept after the second")
}

pub(super) fn slow_broker(cluster: &mut Watched) -> String {
    cluster.start_writes();
    until_warm(cluster);
    let (before, start) = (cluster.median_wait_ms(), now());
    cluster.delay_writes(VICTIM, 200);
    let found = cluster.until_finding(Judge::Node, "broker-slow");
    let named = start.elapsed();
    assert_eq!(found["brokers"], json!([VICTIM]));
    expect_culprit(cluster, "broker-slow", "");
    let start = now();
    let found = cluster.until_finding(Judge::Command, "broker-slow");
    let answered = start.elapsed();
    assert_eq!(found["brokers"], json!([VICTIM]));
    assert_eq!(found["actions"], json!(["stop-broker"]));
    let found = cluster.until_finding(Judge::Client, "broker-slow");
    assert_eq!(found["brokers"], json!([VICTIM]));
    let during = cluster.median_wait_ms();

    let ended = cluster.kraftd_says(&format!("can-stop --node {VICTIM} --wait 2m"));
    assert_eq!(ended.code, Some(0), "{ended:?}");
    cluster.stop(VICTIM);
    cluster.until_finding(Judge::Node, "broker-down");
    let after = cluster.median_wait_ms();
    assert!(after < during, "{during} ms, then {after} ms");
    cluster.delay_writes(VICTIM, 0);
    cluster.restart(VICTIM);
    cluster.stop_writes();
    format!(
        "named by the node after {named:.1?}, by the command in {answered:.1?}; \
         median wait {before} ms before, {during} ms then, {after} ms after the stop"
    )
}

/// A delay counts as found if the node names the broker within a minute.
pub(super) fn least_delay(cluster: &mut Watched) -> String {
    cluster.start_writes();
    until_warm(cluster);
    let results = [10, 20, 30, 50, 100].map(|ms| {
        let is_named = || finding(&cluster.status(Judge::Node), "broker-slow").is_some();
        let start = now();
        cluster.delay_writes(VICTIM, ms);
        let named = within(Duration::from_secs(60), is_named).then(|| start.elapsed());
        cluster.delay_writes(VICTIM, 0);
        // The samples of this delay expire.
        hold(Duration::from_secs(20));
        format!("{ms} ms: {named:.0?}")
    });
    cluster.stop_writes();
    results.join(", ")
}

/// Takes producer ids at a broker, as each new producer does, until `is_over` accepts their count.
pub(super) fn start_producers(port: u16, pause: Duration, is_over: impl Fn(usize) -> bool) {
    let mut stream = connect(port, None).expect("it listens");
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let mut count = 0;
    while !is_over(count) {
        let response = call(&mut stream, 4, &request).expect("a response");
        count += usize::from(response.error_code == 0);
        hold(pause);
    }
}

/// The finding outlasts the flood by some time.
pub(super) fn name_flood(cluster: &mut Watched) -> String {
    let (start, port) = (now(), cluster.port(VICTIM));
    let (alive, gone) = channel::<()>();
    let application = thread::spawn(move || {
        let is_over = |_| gone.try_recv() == Err(TryRecvError::Disconnected);
        start_producers(port, Duration::from_millis(2), is_over);
    });
    cluster.until_finding(Judge::Node, "producer-flood");
    let named = start.elapsed();
    let found = cluster.until_finding(Judge::Command, "producer-flood");
    assert_eq!(found["brokers"][0], VICTIM);
    expect_culprit(cluster, "producer-flood", "");
    drop(alive);
    application.join().expect("no panic");
    format!("named after {named:.0?}")
}

pub(super) fn flood(cluster: &mut Watched) -> String {
    let named = name_flood(cluster);
    let start = now();
    cluster.until_healthy();
    format!("{named}; over {:.0?} after the stop", start.elapsed())
}

/// What a query of the sizes costs a broker with 2,000 replicas.
pub(super) fn cost_of_sizes(cluster: &mut Watched) -> String {
    const ROUNDS: u32 = 200;
    cluster.create("many", &["101"; 2_000].join(";"), &[]);
    let mut stream = connect(cluster.port(VICTIM), None).expect("it listens");
    let mut replicas = |with_sizes: bool| {
        let request = DescribeLogDirsRequest::default().with_topics((!with_sizes).then(Vec::new));
        let response = call(&mut stream, 4, &request).expect("a response");
        let topics = response.results.iter().flat_map(|result| &result.topics);
        topics.map(|topic| topic.partitions.len()).sum::<usize>()
    };
    until("all replicas", TIMEOUT, || {
        hold(Duration::from_secs(1));
        replicas(true) > 2_000
    });
    cluster.until_healthy();
    let stat = format!("/proc/{}/stat", cluster[VICTIM].pid());
    let cpu = || {
        let text = std::fs::read_to_string(&stat).expect("Linux");
        let ticks = text.split(' ').skip(13).take(2).flat_map(str::parse::<u64>);
        Duration::from_millis(10 * ticks.sum::<u64>())
    };
    let costs = [("with sizes", true), ("without", false)].map(|(name, with_sizes)| {
        let (start, before) = (now(), cpu());
        for _ in 0..ROUNDS {
            replicas(with_sizes);
        }
        let (wait, work) = (start.elapsed() / ROUNDS, (cpu() - before) / ROUNDS);
        format!("{name}: answered in {wait:.1?}, with {work:.1?} of CPU time")
    });
    cluster.job("delete", &["many"]);
    costs.join("; ")
}
