//! Two Java brokers under kraftd.

use crate::harness::{Builder, Cluster, Kind, Release, Voters};

pub(super) const A: i32 = 100;
pub(super) const B: i32 = 101;

/// With further lines for the files of the controller and of the brokers.
pub(super) fn start(release: Release, controller: &[&str], brokers: &[&str]) -> Cluster {
    Builder::quorum(Voters::Dynamic, &[Kind::Kraftd])
        .controller_lines(controller)
        .brokers(release, &[A, B])
        .broker_lines(brokers)
        .one_bootstrap_server()
        .launch(&["-r", &release[..3]])
}
