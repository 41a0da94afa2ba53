//! Machines stay sick for a long time, and the quorum must work meanwhile. All timeouts have their
//! defaults.

use kraftd_core::node::{Reachability, Status};
use kraftd_core::types::majority;
use kraftd_diagnosis::health::{LastApplied, why_not_ready};

use super::World;
use super::illness::{HUNG, Illness, ResponseFault};
use crate::chance::{Span, pick};
use crate::invariants::works_while_sick as invariant;
use crate::scenarios::Episode;

/// The time between two checks of the nodes, as between two statuses of a process.
const CHECK_MS: u64 = 250;

impl World {
    pub(super) fn episode(&mut self, episode: Episode) {
        self.until_all_follow();
        match episode {
            Episode::SickMinority => self.sicken_a_minority(),
            Episode::HungLeader => self.hang_the_leaders_disk(),
            Episode::SlowDisks => self.slow_all_disks(),
            Episode::SlowVoter => self.need_a_slow_disk(),
            Episode::SlowLink => self.need_a_slow_link(),
            Episode::FarVoters => self.delay_all_links(),
            Episode::Firewall => self.need_a_firewalled_voter(),
        }
    }

    /// The leader, then the other voters.
    fn voters_from_leader(&self) -> Vec<usize> {
        let (leader, voters) = (self.leader_now(), self.config.voters);
        Vec::from_iter((0..voters).map(|step| (leader + step) % voters))
    }

    /// The number of voters that the quorum can do without.
    fn spare(&self) -> usize {
        (self.config.voters - 1) / 2
    }

    /// Runs for `ms`, and then until the next acknowledgement. No pause may exceed `pause_ms_max`.
    fn expect_commits(&mut self, what: &str, ms: u64, pause_ms_max: u64) {
        let (end, mut last) = (self.now + ms, self.now);
        let mut count = self.acknowledged;
        while last <= end {
            self.wait(CHECK_MS);
            if std::mem::replace(&mut count, self.acknowledged) < self.acknowledged {
                last = self.now;
            }
            invariant::commits(what, self.now - last, pause_ms_max, || self.state());
            self.check_readiness();
        }
    }

    pub(super) fn watch_readiness(&mut self, ms: u64) {
        for _ in 0..ms / CHECK_MS {
            self.wait(CHECK_MS);
            self.check_readiness();
        }
    }

    /// A sync of the slowest disk in the fastest majority; 0 if no majority can write.
    fn needed_sync_ms(&self) -> u64 {
        let running = (0..self.config.voters).filter(|at| self.hosts[*at].is_up());
        let mut syncs = Vec::from_iter(running.map(|at| self.sickness.of(at).sync_ms));
        syncs.sort_unstable();
        let needed = syncs.get(majority(self.config.voters) - 1);
        needed.copied().filter(|ms| *ms != HUNG).unwrap_or(0)
    }

    /// As `/readyz` does, after another voter has reached the node.
    fn check_readiness(&mut self) {
        let (end, sync_ms) = (self.invariants.committed.end(), self.needed_sync_ms());
        if self.invariants.sick.committed(end, sync_ms, self.now) {
            self.count("excused readiness while the majority needs a slow disk");
        }
        for at in 0..self.hosts.len() {
            let Some(process) = &self.hosts[at].process else {
                continue;
            };
            let published = process.node.published();
            let applied = LastApplied {
                offset: published.end.prev(),
                time: published.last_timestamp,
            };
            let status = Status {
                reachability: Reachability::Confirmed,
                ..self.status(at)
            };
            if why_not_ready(&status, applied, status.at).is_none() {
                let is_hung = self.sickness.of(at).sync_ms == HUNG;
                let hung_ms = is_hung.then(|| self.now - self.sickness.since(at));
                self.invariants.sick.is_ready(at, hung_ms, self.now);
            } else {
                self.count("a node is not ready while machines are sick");
            }
        }
    }

    fn expect_same_leader(&mut self, what: &str, ms: u64, pause_ms_max: u64) {
        let leader = self.leader_now();
        let epoch = self.hosts[leader].raft().expect("a leader").epoch();
        self.invariants.stable.begin(epoch, leader);
        self.expect_commits(what, ms, pause_ms_max);
        self.invariants.stable.end();
    }

    /// Its process dies, or its machine.
    fn lose(&mut self, at: usize) {
        self.hosts[at].stays_down = true;
        match self.sickness.rng.below(3) {
            0 => self.power_off(at),
            _ => self.kill(at),
        }
    }

    fn sicken_a_minority(&mut self) {
        let first = self.sickness.rng.below(2) as usize;
        for at in self.voters_from_leader().drain(first..first + self.spare()) {
            let illness = Illness::draw(&mut self.sickness.rng);
            self.set_illness(at, illness);
            let direction = self.sickness.rng.below(8);
            for other in (0..self.hosts.len()).filter(|it| *it != at) {
                self.cuts[at][other] |= direction == 0;
                self.cuts[other][at] |= direction == 1;
            }
        }
        for _ in 0..2 {
            self.expect_commits("beside a sick minority", 8_000, invariant::MINORITY_MS);
            let leader = self.leader_now();
            if self.sickness.of(leader).sync_ms == HUNG {
                self.expect_handover(leader);
            }
            self.resign(self.leader_now());
        }
    }

