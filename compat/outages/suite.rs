//! Plays scenes in turn on one cluster, because the start of a broker costs most.

use super::faulty::{Access, Fault, Faulty};
use super::load::ONE;
use super::scene::Scene;
use super::{cures, false_alarms};
use crate::harness::{CONTROLLER, Kind, Scenes, is_full};

const SHORT: [&str; 4] = [
    "crowd/hung-disk",
    "report/unreachable",
    "lasting",
    "blind/hung-files",
];

/// The rows of the README's table that need `kraftd.sick.broker.action=failover`.
#[runs::in_promises]
fn writes_resume_beside_a_hung_or_unreachable_broker() {
    let mut cluster = Faulty::launch(&[Kind::Kraftd], Access::Login);
    for fault in Fault::SICK {
        let figures = cures::fail_over(&mut cluster, fault, ONE);
        println!("{}: {figures}", fault.name());
    }
}

#[runs::with_suite]
fn each_outage_ends() {
    play(&cures::scenes(), |name| SHORT.contains(&name));
}

#[runs::with_suite]
fn no_broker_is_removed_wrongly() {
    play(&false_alarms::scenes(), |name| {
        !["followers/disks", "followers/unqueried"].contains(&name)
    });
}

/// Plays the selected ones of a test's scenes. After a failure, the next scene gets a new cluster.
fn play(own: &[Scene], is_short: impl Fn(&str) -> bool) {
    let suite = cures::scenes().into_iter().chain(false_alarms::scenes());
    let suite = suite.map(|scene| (scene.name.clone(), scene));
    let scenes = Scenes::select(suite, |name| is_full() || is_short(name))
        .share(|scene| own.iter().any(|own| own.name == scene.name));
    let mut kept = None::<Faulty>;
    let report = scenes.play_in_turn(move |scene| {
        let kind = scene.controller;
        let voters = vec![kind; if kind == Kind::Kraftd { 3 } else { 1 }];
        let old = kept.take().filter(|old| old.kind(CONTROLLER) == kind);
        let mut cluster = old.unwrap_or_else(|| Faulty::launch(&voters, scene.access));
        cluster.set_access(scene.access);
        let earlier = cluster.warnings();
        let figures = (scene.play)(&mut cluster);
        let warnings = cluster.warnings();
        for line in warnings.iter().filter(|line| !earlier.contains(line)) {
            println!("    {}: {line}", scene.name);
        }
        kept = Some(cluster);
        figures
    });
    report.expect_passed();
}
