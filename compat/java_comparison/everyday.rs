//! Everyday operations under a transactional copy job.

use super::play;
use super::steps::Step::*;
use super::terms::Fate::{Erased, Kept};
use super::terms::{A, ALL, B, C, NEWEST};
use crate::harness::OLDEST;

#[runs::with_suite]
#[rustfmt::skip]
fn rolling_upgrade_of_brokers_and_then_of_metadata_version() {
    play(1, "3.9.2", &[
        Start(ALL), CreateJob(ALL), StartJob, InstallNewest,
        Stop(A), Start(&[A]), InSync,
        Stop(B), Start(&[B]), InSync,
        Stop(C), Start(&[C]), InSync, ExactlyOnce,
        UpgradeFeatures, InSync, ExactlyOnce,
    ]);
}

/// The brokers are fenced together, as in a power cut. But no one waits for the hosts A and B.
#[runs::with_suite]
#[rustfmt::skip]
fn last_leader_leads_at_once_after_a_clean_stop_of_all() {
    for release in [NEWEST, OLDEST] {
        play(1, release, &[
            Start(ALL), Create("kept", ALL, &[]), Write,
            Stop(A), Stop(B), Stop(C), Start(&[C]),
            Expect("kept", [Kept, Kept]),
        ]);
    }
}

#[runs::with_suite]
#[rustfmt::skip]
fn reassignments_while_brokers_and_the_leader_are_killed() {
    play(3, NEWEST, &[
        Start(ALL), CreateJob(&[A, B]), StartJob,
        // The move waits for its new replica, so it spans the failover.
        Crash(C), Reassign(&[B, C]), CrashLeader, Start(&[C]), InSync, ExactlyOnce,
        Reassign(&[C, A]), Crash(B), CrashLeader, Start(&[B]), InSync, ExactlyOnce,
    ]);
}

#[runs::with_suite]
#[rustfmt::skip]
fn voter_is_added_and_the_leader_removed() {
    play(2, NEWEST, &[
        Start(ALL), CreateJob(ALL), StartJob,
        AddVoter, RemoveLeader, InSync, ExactlyOnce,
        // Only brokers that have found the new leader get over this.
        Stop(A), InSync, ExactlyOnce,
    ]);
}

#[runs::with_suite]
#[rustfmt::skip]
fn all_brokers_lose_their_disks_one_by_one_and_at_once() {
    play(1, NEWEST, &[
        Start(ALL), Create("old", ALL, &[]), Write, CreateJob(ALL), StartJob,
        Stop(A), EmptyDisk(A), Start(&[A]), InSync,
        Crash(B), EmptyDisk(B), Start(&[B]), InSync,
        Crash(C), EmptyDisk(C), Start(&[C]), InSync, ExactlyOnce,
        Expect("old", [Kept, Kept]),
        Crash(A), Crash(B), Crash(C), EndJob, EmptyDisk(A), EmptyDisk(B), EmptyDisk(C), Start(ALL),
        Expect("old", [Erased, Erased]),
        InSync, StartJob, ExactlyOnce,
    ]);
}
