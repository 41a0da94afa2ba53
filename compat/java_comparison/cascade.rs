//! The cost of the early fencing: all replicas crash within one session, and the first of them wins
//! an unclean election. So the default spares such brokers. docs/performance.md has the figures.

use std::collections::BTreeSet;

use super::steps::Step::{self, *};
use super::terms::{A, ALL, B, C, TIMEOUT};
use super::twin::Twin;
use crate::harness::{Driver, Kind, now, release, until};

const TOPIC: &str = "orders";
const SETTINGS: &[&str] = &[
    "min.insync.replicas=2",
    "unclean.leader.election.enable=true",
];
const KEY: &str = "kraftd.broker.crash.detection";
const EARLY_FENCING: &str = "kraftd.broker.crash.detection=true";
const SHORT_SESSION: &[&str] = &[
    "broker.session.timeout.ms=2000",
    "broker.heartbeat.interval.ms=500",
];
/// The pause of the producer after each message.
const PAUSE_MS: &str = "50";

/// Whether the first broker is fenced before the second one crashes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fencing {
    Early,
    Late,
}

#[runs::with_suite]
fn unclean_election_loses_the_writes_after_an_early_fencing() {
    let twin = start(Kind::Kraftd, &[EARLY_FENCING]);
    assert!(lost_messages(twin, Fencing::Early, EARLY_FENCING) > 0);
}

#[runs::with_suite]
fn advised_default_prevents_the_loss() {
    let mut twin = start(Kind::Kraftd, &[]);
    let is_advised = |twin: &Twin| twin.kraftd(&["status", "--json"]).out.contains(KEY);
    twin.run("alter", &["BROKER", "", EARLY_FENCING]);
    assert!(is_advised(&twin));
    twin.run("alter", &["BROKER", "", KEY]);
    assert!(!is_advised(&twin));
    until("`protections` names the topic", TIMEOUT, || {
        let table = twin.kraftd(&["protections"]);
        table.code == Some(0) && table.out.contains(TOPIC)
    });
    assert_eq!(lost_messages(twin, Fencing::Late, "defaults"), 0);
}

#[runs::with_suite]
fn java_loses_them_only_with_a_short_session() {
    let java = Kind::Java(release());
    assert_eq!(
        lost_messages(start(java, &[]), Fencing::Late, "defaults"),
        0
    );
    assert!(lost_messages(start(java, SHORT_SESSION), Fencing::Early, SHORT_SESSION[0]) > 0);
}

fn play(twin: &mut Twin, steps: &[Step]) {
    steps.iter().for_each(|step| step.play(twin));
}

fn start(kind: Kind, lines: &[&'static str]) -> Twin {
    println!();
    let mut twin = Twin::launch(kind, 1, release(), lines);
    play(&mut twin, &[Start(ALL), Create(TOPIC, ALL, SETTINGS)]);
    twin
}

/// The number in a line that begins with `PARTITION OFFSET NUMBER`.
fn number(line: &str) -> String {
    line.split(' ').nth(2).expect("a number").to_owned()
}

fn newly_acknowledged(producer: &mut Driver) -> Vec<String> {
    let lines = producer.job(&["numbered-report"]);
    let messages = lines
        .iter()
        .filter_map(|line| line.strip_prefix("acknowledged "));
    messages.map(number).collect()
}

/// No disk loses anything, and all brokers return.
fn lost_messages(mut twin: Twin, fencing: Fencing, label: &str) -> usize {
    let (mut producer, mut acknowledged) = (Driver::start(), BTreeSet::new());
    producer.job(&["numbered", &twin.servers(), TOPIC, "1", PAUSE_MS]);
    until("the producer writes", TIMEOUT, || {
        acknowledged.extend(newly_acknowledged(&mut producer));
        acknowledged.len() >= 100
    });
    play(&mut twin, &[InSync, Crash(A)]);
    let crashed = now();
    acknowledged.extend(newly_acknowledged(&mut producer));
    let before = acknowledged.len();
    Seconds(3).play(&mut twin);
    // A busy machine needs longer, so the result names the real gap.
    until("the next leader takes writes", TIMEOUT, || {
        acknowledged.extend(newly_acknowledged(&mut producer));
        fencing == Fencing::Late || acknowledged.len() > before + 20
    });
    let gap = crashed.elapsed();
    play(&mut twin, &[Crash(B), Seconds(3), Crash(C)]);
    until("the partition is offline", TIMEOUT, || {
        twin.kraftd(&["elect"]).code == Some(2)
    });
    acknowledged.extend(newly_acknowledged(&mut producer));
    drop(producer);
    play(&mut twin, &[Start(&[A]), InSync, Start(&[B, C]), InSync]);
    // Once this write is committed, the high watermark covers all older messages.
    // Its four bytes read as a number.
    twin.run("send", &[TOPIC, "last"]);
    let read = twin.run("numbered-read", &[TOPIC, "1"]);
    let read = BTreeSet::from_iter(read.iter().map(|line| number(line)));
    let (lost, all) = (acknowledged.difference(&read).count(), acknowledged.len());
    twin.print(&format!(
        "{label}, second crash after {gap:.1?}: {lost} of {all} acknowledged messages are lost"
    ));
    lost
}
