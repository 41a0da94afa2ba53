//! All voters but one are formatted again. That one has the metadata and responds, but does not
//! show its log: it cannot connect to the others, and runs Kafka 3.9 or denies their requests.
//!
//! The invariant: no empty voter begins a second history beside it.

use std::hash::Hasher;

use kraftd_core::raft::Loss;
use kraftd_core::types::Offset;

use super::voters::Voters;
use crate::chance::pick;
use crate::config::Config;
use crate::host::{Host, formatted};

/// The voter that keeps its log.
const SURVIVOR: usize = 0;

/// Plays the story, and adds it to `trace`.
pub(crate) fn run(config: &Config, seed: u64, trace: &mut impl Hasher) {
    let mut config = config.clone();
    config.snapshots.bytes_between_snapshots = u64::MAX;
    config.unknown_name = false;

    let mut voters = Voters::new(config, seed);
    play(&mut voters);
    trace.write_u64(voters.trace.hash());
}

fn play(voters: &mut Voters) {
    let count = voters.hosts.len();
    voters.make_history(&Vec::from_iter(0..count));
    (0..count).for_each(|at| voters.kill(at));
    for host in &mut voters.hosts[1..] {
        host.disk.memory = formatted(host.key, &voters.config);
    }

    if voters.rng.below(2) == 0 {
        let setup = &mut voters.hosts[SURVIVOR].setup;
        setup.is_java = true;
        setup.pre_vote = false;
        voters.forget_leader_of_survivor();
    } else {
        voters.denies_all = Some(SURVIVOR);
        voters.restart(SURVIVOR);
    }
    voters.cannot_connect = Some(SURVIVOR);

    for at in 1..count {
        voters.restart(at);
        let ms = pick(&mut voters.rng, &[0, 50, 3_000]);
        voters.wait(ms);
    }
    voters.wait(20_000);
    for raft in voters.hosts[1..].iter().filter_map(Host::raft) {
        invariant!(
            raft.log_end() == Offset::ZERO,
            "a new cluster has started beside a running voter with records"
        );
    }

    voters.cannot_connect = None;
    voters.denies_all = None;
    voters.until("the empty voters learn of their loss", |voters| {
        let mut rafts = voters.hosts[1..].iter().filter_map(Host::raft);
        rafts.all(|raft| raft.loss() == Some(Loss::VoteAndRecords))
    });
}

impl Voters {
    /// Starts the survivor, and lets it become a candidate: a leader in its responses would reveal
    /// the cluster.
    fn forget_leader_of_survivor(&mut self) {
        self.restart(SURVIVOR);
        self.until("the survivor has no leader", |voters| {
            let raft = voters.hosts[SURVIVOR].raft().expect("a process");
            raft.leader().is_none()
        });
    }
}
