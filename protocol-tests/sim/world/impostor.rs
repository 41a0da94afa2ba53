//! A second process with the id of a static voter, such as the broker of a former combined node.
//! It has every record at once, and no candidate can reach it. A leader that cannot reach the real
//! voter, and has never seen both, has no evidence: the impostor stays away from it.

use std::collections::BTreeSet;

use kraftd_core::raft::{FetchRequest, Request};
use kraftd_core::types::{Offset, ReplicaKey, Uuid};

use super::{Event, World};

/// The number of faults while the impostor runs.
const ROUNDS: usize = 12;

/// Enough for a request to the real voter.
const EVIDENCE_MS: u64 = 50;

impl World {
    /// Voters stop, start and change their directory ids while the impostor fetches. Afterwards the
    /// quorum needs the real voter for its majority.
    pub(super) fn run_with_impostor(&mut self) {
        let voters = self.config.voters;
        let real = (self.leader_now() + 1) % voters;
        let impostor = ReplicaKey {
            id: self.hosts[real].key.id,
            directory: Uuid::from_u128(7),
        };
        self.impostor_alone_in_a_later_epoch(impostor, real);
        let mut has_evidence = BTreeSet::new();
        for _ in 0..ROUNDS {
            let other = self.rng.faults.below(voters as u64) as usize;
            match self.rng.faults.below(8) {
                0 | 1 => self.keep_down(real),
                2 | 3 => self.keep_down(other),
                4 => self.resign(self.leader_now()),
                5 => self.restart_with_new_directory_id(real),
                _ => (0..voters).for_each(|at| self.start_again(at)),
            }
            let until = self.now + self.rng.faults.below(4_000);
            let pause_ms_max = [20, 500, 2_000][self.rng.faults.below(3) as usize];
            while self.now < until {
                for at in 0..voters {
                    let process = (at, self.hosts[at].lives);
                    let links = self.open_links(|from, to| (from, to) == (at, real));
                    let reaches_real = self.hosts[real].is_up() && !links.is_empty();
                    if has_evidence.contains(&process) {
                        self.fetch_as(impostor, at);
                    } else if reaches_real && self.fetch_as(impostor, at) {
                        self.wait(EVIDENCE_MS);
                        has_evidence.extend(self.hosts[at].is_active().then_some(process));
                    }
                }
                let next = self.now + 1 + self.rng.faults.below(pause_ms_max);
                self.run_until(next, |_| false);
            }
        }
        (0..voters).for_each(|at| self.start_again(at));
        self.until_progress("after the impostor stopped", 10);
        self.until_recovered();
        for step in 1..=(voters - 1) / 2 {
            self.keep_down((real + step) % voters);
        }
        self.restart_with_new_directory_id(real);
        self.until_progress("with a new directory id", 10);
    }

    /// The leader has seen both processes, and leads again. In the new epoch the impostor is the
    /// only one that fetches, and looks like a voter behind a firewall.
    fn impostor_alone_in_a_later_epoch(&mut self, impostor: ReplicaKey, real: usize) {
        let (leader, voters) = (self.leader_now(), self.config.voters);
        let others = Vec::from_iter((0..voters).filter(|at| ![leader, real].contains(at)));
        self.fetch_as(impostor, leader);
        self.wait(EVIDENCE_MS);
        self.keep_down(real);
        others.iter().for_each(|at| self.keep_down(*at));
        // The leader resigns with the longest log, so a bare majority must elect it again.
        self.wait(5_000);
        let needed = &others[..voters / 2];
        needed.iter().for_each(|at| self.start_again(*at));
        self.until_leader("a leader without the real voter", None);
        if self.leader_now() == leader {
            self.count("impostor alone in a later epoch");
            self.keep_down(needed[0]);
            for _ in 0..50 {
                self.fetch_as(impostor, leader);
                self.wait(100);
            }
        }
        (0..voters).for_each(|at| self.start_again(at));
        self.until_progress("with the real voter", 10);
    }

    pub(super) fn keep_down(&mut self, at: usize) {
        self.hosts[at].stays_down = true;
        self.kill(at);
    }

    fn restart_with_new_directory_id(&mut self, at: usize) {
        self.kill(at);
        self.hosts[at].set_directory_id(self.rng.faults.uuid());
        self.start_again(at);
    }

    /// Acknowledges the whole log of a node. Returns whether it leads.
    fn fetch_as(&mut self, replica: ReplicaKey, at: usize) -> bool {
        let Some(raft) = self.hosts[at].raft().filter(|raft| raft.is_leader()) else {
            return false;
        };
        let (epoch, Offset(end)) = (raft.epoch().0, raft.log_end());
        let fetch = Request::Fetch(FetchRequest {
            cluster_id: None,
            replica,
            current_leader_epoch: epoch,
            fetch_offset: end,
            last_fetched_epoch: epoch,
            high_watermark: i64::MAX,
            max_wait_ms: 500,
            max_bytes: 1,
            declines_leadership: false,
        });
        self.count("fetch of an impostor");
        self.at(0, Event::Unsolicited(at, Box::new(fetch)));
        true
    }
}
