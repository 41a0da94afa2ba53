//! The shortest scenario of each rule in which kraftd departs from Java's controller.

use std::time::Duration;

use super::steps::Step::*;
use super::terms::Fate::{Erased, Kept, Offline};
use super::terms::{A, ALL, B, C, NEWEST, SESSION};
use super::twin::Twin;
use super::{play, play_with_delay};
use crate::harness::{Kind, release};

const UNCLEAN: &str = "unclean.leader.election.enable=true";

/// Within its old session, a broker reports its new directory before it can register.
#[runs::with_suite]
#[rustfmt::skip]
fn last_replica_in_sync_returns_on_an_empty_disk() {
    for pause in [0, SESSION.as_secs()] {
        play(1, NEWEST, &[
            Start(&[A, B]), Create("strict", &[A, B], &[]), Write,
            Stop(A), Stop(B), EmptyDisk(B), Seconds(pause), Start(&[B]), Start(&[A]),
            Expect("strict", [Erased, Offline]),
            Stop(B), ElectUnclean,
            Expect("strict", [Erased, Kept]),
        ]);
    }
}

#[runs::with_suite]
#[rustfmt::skip]
fn opt_out_during_a_hold_erases_nothing() {
    play(1, release(), &[
        Start(&[A, B]), Create("strict", &[A, B], &[]), Write,
        Stop(A), Stop(B), EmptyDisk(B), Start(&[B]), Start(&[A]),
        OptOut(Some("strict-0")),
        Expect("strict", [Erased, Offline]),
        Stop(B), ElectUnclean,
        Expect("strict", [Erased, Kept]),
        OptOut(None), Start(&[B]),
        Expect("strict", [Erased, Kept]),
    ]);
}

/// The wait for the other replica is an exception that docs/protection-rules.md lists.
#[runs::with_suite]
#[rustfmt::skip]
fn last_replica_in_sync_returns_on_a_copied_disk() {
    play(1, NEWEST, &[
        Start(ALL), Create("strict", &[A, B], &[]), Create("unclean", &[A, B], &[UNCLEAN]),
        Create("alone", &[C, B], &[]),
        Write, Stop(A), Stop(C), Write, Stop(B), CopyDisk(B), Start(&[B]), Start(&[A]),
        Expect("unclean", [Kept, Kept]),
        Expect("strict", [Kept, Kept]),
        Expect("alone", [Kept, Offline]),
        Trust(B),
        Expect("alone", [Kept, Kept]),
    ]);
}

/// The two brokers have failed together, so kraftd waits a minute for the silent host.
#[runs::with_suite]
#[rustfmt::skip]
fn broker_crashes_just_after_a_host_went_silent() {
    play_with_delay(Duration::from_secs(60), 1, NEWEST, &[
        Start(ALL), Create("a", &[A, B], &[]), Create("b", &[B, A], &[]), Write, Seconds(3),
        Silence(A), Seconds(3), Crash(B), Fenced(A), Start(&[B]),
        Expect("a", [Kept, Kept]),
        Expect("b", [Kept, Kept]),
    ]);
}

/// With only two replicas, kraftd would wait for the session timeout as Java does, because one
/// replica would then acknowledge writes alone.
#[runs::with_suite]
#[rustfmt::skip]
fn plain_crash_ends_sooner() {
    let [java, own] = play(1, NEWEST, &[
        Start(ALL), Create("a", ALL, &[]), Write, Seconds(3),
        Crash(A),
        Expect("a", [Kept, Kept]),
    ]);
    assert!(own.waits[0].map(|it| 2 * it) < java.waits[0]);
}

/// KAFKA-21982. The last leader returns after the upgrade, with a lost tail or on a new disk.
#[runs::with_suite]
#[rustfmt::skip]
fn elr_is_enabled_while_a_partition_is_offline() {
    let outage = [
        SetElr(0), Start(ALL), Create("a", ALL, &[]), Write, Write,
        Stop(C), Stop(B), Crash(A), Start(&[B, C]), Fenced(A), SetElr(1),
    ];
    let lost_tail = [CutTail(A, "a", 50), Start(&[A]), Expect("a", [Offline, Kept])];
    let new_disk = [EmptyDisk(A), Start(&[A]), Expect("a", [Offline, Offline])];
    let repair = [Stop(A), ElectUnclean, Expect("a", [Kept, Kept])];
    for return_of_a in [lost_tail, new_disk] {
        play(1, NEWEST, &[&outage[..], &return_of_a, &repair].concat());
    }
}

/// The Java controller elects the last known leader that kraftd has recorded.
#[runs::with_suite]
#[rustfmt::skip]
fn java_controller_replays_the_last_leader_from_before_elr() {
    let mut twin = Twin::launch(Kind::Kraftd, 1, NEWEST, &[]);
    for step in [
        SetElr(0), Start(&[A, C]), Create("a", &[A], &[]), Write,
        Crash(A), Fenced(A), SetElr(1), StartLoading(&[A]), ReturnToJava, FinishLoading(&[A]),
        Expect("a", [Kept, Kept]),
    ] {
        step.play(&mut twin);
    }
}
