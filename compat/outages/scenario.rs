//! One scenario of an outage, and the load on the machine beside it.

use std::hash::{BuildHasher as _, RandomState};
use std::process::Command;
use std::time::Duration;

use super::faulty::{Access, Faulty};
use crate::harness::{Kind, Server, hold, is_full};

pub(super) struct Scenario {
    pub(super) name: String,
    pub(super) controller: Kind,
    pub(super) access: Access,
    /// Returns the figures, and leaves a healthy cluster.
    pub(super) play: Box<dyn Fn(&mut Faulty) -> String>,
}

impl Scenario {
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

/// A pause after which the brokers are anywhere between two heartbeats, and the clients anywhere in
/// their timers.
pub(super) fn random_moment() -> Duration {
    let random = RandomState::new().hash_one(());
    Duration::from_millis(2_000 + random % 2_000)
}

/// `BURNERS` processes compete for the processors: by default, four for each.
pub(crate) fn burners() -> Vec<Server> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let count = std::env::var("BURNERS").map_or(4 * cores, |text| text.parse().expect("a number"));
    let script = ["-c", "while :; do :; done"];
    Vec::from_iter((0..count).map(|_| Server::start("burner", Command::new("sh").args(script))))
}
