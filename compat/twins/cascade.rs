//! The cost of the early fencing: all replicas crash within one session, and the first of them wins
//! an unclean election. So the default spares such brokers. docs/performance.md has the figures.

use std::collections::BTreeSet;

use super::site::Site;
use super::steps::Step::{self, *};
use super::terms::{A, ALL, B, C, TIMEOUT};
use crate::harness::{Driver, Ended, Kind, kraftd, now, release, run, until};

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

#[runs::in_own_target]
fn unclean_election_loses_the_writes_after_an_early_fencing() {
    let site = start(Kind::Kraftd, &[EARLY_FENCING]);
    assert!(lost_messages(site, Fencing::Early, EARLY_FENCING) > 0);
}

#[runs::in_own_target]
fn advised_default_prevents_the_loss() {
    let mut site = start(Kind::Kraftd, &[]);
    let is_advised = |site: &Site| command(site, &["status", "--json"]).out.contains(KEY);
    site.run("alter", &["BROKER", "", EARLY_FENCING]);
    assert!(is_advised(&site));
    site.run("alter", &["BROKER", "", KEY]);
    assert!(!is_advised(&site));
    until("`protections` names the topic", TIMEOUT, || {
        let table = command(&site, &["protections"]);
        table.code == Some(0) && table.out.contains(TOPIC)
    });
    assert_eq!(lost_messages(site, Fencing::Late, "defaults"), 0);
}

#[runs::in_own_target]
fn java_loses_them_only_with_a_short_session() {
    let java = Kind::Java(release());
    assert_eq!(
        lost_messages(start(java, &[]), Fencing::Late, "defaults"),
        0
    );
    assert!(lost_messages(start(java, SHORT_SESSION), Fencing::Early, SHORT_SESSION[0]) > 0);
}

fn play(site: &mut Site, steps: &[Step]) {
    steps.iter().for_each(|step| step.play(site));
}

fn start(kind: Kind, lines: &[&'static str]) -> Site {
    println!();
    let mut site = Site::start(kind, 1, release(), lines);
    play(&mut site, &[Start(ALL), Create(TOPIC, ALL, SETTINGS)]);
    site
}

fn command(site: &Site, words: &[&str]) -> Ended {
    let address = site.quorum.controller_addresses();
    run(kraftd()
        .args(words)
        .args(["--bootstrap-controller", &address]))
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
fn lost_messages(mut site: Site, fencing: Fencing, label: &str) -> usize {
    let (mut producer, mut acknowledged) = (Driver::start(), BTreeSet::new());
    producer.job(&["numbered", &site.addresses(), TOPIC, "1", PAUSE_MS]);
    until("the producer writes", TIMEOUT, || {
        acknowledged.extend(newly_acknowledged(&mut producer));
        acknowledged.len() >= 100
    });
    play(&mut site, &[InSync, Crash(A)]);
    let crashed = now();
    acknowledged.extend(newly_acknowledged(&mut producer));
    let before = acknowledged.len();
    Seconds(3).play(&mut site);
    // A busy machine needs longer, so the result names the real gap.
    until("the next leader takes writes", TIMEOUT, || {
        acknowledged.extend(newly_acknowledged(&mut producer));
        fencing == Fencing::Late || acknowledged.len() > before + 20
    });
    let gap = crashed.elapsed();
    play(&mut site, &[Crash(B), Seconds(3), Crash(C)]);
    until("the partition is offline", TIMEOUT, || {
        command(&site, &["elect"]).code == Some(2)
    });
    acknowledged.extend(newly_acknowledged(&mut producer));
    drop(producer);
    play(&mut site, &[Start(&[A]), InSync, Start(&[B, C]), InSync]);
    // Once this write is committed, the high watermark covers all older messages.
    // Its four bytes read as a number.
    site.run("send", &[TOPIC, "last"]);
    let read = site.run("numbered-read", &[TOPIC, "1"]);
    let read = BTreeSet::from_iter(read.iter().map(|line| number(line)));
    let (lost, all) = (acknowledged.difference(&read).count(), acknowledged.len());
    site.print(&format!(
        "{label}, second crash after {gap:.1?}: {lost} of {all} acknowledged messages are lost"
    ));
    lost
}
