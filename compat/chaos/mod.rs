//! Real processes on machines that are sick, not dead.

mod bench;
mod clients;
mod fault;
mod judge;
mod plan;
mod rounds;

use crate::harness::Cluster;

/// A number from the environment.
fn number(name: &str, default: u64) -> u64 {
    match std::env::var(name).unwrap_or_default().as_str() {
        "" => default,
        text => (text.parse().ok()).unwrap_or_else(|| panic!("{name}={text} is not a number")),
    }
}

/// The voters, with the leader first.
fn leader_first(cluster: &mut Cluster) -> Vec<i32> {
    let leader = cluster.leader();
    let mut ids = cluster.controllers();
    let at = ids.iter().position(|id| *id == leader);
    ids.rotate_left(at.expect("a voter leads"));
    ids
}
