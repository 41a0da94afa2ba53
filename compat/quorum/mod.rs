//! Quorums of several controllers, kraftd's and Java's in all mixtures, each with a Java broker and
//! clients that create topics and set configs all the time, while leaders are killed, stopped,
//! paused and cut off.
//!
//! By default a selection runs; `COMPAT=full` runs every fault with each kind of
//! node leading in every mixture.

mod adoption;
pub(crate) mod audit;
pub(crate) mod faults;
pub(crate) mod messages;
mod power_cut;
mod recovery;
mod rolling;
mod snapshots;
mod takeover;
mod verify;
mod ways_back;

use crate::harness::{Driver, Kind, Quorum, Voters, is_full};

/// The reference release.
pub(crate) const JAVA: Kind = Kind::Java("4.4.0");
/// A broker must not be fenced by a leader's absence alone: that is another scenario.
const LINES: &str = "broker.session.timeout.ms=30000";
/// Between two requests of a client.
const PAUSE_MS: u32 = 100;
const FULL_PAUSE_MS: u32 = 40;

/// A running quorum with its broker and its clients.
pub(crate) struct Cluster {
    pub(crate) quorum: Quorum,
    pub(crate) driver: Driver,
}

impl Cluster {
    #[track_caller]
    fn start(voters: Voters, kinds: &[Kind], lines: &[&str], broker: &'static str) -> Self {
        Self::start_on(Quorum::new(voters, kinds, lines), broker)
    }

    /// Formats and starts a new quorum, its broker and its clients.
    #[track_caller]
    pub(crate) fn start_on(mut quorum: Quorum, broker: &'static str) -> Self {
        quorum.add_line(LINES);
        let format: &[&str] = match broker {
            "3.9.2" => &["-r", "3.9-IV0"],
            _ => &[],
        };
        quorum.start_all(format);
        quorum.start_broker(broker);
        let mut driver = quorum.start_driver();
        quorum.start_load(
            &mut driver,
            if is_full() { FULL_PAUSE_MS } else { PAUSE_MS },
        );
        let mut cluster = Self { quorum, driver };
        cluster.until_more_work(2);
        cluster
    }
}
