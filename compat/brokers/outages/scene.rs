//! Plays scenes in turn on one cluster, because the start of a broker costs most.

use std::process::Command;
use std::time::Duration;

use super::faulty::{Access, Faulty};
use super::{cures, false_alarms};
use crate::harness::{CONTROLLER, Kind, Scenes, Server, hold, is_full};

pub(super) struct Scene {
    pub(super) name: String,
    pub(super) controller: Kind,
    pub(super) access: Access,
    /// Returns the figures, and leaves a healthy cluster.
    pub(super) play: Box<dyn Fn(&mut Faulty) -> String>,
}

impl Scene {
    pub(super) fn new(
        name: &str,
        access: Access,
        play: impl Fn(&mut Faulty) -> String + 'static,
    ) -> Self {
        Self {
            name: name.to_owned(),
            controller: Kind::Kraftd,
            access,
            play: Box::new(play),
        }
    }
}

/// Lets a fault last for the seconds of the short or of the long form.
pub(crate) fn last(short: u64, long: u64) {
    hold(Duration::from_secs(if is_full() { long } else { short }));
}

/// `BURNERS` processes compete for the processors: by default, four for each.
pub(crate) fn burners() -> Vec<Server> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let count = std::env::var("BURNERS").map_or(4 * cores, |text| text.parse().expect("a number"));
    let script = ["-c", "while :; do :; done"];
    Vec::from_iter((0..count).map(|_| Server::start("burner", Command::new("sh").args(script))))
}

/// Plays the selected ones of a test's scenes. After a failure, the next scene gets a new cluster.
pub(super) fn play(own: &[Scene], is_short: impl Fn(&str) -> bool) {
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
