//! Plays scenes in turn on one cluster, because the start of a broker costs most.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::time::Duration;

use super::faulty::{Access, Faulty};
use crate::harness::{Kind, Server, hold, is_full, now};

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

/// Whether the name contains a word of `SCENES`; `None` without that variable.
pub(crate) fn is_selected(name: &str) -> Option<bool> {
    let words = std::env::var("SCENES").ok().filter(|it| !it.is_empty())?;
    Some(words.split_whitespace().any(|it| name.contains(it)))
}

/// Lets a fault last for the seconds of the short or of the long form.
pub(crate) fn last(short: u64, long: u64) {
    hold(Duration::from_secs(if is_full() { long } else { short }));
}

pub(crate) fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").expect("Linux");
    Vec::from_iter(text.split(' ').take(3)).join(" ")
}

/// `BURNERS` processes compete for the processors: by default, four for each.
pub(crate) fn burners() -> Vec<Server> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let count = std::env::var("BURNERS").map_or(4 * cores, |text| text.parse().expect("a number"));
    let script = ["-c", "while :; do :; done"];
    Vec::from_iter((0..count).map(|_| Server::start("burner", Command::new("sh").args(script))))
}

/// After a failure, the next scene gets a new cluster.
pub(super) fn play(mut scenes: Vec<Scene>, is_short: impl Fn(&str) -> bool) {
    scenes.retain(|it| is_selected(&it.name).unwrap_or_else(|| is_full() || is_short(&it.name)));
    let (mut kept, mut failed) = (None::<Faulty>, Vec::new());
    for Scene {
        name,
        controller,
        access,
        play,
    } in scenes
    {
        let (start, old) = (now(), kept.take().filter(|it| it.kind(1) == controller));
        let voters = vec![controller; if controller == Kind::Kraftd { 3 } else { 1 }];
        let result = catch_unwind(AssertUnwindSafe(|| {
            let mut cluster = old.unwrap_or_else(|| Faulty::launch(&voters, access));
            cluster.set_access(access);
            let earlier = cluster.warnings();
            let figures = play(&mut cluster);
            println!(
                "{name}: {figures} ({:.0?}, load {})",
                start.elapsed(),
                load_average()
            );
            for line in cluster.warnings().iter().filter(|it| !earlier.contains(it)) {
                println!("    {line}");
            }
            cluster
        }));
        kept = result.ok();
        if kept.is_none() {
            println!("{name}: FAILED (load {})", load_average());
            failed.push(name);
        }
    }
    drop(kept);
    assert!(failed.is_empty(), "{failed:?}");
}
