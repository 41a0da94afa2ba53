//! Outages that kraftd only reports, under each kind of controller. The disks are small file
//! systems in memory, so these tests need a mount namespace of their own.

mod calm;
mod causes;
mod disks;
mod outages;
mod watcher;

use self::watcher::{Controllers, Watched};
use crate::harness::{Scenarios, release};

/// A scenario returns its figures, and leaves a healthy cluster.
type Scenario = (&'static str, fn(&mut Watched) -> String);

const OUTAGES: [Scenario; 4] = [
    ("outage/slow-broker", outages::slow_broker),
    ("outage/full-disk", disks::full_disk),
    ("outage/move", disks::full_disk_and_plan),
    ("outage/flood", outages::flood),
];
const CALM: [Scenario; 6] = [
    ("calm/rolling-restart", calm::rolling_restart),
    ("calm/throttle", calm::throttle),
    ("calm/slow-disks", calm::slow_disks),
    ("calm/many-producers", calm::many_producers),
    ("calm/retention", calm::retention),
    ("calm/starved", calm::starved),
];
const CAUSES: [Scenario; 7] = [
    ("cause/stuck-follower", causes::stuck_follower),
    ("cause/cut-off", causes::cut_off),
    ("cause/refused-topic", causes::refused_topic),
    ("cause/removed-volume", causes::removed_volume),
    ("cause/authorizer", causes::authorizer),
    ("cause/fast-growth", disks::fast_growth),
    ("cause/pauses", outages::pauses),
];
/// They leave consumer groups and a second disk behind, so they follow the other scenarios.
const CURES: [Scenario; 3] = [
    ("cure/other-files", disks::other_files),
    ("cure/shorter-retention", disks::shorter_retention),
    ("cure/second-disk", disks::second_disk),
];
const MEASURES: [Scenario; 2] = [
    ("measure/least-delay", outages::least_delay),
    ("measure/sizes", outages::cost_of_sizes),
];

/// On combined nodes, where an observer and the commands are all that kraftd has.
#[runs::in_promises]
fn status_names_what_is_wrong_with_a_running_broker() {
    let mut cluster = Watched::launch(Controllers::Combined);
    for scenario in [
        disks::full_disk_and_plan,
        outages::name_slow_broker,
        outages::name_hung_broker,
        causes::name_stuck_follower,
        outages::name_flood,
    ] {
        cluster.until_healthy();
        scenario(&mut cluster);
    }
}

#[runs::with_suite]
fn under_kraftd() {
    play(Controllers::Kraftd);
}

#[runs::with_suite]
fn beside_java() {
    play(Controllers::Java);
}

#[runs::with_suite]
fn on_combined_nodes() {
    play(Controllers::Combined);
}

/// The scenarios share a cluster, because the start of a broker costs most. After a failure, the
/// next scenario gets a new one. Only `T` selects the measures.
fn play(own: Controllers) {
    let all = [&OUTAGES[..], &CALM, &CAUSES, &CURES, &MEASURES].concat();
    let groups = [
        ("kraftd", Controllers::Kraftd, &all[..]),
        ("java", Controllers::Java, &OUTAGES),
        ("combined", Controllers::Combined, &OUTAGES),
    ];
    let suite = groups
        .into_iter()
        .flat_map(|(group, controllers, scenarios)| {
            let scenarios = scenarios.iter();
            scenarios
                .map(move |(name, scenario)| (format!("{group}/{name}"), (controllers, scenario)))
        });
    let scenarios = Scenarios::select(suite, |name| !name.contains("measure/"))
        .share(|(controllers, _)| *controllers == own);
    let mut kept = None;
    let report = scenarios.play_in_turn(move |(_, scenario)| {
        let mut cluster = kept.take().unwrap_or_else(|| Watched::launch(own));
        let figures = scenario(&mut cluster);
        cluster.until_healthy();
        kept = Some(cluster);
        format!("Kafka {}, {figures}", release())
    });
    report.expect_passed();
}
