//! Plays scenarios in turn on one cluster, because the start of a broker costs most.

use super::faulty::{Access, Fault, Faulty};
use super::load::ONE;
use super::scenario::Scenario;
use super::{cures, false_alarms};
use crate::harness::{CONTROLLER, Kind, Scenarios, is_full};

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
    play(&cures::scenarios(), |name| SHORT.contains(&name));
}

#[runs::with_suite]
fn no_broker_is_removed_wrongly() {
    play(&false_alarms::scenarios(), |name| {
        !["followers/disks", "followers/unqueried"].contains(&name)
    });
}

/// Plays the selected ones of a test's scenarios. After a failure, the next scenario gets a new
/// cluster.
fn play(own: &[Scenario], is_short: impl Fn(&str) -> bool) {
    let suite = cures::scenarios()
        .into_iter()
        .chain(false_alarms::scenarios());
    let suite = suite.map(|scenario| (scenario.name.clone(), scenario));
    let scenarios = Scenarios::select(suite, |name| is_full() || is_short(name))
        .share(|scenario| own.iter().any(|own| own.name == scenario.name));
    let mut kept = None::<Faulty>;
    let report = scenarios.play_in_turn(move |scenario| {
        let kind = scenario.controller;
        let voters = vec![kind; if kind == Kind::Kraftd { 3 } else { 1 }];
        let old = kept.take().filter(|old| old.kind(CONTROLLER) == kind);
        let mut cluster = old.unwrap_or_else(|| Faulty::launch(&voters, scenario.access));
        cluster.set_access(scenario.access);
        let earlier = cluster.warnings();
        let figures = (scenario.play)(&mut cluster);
        let warnings = cluster.warnings();
        for line in warnings.iter().filter(|line| !earlier.contains(line)) {
            println!("    {}: {line}", scenario.name);
        }
        kept = Some(cluster);
        figures
    });
    report.expect_passed();
}
