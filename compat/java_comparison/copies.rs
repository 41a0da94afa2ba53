//! The table of surviving messages in docs/performance.md. Each scenario is a topic of one cluster.

use super::play;
use super::steps::Step::{self, *};
use super::terms::Fate::{Erased, Offline};
use super::terms::{A, ALL, B, C, NEWEST, TIMEOUT, TWINS};
use super::twin::Twin;
use crate::harness::{Kind, OLDEST, Release, release, until_finding};

const TWO: &[&str] = &["min.insync.replicas=2"];
/// In the order of the table's rows.
const TOPICS: [&str; 5] = ["cut", "tails", "diverged", "empty", "copied"];

#[rustfmt::skip]
const STEPS: &[Step] = &[
    RequireAcls, Start(ALL), GrantAcls,
    Create("cut", ALL, TWO), Create("tails", ALL, TWO), Write,
    Create("diverged", &[C, A, B], TWO), Write,
    Crash(C), Fenced(C), AddTail(C, "diverged", 200), WriteTo("diverged"),
    // Brokers store their high watermarks every 5 s. Not even those may replace a diverged log.
    Seconds(7),
    // One by one, so that both controllers have the same last leader.
    Crash(B), Fenced(B), Crash(A),
    CutTail(A, "cut", 50),
    CutTail(A, "tails", 40), CutTail(B, "tails", 60), CutTail(C, "tails", 80),
    Start(&[B, C]), Fenced(A), ElectUncleanOf("diverged"), Count("diverged"),
    Start(&[A]), Count("cut"), Count("tails"),

    Create("empty", &[A, B], &[]), WriteTo("empty"), WriteTo("empty"),
    Create("copied", &[A, B], &[]), WriteTo("copied"), Stop(B), WriteTo("copied"),
    Stop(A), CopyDisk(A), Remove(A, "empty"), Start(&[A, B]),
    Count("copied"), Expect("empty", [Erased, Offline]),
    Stop(A), ElectUnclean, Count("empty"),
];

/// `column` is that of Java's controller; kraftd's follows it.
fn check_table(release: Release, column: usize) {
    let outcomes = play(1, release, STEPS);
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/performance.md"));
    let page = page.expect("the page");
    let mut rows = page
        .lines()
        .skip_while(|it| !it.starts_with("| messages left"))
        .skip(2);
    for topic in TOPICS {
        let cells = Vec::from_iter(rows.next().expect("a row").split('|').map(str::trim));
        let kept = outcomes.each_ref().map(|it| it.kept[topic].to_string());
        assert_eq!(cells[column..column + 2], kept, "{topic}");
    }
}

#[runs::with_suite]
fn best_copy_wins_with_elr() {
    check_table(NEWEST, 2);
}

#[runs::with_suite]
fn best_copy_wins_without_elr() {
    check_table(OLDEST, 4);
}

/// The last leader has lost half of its logs, and its host boots first. Kafka would elect it, and
/// so erase the other copies. With `min.insync.replicas=1`, it would not even wait for the ELR.
#[runs::in_promises]
#[rustfmt::skip]
fn replica_with_more_messages_leads_after_a_power_cut() {
    let mut twin = Twin::launch(Kind::Kraftd, 1, release(), &[]);
    for step in [
        Start(ALL), Create("cut", ALL, TWO), Create("single", ALL, &[]), Write, Write,
        Crash(C), Fenced(C), Crash(B), Fenced(B), Crash(A),
        CutTail(A, "cut", 50), CutTail(A, "single", 50),
        Start(&[A]), Start(&[B, C]), Count("cut"), Count("single"),
    ] {
        step.play(&mut twin);
    }
    let read = || twin.document(&["status", "--all"]);
    until_finding(TIMEOUT, read, "recent-rescue", |_| true);
    let kept = twin.finish().kept;
    assert_eq!([kept["cut"], kept["single"]], [100, 100]);
}

/// Retention has run, and the last leader B has lost its tails. In `aged`, A is intact, but
/// smaller: only B's first segment still holds the deleted messages. In `holed`, A has the higher
/// end offset only because of an empty segment. Neither log starts at offset 0.
#[runs::with_suite]
#[rustfmt::skip]
fn retention_neither_prevents_a_rescue_nor_hides_a_hole() {
    let lines = ["log.initial.task.delay.ms=200", "log.retention.check.interval.ms=200"];
    for release in [NEWEST, OLDEST] {
        let kept = TWINS.map(|kind| {
            let mut twin = Twin::launch(kind, 1, release, &lines);
            for step in [
                Start(&[A, B]), Create("aged", &[A, B], &[]), Create("holed", &[A, B], &[]),
                Write, Purge("holed"), Write, Roll("holed"),
                Stop(B), Roll("aged"), Start(&[B]), InSync, WriteTo("aged"),
                DeleteOldSegments(A, "aged"), Stop(A), Stop(B), ForgetStop(A), ForgetStop(B),
                CutTail(B, "aged", 126),
                LoseRoll(B, "holed"), CutTail(B, "holed", 90), Hole(A, "holed", 60),
                Start(&[B]), Start(&[A]), Count("aged"), Count("holed"),
            ] {
                step.play(&mut twin);
            }
            let kept = twin.finish().kept;
            [kept["aged"], kept["holed"]]
        });
        assert_eq!(kept, [[25, 40], [50, 40]], "{release}");
    }
}

/// A loading broker of Kafka 3.9 sends heartbeats. One of 4.4 mostly sends none: its heartbeat
/// fails if it needs the `metadata.version` before the broker has published its first metadata.
#[runs::with_suite]
#[rustfmt::skip]
fn power_cut_waits_for_brokers_that_load_their_logs() {
    for release in [NEWEST, OLDEST] {
        let [java, own] = play(1, release, &[
            Start(ALL), Create("cut", ALL, TWO), Write, Write,
            Crash(C), Fenced(C), Crash(B), Fenced(B), Crash(A), CutTail(A, "cut", 50),
            StartLoading(&[B, C]), Start(&[A]), Seconds(60), FinishLoading(&[B, C]), Count("cut"),
        ]);
        assert_eq!([java.kept["cut"], own.kept["cut"]], [50, 100]);
    }
}

/// The former leader has the longer logs, but one lacks its start and one has missed a purge.
#[runs::with_suite]
#[rustfmt::skip]
fn longer_log_without_a_proof_does_not_lead() {
    for release in [NEWEST, OLDEST] {
        let [java, own] = play(1, release, &[
            Start(&[A, B]), Create("trimmed", &[A, B], &["segment.ms=1000"]),
            Create("purged", &[A, B], &[]), Write, Seconds(2), Write,
            Crash(A), Fenced(A), AddTail(A, "trimmed", 1), AddTail(A, "purged", 1),
            Trim(A, "trimmed"), InSync, Purge("purged"), Stop(B), ForgetStop(B),
            Start(&[A]), Start(&[B]), Count("trimmed"), Count("purged"),
        ]);
        assert_eq!([own.kept["trimmed"], own.kept["purged"]], [100, 0]);
        assert_eq!(java.kept, own.kept);
    }
}