    /// The disk of this leader hangs.
    pub(super) fn expect_handover(&mut self, leader: usize) {
        let (since, delay_ms) = (
            self.sickness.since(leader),
            self.sickness.of(leader).delay_ms,
        );
        while self.hosts[leader].is_active() {
            let hung_ms = self.now - since;
            invariant::leads(leader, hung_ms > invariant::hung_leader_ms(delay_ms));
            if hung_ms > invariant::hung_leader_ms(0) {
                self.count("excused a hung leader behind a long link");
            }
            self.expect_commits("while the leader's disk hangs", 0, invariant::MINORITY_MS);
        }
    }

    fn hang_the_leaders_disk(&mut self) {
        let leader = self.leader_now();
        let sync_ms = pick(&mut self.sickness.rng, &[HUNG, HUNG, 5_000]);
        self.set_illness(leader, Illness::of_disk(sync_ms));
        self.expect_commits(
            "while the leader's disk hangs",
            4_000,
            invariant::HANDOVER_MS,
        );
        invariant::leads(leader, self.hosts[leader].is_active());
        self.expect_same_leader("after the handover", 5_000, invariant::HANDOVER_MS);
    }

    fn slow_all_disks(&mut self) {
        let sync_ms = pick(&mut self.sickness.rng, &[150, 450, 450, 800, 1_500, 3_000]);
        // If only the leader's write of a record were slow, the leader would rightly hand over.
        self.until_disks_idle();
        for at in 0..self.hosts.len() {
            // No two disks are the same.
            let own_ms = sync_ms - self.sickness.rng.below(sync_ms / 4);
            self.set_illness(at, Illness::of_disk(own_ms));
        }
        self.expect_same_leader("on slow disks", 10 * sync_ms, invariant::commit_ms(sync_ms));
        for at in self.voters_from_leader().drain(..self.spare()) {
            self.lose(at);
        }
        self.expect_successor("on slow disks", sync_ms);
    }

    fn need_a_slow_disk(&mut self) {
        let sync_ms = pick(&mut self.sickness.rng, &[450, 800, 2_000]);
        let voters = self.voters_from_leader();
        self.set_illness(voters[voters.len() - 1], Illness::of_disk(sync_ms));
        self.expect_same_leader("beside a slow disk", 3_000, invariant::HANDOVER_MS);
        voters[..self.spare()].iter().for_each(|at| self.lose(*at));
        self.expect_successor("with a slow disk", sync_ms);
    }

    fn expect_successor(&mut self, what: &str, sync_ms: u64) {
        self.expect_commits(
            &format!("a successor {what}"),
            0,
            invariant::election_ms(sync_ms),
        );
        self.expect_same_leader(what, 5 * sync_ms, invariant::commit_ms(sync_ms));
    }

    /// The voter lacks records that take several fetch timeouts on its link.
    fn need_a_slow_link(&mut self) {
        let voters = self.voters_from_leader();
        let (leader, slow) = (voters[0], voters[voters.len() - 1]);
        self.keep_down(slow);
        let log_bytes = |world: &mut Self| world.status(leader).log_bytes;
        let before = log_bytes(self);
        while log_bytes(self) < before + 40_000 {
            self.write_to(leader);
        }
        self.wait(CHECK_MS);
        let bytes_per_s = 4_000;
        let illness = Illness {
            bytes_per_s,
            ..Illness::default()
        };
        self.set_illness(slow, illness);
        self.config.propose_every = Span(400, 800);
        self.start_again(slow);
        voters[1..=self.spare()]
            .iter()
            .for_each(|at| self.lose(*at));
        let transfer_ms = log_bytes(self) * 1_000 / bytes_per_s;
        self.expect_same_leader("with a slow link", 0, invariant::catch_up_ms(transfer_ms));
    }

    /// A leader's responses are long enough to arrive in parts, and none of them is usable.
    pub(super) fn replace_leaders_with_useless_responses(&mut self) {
        for fault in [ResponseFault::Corrupt, ResponseFault::BrokenOff] {
            let leader = self.leader_now();
            let illness = Illness {
                bytes_per_s: 20_000,
                response_fault: Some(fault),
                ..Illness::default()
            };
            self.set_illness(leader, illness);

            let log_bytes = |world: &mut Self| world.status(leader).log_bytes;
            let before = log_bytes(self);
            while log_bytes(self) < before + 4_000 {
                self.write_to(leader);
            }
            self.until_counted("part of a response received");

            let what = format!("a successor of a leader whose responses are {fault:?}");
            self.until_leader(&what, Some(leader));
            self.cure_all();
            self.until_all_follow();
        }
    }

    fn delay_all_links(&mut self) {
        let illness = Illness {
            delay_ms: pick(&mut self.sickness.rng, &[150, 300]),
            ..Illness::default()
        };
        (0..self.hosts.len()).for_each(|at| self.set_illness(at, illness));
        self.expect_commits("over long links", 5_000, invariant::MINORITY_MS);
        for at in self.voters_from_leader().drain(..self.spare()) {
            self.lose(at);
        }
        self.expect_successor("over long links", illness.delay_ms);
    }

    /// The leader's process has never reached the voter.
    fn need_a_firewalled_voter(&mut self) {
        let hidden = self.voters_from_leader()[1];
        let illness = Illness {
            is_firewalled: true,
            ..Illness::default()
        };
        self.set_illness(hidden, illness);
        self.keep_down(hidden);
        self.kill_all();
        self.until_progress("after a restart", 5);
        self.start_again(hidden);
        self.expect_commits("beside a firewall", 4_000, invariant::MINORITY_MS);
        let others = self.voters_from_leader().into_iter().skip(1);
        for at in others.filter(|at| *at != hidden).take(self.spare()) {
            self.lose(at);
        }
        self.expect_commits(
            "with a voter behind a firewall",
            4_000,
            invariant::MINORITY_MS,
        );
    }
}
