//! Actions of the scenarios, and the run with bad connections of a follower.

use kraftd_core::raft::Raft;

use super::{Event, World};
use crate::invariants::liveness;
use crate::scenarios::Scenario;

impl World {
    /// The leader of the newest epoch.
    pub(crate) fn leader_now(&self) -> usize {
        let epoch = |at: &usize| self.hosts[*at].raft().map(Raft::epoch);
        self.leaders().max_by_key(epoch).unwrap_or_default()
    }

    /// Stops a node, which stays down.
    pub(crate) fn stop(&mut self, at: usize) {
        self.hosts[at].stays_down = true;
        self.stop_process(at);
    }

    pub(crate) fn start_again(&mut self, at: usize) {
        self.hosts[at].stays_down = false;
        self.at(0, Event::Start(at));
    }

    pub(crate) fn kill_all(&mut self) {
        (0..self.hosts.len()).for_each(|at| self.kill(at));
    }

    /// Kills as many voters as the quorum tolerates; they stay down.
    pub(crate) fn keep_a_majority(&mut self) {
        let voters = self.config.voters;
        let first = self.any_host();
        for at in (0..(voters - 1) / 2).map(|at| (first + at) % voters) {
            self.hosts[at].stays_down = true;
            self.kill(at);
        }
    }

    /// All messages from and to this node are lost.
    pub(crate) fn isolate(&mut self, at: usize) {
        for other in (0..self.hosts.len()).filter(|other| *other != at) {
            self.cuts[at][other] = true;
            self.cuts[other][at] = true;
        }
    }

    pub(crate) fn keep_observers_down(&mut self) {
        for host in self.hosts.iter_mut().skip(self.config.voters) {
            host.stays_down = true;
        }
    }

    pub(crate) fn start_observers(&mut self) {
        for at in self.config.voters..self.hosts.len() {
            self.start_again(at);
        }
    }

    pub(super) fn until_disks_idle(&mut self) {
        self.reach("idle disks", |world| {
            let mut processes = world.hosts.iter().flat_map(|it| &it.process);
            processes.all(|it| !it.is_writing)
        });
    }

    pub(super) fn until_all_follow(&mut self) {
        let follows = |world: &Self| {
            let leader = world.hosts[world.leader_now()].key.id;
            world.hosts.iter().all(|host| {
                let raft = host.raft();
                raft.is_some_and(|it| it.leader() == Some(leader) && it.high_watermark().is_some())
            })
        };
        let deadline = self.now + 30_000;
        let all = self.run_until(deadline, follows);
        liveness::in_time("all follow the first leader", all, String::new);
    }

    /// A follower has bad connections for a while. The others have their leader, so nothing may
    /// change.
    pub(super) fn bad_connections(&mut self) {
        self.until_leader("an initial leader", None);
        self.until_all_follow();
        self.until_recovered();
        self.until_progress("with all nodes", 10);
        let leader = self.leader_now();
        let epoch = self.hosts[leader].raft().expect("a leader").epoch();
        let others = self.config.voters as u64 - 1;
        let victim = (leader + 1 + self.rng.faults.below(others) as usize) % self.config.voters;
        self.invariants.stable.begin(epoch, leader);
        let until = self.now + 6_000 + self.rng.faults.below(6_000);
        while self.now < until {
            self.disturb(victim);
            let next = self.now + 1 + self.rng.faults.below(600);
            self.run_until(next, |_| false);
        }
        self.clear_cuts();
        let calm = self.now + 3_000;
        self.run_until(calm, |_| false);
        self.invariants.stable.end();
        self.count("epoch stable beside a voter with bad connections");
    }

    fn disturb(&mut self, victim: usize) {
        let nodes = self.hosts.len();
        match self.rng.faults.below(5) {
            0 => (0..nodes).for_each(|other| self.cuts[victim][other] = other != victim),
            1 => (0..nodes).for_each(|other| self.cuts[other][victim] = other != victim),
            2 => self.clear_cuts(),
            _ => {
                let open = self.open_links(|from, to| from == victim || to == victim);
                for (from, name, number) in open {
                    if self.rng.faults.below(2) == 0 {
                        self.count("connection closed");
                        self.at(0, Event::Closed(from, name, number));
                    }
                }
            }
        }
    }
}

impl Scenario {
    /// Runs the scenario. Progress in time is an invariant.
    pub(crate) fn run(self, world: &mut World) {
        if self == Self::LetsObserversJoin {
            world.keep_observers_down();
        }
        world.until_leader("an initial leader", None);
        world.until_recovered();
        world.until_progress("with all nodes", 10);
        match self {
            Self::ElectsAnInitialLeader => {}
            Self::IgnoresAnImpostor => world.run_with_impostor(),
            Self::RecoversAfterAllDirectoriesMoved => world.move_all(),
            Self::Restore(story) => world.restore(story),
            Self::Mishap(mishap) => world.mishap(mishap),
            Self::Failover(failover) => world.failover(failover),
            Self::Sick(episode) => world.episode(episode),
            Self::Takeover(scenario) => world.takeover(scenario),
            Self::TwoHistories => {
                let seed = world.rng.faults.next_u64();
                let excused = crate::histories::run(&world.config, seed, &mut world.trace);
                excused.into_iter().for_each(|event| world.count(event));
            }
            Self::TwoRuns => {
                let seed = world.rng.faults.next_u64();
                crate::histories::runs::run(&world.config, seed, &mut world.trace);
            }
            Self::RestoreBesideJava => {
                let seed = world.rng.faults.next_u64();
                crate::histories::runs::run_beside_java(&world.config, seed, &mut world.trace);
            }
            Self::SecretiveVoter => {
                let seed = world.rng.faults.next_u64();
                crate::histories::secretive::run(&world.config, seed, &mut world.trace);
            }
            Self::HeldReplica => {
                let seed = world.rng.faults.next_u64();
                crate::histories::held::run(&world.config, seed, &mut world.trace);
            }
            Self::Edge(edge) => world.edge(edge),
            Self::Study(study) => world.study(study),
            Self::Recovery(example) => world.counterexample(example),
            Self::ElectsANewLeaderAfterTheLeaderFailed => {
                let leader = world.leader_now();
                world.kill(leader);
                world.until_leader("a leader after the first failed", Some(leader));
                world.until_progress("without the first leader", 10);
            }
            Self::ElectsANewLeaderAfterTheLeaderStopped => {
                let first = world.leader_now();
                world.stop(first);
                world.until_leader("a leader after the first stopped", Some(first));
                world.until_progress("without the first leader", 10);
                world.start_again(first);
                let second = world.leader_now();
                world.stop(second);
                world.until_leader("a leader after its successor stopped", Some(second));
                world.until_progress("without the second leader", 10);
            }
            Self::RecoversAfterAllNodesFailed => {
                world.kill_all();
                world.until_leader("a leader after all came back", None);
                world.until_progress("after all came back", 10);
            }
            Self::MakesProgressWithAMajority => {
                world.keep_a_majority();
                world.until_leader("a leader of the majority", None);
                world.until_progress("with a majority", 50);
            }
            Self::ElectsANewLeaderAfterTheLeaderWasCutOff => {
                let leader = world.leader_now();
                world.isolate(leader);
                world.until_leader("a leader beside the one that is cut off", Some(leader));
                world.until_progress("beside the one that is cut off", 10);
            }
            Self::LetsObserversJoin => {
                world.start_observers();
                world.until_progress("with observers", 10);
            }
        }
    }
}
