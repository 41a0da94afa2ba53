//! Outages that kraftd only reports, under each kind of controller: `make watched`. The disks are
//! small file systems in memory, so these tests need a mount namespace of their own.

mod calm;
mod causes;
mod disks;
mod outages;
mod watcher;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::watcher::{Controllers, Watched};
use super::outages::{is_selected, load_average};
use crate::harness::{now, release};

/// A scene returns its figures, and leaves a healthy cluster.
type Scene = (&'static str, fn(&mut Watched) -> String);

const OUTAGES: [Scene; 4] = [
    ("outage/slow-broker", outages::slow_broker),
    ("outage/full-disk", disks::full_disk),
    ("outage/move", disks::full_disk_and_plan),
    ("outage/flood", outages::flood),
];
const CALM: [Scene; 6] = [
    ("calm/rolling-restart", calm::rolling_restart),
    ("calm/throttle", calm::throttle),
    ("calm/slow-disks", calm::slow_disks),
    ("calm/many-producers", calm::many_producers),
    ("calm/retention", calm::retention),
    ("calm/starved", calm::starved),
];
const CAUSES: [Scene; 5] = [
    ("cause/stuck-follower", causes::stuck_follower),
    ("cause/cut-off", causes::cut_off),
    ("cause/refused-topic", causes::refused_topic),
    ("cause/removed-volume", causes::removed_volume),
    ("cause/authorizer", causes::authorizer),
];
/// They leave consumer groups and a second disk behind, so they follow the other scenes.
const CURES: [Scene; 3] = [
    ("cure/other-files", disks::other_files),
    ("cure/shorter-retention", disks::shorter_retention),
    ("cure/second-disk", disks::second_disk),
];
const MEASURES: [Scene; 2] = [
    ("measure/least-delay", outages::least_delay),
    ("measure/sizes", outages::cost_of_sizes),
];

#[test]
fn under_kraftd() {
    let scenes = [&OUTAGES[..], &CALM, &CAUSES, &CURES, &MEASURES].concat();
    play("kraftd", Controllers::Kraftd, &scenes);
}

#[test]
fn beside_java() {
    play("java", Controllers::Java, &OUTAGES);
}

#[test]
fn on_combined_nodes() {
    play("combined", Controllers::Combined, &OUTAGES);
}

/// The scenes share a cluster, because the start of a broker costs most. After a failure, the next
/// scene gets a new one. Only `SCENES` selects the measures.
fn play(group: &str, controllers: Controllers, scenes: &[Scene]) {
    let (mut kept, mut failed) = (None, Vec::new());
    for (name, scene) in scenes {
        let name = format!("{group}/{name}");
        if !is_selected(&name).unwrap_or_else(|| !name.contains("measure/")) {
            continue;
        }
        let (start, old) = (now(), kept.take());
        let result = catch_unwind(AssertUnwindSafe(|| {
            let mut cluster = old.unwrap_or_else(|| Watched::launch(controllers));
            let figures = scene(&mut cluster);
            cluster.until_healthy();
            (cluster, figures)
        }));
        let outcome = result.as_ref().map_or("FAILED", |(_, figures)| figures);
        let (took, load) = (start.elapsed(), load_average());
        println!("{name} {}: {outcome} ({took:.0?}, load {load})", release());
        failed.extend(result.is_err().then_some(name));
        kept = result.ok().map(|(cluster, _)| cluster);
    }
    drop(kept);
    assert!(failed.is_empty(), "{failed:?}");
}
