//! Voters with `kraftd.leadership=prefer` in their files.

use kraftd_core::types::Epoch;

use super::World;
use super::illness::{HUNG, Illness};
use crate::chance::{Span, pick};
use crate::invariants::leadership_preferred::{self as invariant, LASTING_MS, TAKEOVER_MS};
use crate::invariants::liveness;
use crate::scenarios::Takeover;

impl World {
    pub(super) fn takeover(&mut self, scenario: Takeover) {
        self.until_all_follow();
        let [own, other] = [1, 2].map(|step| (self.leader_now() + step) % self.config.voters);
        self.config.propose_every = Span(400, 800);
        self.restart_preferring(own);
        match scenario {
            Takeover::UnderWrites => {
                // Several records arrive while a candidate stores its vote.
                self.wait(800);
                (self.config.propose_every, self.config.disk) = (Span(4, 10), Span(3, 15));
                self.expect_takeover(own, TAKEOVER_MS - 800);
            }
            Takeover::BacksOff => self.end_leaderships(own),
            Takeover::Sick => {
                let illnesses = [
                    Illness {
                        is_firewalled: true,
                        ..Illness::default()
                    },
                    Illness::of_disk(HUNG),
                    Illness::of_disk(450),
                    Illness {
                        delay_ms: 150,
                        ..Illness::default()
                    },
                ];
                for illness in illnesses {
                    self.set_illness(own, illness);
                    self.restart_preferring(own);
                    self.expect_no_election(7_000);
                }
                self.cure_all();
                self.expect_takeover(own, TAKEOVER_MS);
            }
            Takeover::BareMajority => {
                let voters = self.config.voters;
                let absent = (0..voters / 2).map(|step| (other + step) % voters);
                absent.clone().for_each(|at| self.keep_down(at));
                self.expect_no_election(8_000);
                absent.for_each(|at| self.start_again(at));
                self.expect_takeover(own, 2 * TAKEOVER_MS);
            }
            Takeover::Rivals => {
                let lead_ms = pick(&mut self.rng.faults, &[0, 0, TAKEOVER_MS]);
                self.wait(lead_ms);
                self.restart_preferring(other);
                self.wait(TAKEOVER_MS);
                self.expect_no_election(invariant::pause_ms(2));
            }
        }
        self.config.propose_every = Span(400, 800);
    }

    fn restart_preferring(&mut self, at: usize) {
        self.preferrers.push(at);
        self.kill(at);
        self.start_again(at);
    }

    fn leader_epoch(&self) -> Epoch {
        let raft = self.hosts[self.leader_now()].raft();
        raft.expect("a leader").epoch()
    }

    fn expect_takeover(&mut self, at: usize, ms: u64) {
        let before = self.leader_epoch();
        let leads = self.run_until(self.now + ms, |it| it.hosts[at].is_active());
        liveness::in_time("the preferred voter leads", leads, || self.state());
        invariant::took_over(at, before, self.leader_epoch());
    }

    fn expect_no_election(&mut self, ms: u64) {
        self.invariants
            .stable
            .begin(self.leader_epoch(), self.leader_now());
        self.wait(ms);
        self.invariants.stable.end();
    }

    /// Two short leaderships, a lasting one, and a crash.
    fn end_leaderships(&mut self, own: usize) {
        self.expect_takeover(own, TAKEOVER_MS);
        for tries in [1, 2, 0] {
            self.wait(if tries == 0 { LASTING_MS } else { 500 });
            let end = self.now + invariant::pause_ms(tries);
            self.isolate(own);
            self.resign(own);
            self.until_leader("a successor", Some(own));
            self.clear_cuts();
            self.expect_no_election(end.saturating_sub(self.now + 500));
            self.expect_takeover(own, 2 * TAKEOVER_MS);
        }
        self.keep_down(own);
        self.until_leader("a successor", Some(own));
        self.wait(1_000);
        self.start_again(own);
        self.expect_no_election(LASTING_MS - 500);
        self.expect_takeover(own, TAKEOVER_MS);
    }

    /// After the faults one of these voters leads, and stays.
    pub(super) fn check_preferrers(&mut self) {
        let is_candidate = |it: &Self, at: usize| {
            let host = &it.hosts[at];
            host.is_voter()
                && host.raft().is_some_and(|it| it.prefers_leading())
                && !it.is_ahead(host)
        };
        if !(0..self.hosts.len()).any(|at| is_candidate(self, at)) {
            return;
        }
        let is_done = |it: &Self| {
            let reports_loss = |at: usize| {
                it.hosts[at]
                    .raft()
                    .and_then(|it| it.proven_losses().first())
            };
            it.leaders()
                .any(|at| is_candidate(it, at) || reports_loss(at).is_some())
        };
        // A voter whose fetch the faults have lost may still start an election.
        let longest = self.hosts.iter().map(|it| it.setup.timers.fetch_ms).max();
        self.wait(longest.unwrap_or(0));
        // An attempt of a rival may still be under way.
        for _ in 0..2 {
            let leads = self.run_until(self.now + 5 * LASTING_MS, is_done);
            liveness::in_time("a preferred voter leads", leads, || self.state());
            self.until_progress("after a takeover", 5);
        }
        self.expect_no_election(TAKEOVER_MS);
    }
}
