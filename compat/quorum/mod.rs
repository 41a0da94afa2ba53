//! Quorums of several controllers, kraftd's and Java's in all mixtures, each with a Java broker and
//! clients that create topics and set configs all the time, while leaders are killed, stopped,
//! paused and cut off.
//!
//! By default a selection runs; `COMPAT=full` runs every fault with each kind of
//! node leading in every mixture.

mod adoption;
pub(crate) mod audit;
pub(crate) mod faults;
mod held;
pub(crate) mod messages;
mod power_cut;
mod recovery;
mod restore;
mod rolling;
mod snapshots;
mod takeover;
mod verify;
mod ways_back;

use crate::harness::{BROKER, Builder, Cluster, Kind, Release, extends_cluster, is_full};

/// The reference release.
pub(crate) const JAVA: Kind = Kind::Java("4.4.0");
/// A broker must not be fenced by a leader's absence alone: that is another scenario.
const LINES: &str = "broker.session.timeout.ms=30000";
/// Between two requests of a client.
const PAUSE_MS: u32 = 100;
const FULL_PAUSE_MS: u32 = 40;

/// A quorum with one broker, and with clients that work all the time: one creates topics and sets
/// configs through the broker, another sets configs at the controllers.
pub(crate) struct Loaded {
    cluster: Cluster,
}

extends_cluster!(Loaded);

impl Loaded {
    #[track_caller]
    pub(crate) fn launch(builder: Builder, broker: Release) -> Self {
        Self::tolerating("", builder, broker)
    }

    /// The clients retry after an exception of the class `error`, although it is not retriable.
    #[track_caller]
    fn tolerating(error: &str, builder: Builder, broker: Release) -> Self {
        let format: &[&str] = match broker {
            "3.9.2" => &["-r", "3.9-IV0"],
            _ => &[],
        };
        let builder = builder.controller_lines(&[LINES]);
        let cluster = builder.brokers(broker, &[BROKER]).launch(format);
        let pause_ms = if is_full() { FULL_PAUSE_MS } else { PAUSE_MS };
        let mut cluster = Self::start_clients(cluster, pause_ms, error);
        cluster.until_more_work(2);
        cluster
    }

    fn start_clients(mut cluster: Cluster, pause_ms: u32, tolerated: &str) -> Self {
        let (ids, controllers) = (cluster.controllers(), cluster.controller_addresses());
        let has_java = ids.iter().any(|id| cluster.kind(*id) != Kind::Kraftd);
        let tolerated = match &cluster.security {
            // A Java controller that starts refuses SCRAM logins until it follows a leader, and the
            // broker reports that to its clients as an unknown error.
            Some(security) if has_java && security.protocol.has_scram() => "UnknownServerException",
            _ => tolerated,
        };
        cluster.job("load", &[&controllers, &pause_ms.to_string(), tolerated]);
        Self { cluster }
    }
}
