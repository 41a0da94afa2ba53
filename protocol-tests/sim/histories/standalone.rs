//! One voter of a dynamic quorum is formatted again with `--standalone`.

use std::path::Path;

use kraftd_core::raft::{ControlRecord, VoterNode};
use kraftd_core::types::Uuid;
use kraftd_harness::memory_fs::{self, Memory};

use super::voters::Voters;
use crate::chance::pick;
use crate::cluster::CLUSTER;
use crate::disk::ROOT;
use crate::host::{Host, endpoints};

impl Voters {
    fn format_as_standalone(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.key.directory = Uuid::from_u128(7_777);
        let voter = VoterNode {
            key: host.key,
            endpoints: endpoints(host.key.id),
            kraft_versions: (0, 1),
        };
        let control = [
            ControlRecord::KraftVersion(1),
            ControlRecord::Voters(vec![voter]),
        ];
        let (disk, records) = (Memory::new(), self.config.cluster.bootstrap());
        memory_fs::format(
            &disk,
            Path::new(ROOT),
            CLUSTER,
            host.key,
            &control,
            &records,
        );
        host.disk.memory = disk;
    }

    /// With a snapshot, the sole voter knows only a later epoch as that of another quorum.
    fn may_have_shrunk(&self) -> bool {
        let [sole, other] = [0, 1].map(|at| self.hosts[at].raft().expect("a process"));
        sole.newest_snapshot().is_some() && other.epoch() <= sole.epoch().next()
    }

    /// The node may first run alone, and so get later epochs than the quorum, a snapshot and a
    /// topic.
    pub(super) fn format_one_as_standalone(&mut self) {
        let count = self.hosts.len();
        self.make_history(&Vec::from_iter(0..count));
        let history = self.invariant.histories[&1];
        (0..count).for_each(|at| self.kill(at));
        self.wait(600);
        self.format_as_standalone(0);
        let (lives, has_topic) = pick(
            &mut self.rng,
            &[(0, false), (1, false), (1, true), (4, false), (4, true)],
        );
        self.config.snapshots.bytes_between_snapshots = pick(&mut self.rng, &[100, u64::MAX]);
        (0..lives).for_each(|_| self.make_history(&[0]));
        if has_topic {
            self.create_topic(1, 1);
            self.brokers.clear();
        }
        self.kill(0);
        self.config.snapshots.bytes_between_snapshots = u64::MAX;
        self.make_history(&Vec::from_iter(1..count));
        let lists_others = self.rng.below(2) == 0;
        self.hosts[0].set_lists_others(lists_others);
        // The answers may come after the node has stopped waiting for them.
        self.lag_ms = pick(&mut self.rng, &[0, 0, 600, 1_400]);
        for _ in 0..2 {
            self.may_halt = (!has_topic).then_some((0, false));
            self.restart(0);
            if has_topic {
                self.wait(5_000);
                invariant!(
                    self.hosts[0].is_active(),
                    "a sole voter with a topic has stopped"
                );
            } else if self.may_have_shrunk() {
                self.excused
                    .push("excused a sole voter whose snapshot hides its origin");
                self.wait(5_000);
            } else {
                self.until("the sole voter yields", |voters| {
                    voters.may_halt == Some((0, true))
                });
            }
            let rafts = self.hosts[1..].iter().filter_map(Host::raft);
            let end = rafts.map(|raft| raft.log_end()).max();
            self.until("commits beside the sole voter", |voters| {
                let mut rafts = voters.hosts[1..].iter().filter_map(Host::raft);
                rafts.all(|raft| {
                    invariant!(
                        raft.leader() != Some(voters.hosts[0].key.id),
                        "a voter follows it"
                    );
                    raft.high_watermark() > end
                })
            });
        }
        invariant!(
            (1..count).all(|at| self.invariant.histories[&at] == history),
            "the history is lost"
        );
    }
}
