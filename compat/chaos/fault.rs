//! The faults of a voter, what each means for it, and how it begins and ends.

use std::time::Duration;

use super::clients;
use crate::harness::{Cluster, Kind};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    SlowDisk {
        ms: i64,
    },
    HungDisk,
    /// In each direction.
    Delay {
        ms: u64,
    },
    Rate {
        bytes_per_second: u32,
    },
    /// It lacks 2 MB of the log, and has this rate.
    Behind {
        bytes_per_second: u32,
    },
    /// Nothing that it sends arrives.
    Mute,
    /// Nothing arrives at it.
    Deaf,
    Cut,
    Clock {
        seconds: i64,
    },
    SlowResolver {
        ms: i64,
    },
    Paused,
    Killed,
    Stopped,
    /// Killed, and started again while the other faults last.
    Restarted,
}

/// What the quorum can expect of a voter; the worst of its faults counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Healthy,
    /// It must still do its part.
    Slow,
    /// It may do its part. Kafka does not promise that of a slow Java voter.
    Unsure,
    /// It cannot do its part.
    Out,
}

impl Fault {
    pub(super) fn health(self, kind: Kind) -> Health {
        match self {
            Self::Clock { .. } => Health::Healthy,
            Self::HungDisk | Self::Mute | Self::Deaf | Self::Cut => Health::Out,
            Self::Paused | Self::Killed | Self::Stopped => Health::Out,
            _ if kind == Kind::Kraftd => Health::Slow,
            _ => Health::Unsure,
        }
    }

    /// The part that needs a working quorum, before any fault of the round begins.
    pub(super) fn prepare(self, cluster: &mut Cluster, id: i32) {
        if let Self::Behind { .. } = self {
            cluster.pause(id);
            clients::write_backlog(cluster);
        }
    }

    pub(super) fn begin(self, cluster: &mut Cluster, id: i32) {
        let network = cluster.network.clone();
        match self {
            Self::SlowDisk { ms } => cluster.machine(id).slow_disk(ms),
            Self::HungDisk => cluster.machine(id).hang_disk(),
            Self::Delay { ms } => network.slow_down(id, Duration::from_millis(ms), None),
            Self::Rate { bytes_per_second } => {
                network.slow_down(id, Duration::ZERO, Some(bytes_per_second));
            }
            Self::Behind { bytes_per_second } => {
                Self::Rate { bytes_per_second }.begin(cluster, id);
                cluster.go_on(id);
            }
            Self::Mute => network.mute(id),
            Self::Deaf => network.deafen(id),
            Self::Cut => network.cut(id),
            Self::Clock { seconds } => cluster.machine(id).step_clock(seconds),
            Self::SlowResolver { ms } => cluster.machine(id).slow_resolver(ms),
            Self::Paused => cluster.pause(id),
            Self::Killed => cluster.kill(id),
            Self::Stopped => drop(cluster.stop(id)),
            Self::Restarted => {
                cluster.kill(id);
                cluster.spawn(id);
            }
        }
    }
}

/// Ends all faults of all voters.
pub(super) fn heal(cluster: &mut Cluster) {
    cluster.network.heal();
    for id in cluster.controllers() {
        cluster.machine(id).heal();
        match cluster.is_started(id) {
            true => cluster.go_on(id),
            false => cluster.spawn(id),
        }
    }
}
