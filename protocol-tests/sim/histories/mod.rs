//! A static quorum grows from one voter, or all voters but one are formatted again. The empty ones
//! start first. The invariants of `world` assume one history, so these stories have their own small
//! network, without messages.

mod forks;
pub(crate) mod held;
pub(crate) mod runs;
pub(crate) mod secretive;
mod stakes;
mod standalone;
mod voters;

use std::hash::Hasher;

use kraftd_core::types::conflict::{Choice, HaltScope, HistoryConflict};
use kraftd_core::types::{Epoch, Offset, majority};

use self::stakes::Stakes;
use self::voters::Voters;
use crate::chance::pick;
use crate::config::Config;
use crate::host::{Host, formatted};
use crate::invariants::histories_apart;

/// Adds the story to `trace`, and returns what it has excused.
pub(crate) fn run(config: &Config, seed: u64, trace: &mut impl Hasher) -> Vec<&'static str> {
    let mut config = config.clone();
    config.snapshots.bytes_between_snapshots = u64::MAX;
    config.unknown_name = false;
    let mut voters = Voters::new(config, seed);
    play(&mut voters);
    trace.write_u64(voters.trace.hash());
    voters.excused
}

fn play(voters: &mut Voters) {
    let count = voters.config.voters;
    if voters.config.kraft_version > 0 && voters.rng.below(3) == 0 {
        return voters.format_one_as_standalone();
    }
    voters.advertises_in_vain = voters.config.kraft_version == 0 && voters.rng.below(3) == 0;
    if voters.rng.below(4) == 0 {
        let old = voters.roll_back_a_majority();
        return voters.meet_and_choose(old);
    }
    let stakes = pick(&mut voters.rng, &Stakes::ALL);
    let grows = voters.config.kraft_version == 0 && voters.rng.below(3) > 0;
    let before = if grows { 1 } else { count };
    (voters.config.voters, voters.config.listed) = (before, before);
    voters.make_history(&Vec::from_iter(0..before));
    voters.fill_old_history(stakes);
    (0..count).for_each(|at| voters.kill(at));
    for host in &mut voters.hosts[1..] {
        host.disk.memory = formatted(host.key, &voters.config);
    }
    (voters.config.voters, voters.config.listed) = (count, count);
    voters.wait(600);
    voters.make_history(&Vec::from_iter(1..count));
    voters.fill_new_history(stakes);
    if !stakes.stop_the_quorum() {
        if !voters.old_voter_wins() {
            return voters.go_on_without_the_old_voter();
        }
        voters.until("the others stop too", |voters| {
            voters.common_mark().is_some()
        });
    }
    voters.meet_and_choose(1);
}

impl Voters {
    /// The first `old` voters have one history, and the others have the other one.
    fn meet_and_choose(&mut self, old: usize) {
        // Of five voters, one may miss the split and the choice.
        let count = self.hosts.len();
        let mut running = count - usize::from(count > 3 && old == 1 && self.rng.below(2) == 0);
        (running..count).for_each(|at| self.kill(at));
        (0..old).for_each(|at| self.restart(at));
        for _ in 0..2 {
            self.restart_some(running);
            self.until("all voters have one mark", |voters| {
                voters.common_mark().is_some() || voters.needs_absent_voter()
            });
            if self.needs_absent_voter() {
                self.wait(10_000);
            }
            if self.needs_absent_voter() {
                self.excused
                    .push("excused a choice that waits for an absent voter");
                self.restart(running);
                running = count;
            }
            self.until("all voters have one mark", |voters| {
                voters.common_mark().is_some()
            });
        }
        // The voters compare their logs.
        self.wait(3_000);
        let mut choices = self
            .common_mark()
            .expect("a mark that stays")
            .choices()
            .to_vec();
        choices.retain(|choice| choice.node.0 as usize <= running);
        let choice = pick(&mut self.rng, &choices);
        self.choose(choice, running, old);
    }

    /// A minority has stopped alone, and the rest is a majority only with a voter that is down.
    /// That voter may be restarting, so its absence must not stop the quorum for good.
    fn needs_absent_voter(&self) -> bool {
        let rafts = || self.hosts.iter().filter_map(Host::raft);
        let marks = Vec::from_iter(rafts().filter_map(|raft| raft.conflict()));
        let needed = majority(self.hosts.len()) + marks.len();
        marks.iter().all(|mark| mark.halt_scope == HaltScope::Voter)
            && (rafts().count() + 1..=self.hosts.len()).contains(&needed)
    }

    fn position(&self, at: usize) -> (Epoch, Offset) {
        let raft = self.hosts[at].raft().expect("a process");
        (raft.epoch_of(raft.log_end().prev()), raft.log_end())
    }

    /// With one to three leaders, so that either history can be the longer or the later one.
    fn make_history(&mut self, nodes: &[usize]) {
        for _ in 0..=self.rng.below(3) {
            nodes.iter().for_each(|at| self.restart(*at));
            self.until_all_commit("a history");
            let ms = 1_200 + self.rng.below(3_000);
            self.wait(ms);
        }
    }

    fn until_all_commit(&mut self, what: &str) {
        let end = self
            .hosts
            .iter()
            .filter_map(Host::raft)
            .map(|it| it.log_end())
            .max();
        self.until(what, |it| {
            let mut rafts = it.hosts.iter().filter_map(Host::raft);
            rafts.all(|it| {
                it.high_watermark() > end && it.loss().is_none() && it.conflict().is_none()
            })
        });
    }

    fn restart_some(&mut self, running: usize) {
        for _ in 0..self.rng.below(5) {
            self.wait_a_little();
            let at = self.rng.below(running as u64) as usize;
            if self.hosts[at].is_up() {
                self.restart(at);
            }
        }
    }

    fn wait_a_little(&mut self) {
        let most_ms = pick(&mut self.rng, &[100, 2_000]);
        let ms = self.rng.below(most_ms);
        self.wait(ms);
    }

    fn common_mark(&self) -> Option<HistoryConflict> {
        let mut marks = self
            .hosts
            .iter()
            .filter_map(Host::raft)
            .map(|it| it.conflict());
        let first = marks.next()?;
        first.filter(|own| own.halt_scope == HaltScope::Quorum && marks.all(|it| it == first))
    }

    fn restart_with(&mut self, at: usize, choice: Choice) {
        self.hosts[at].disk.options.repair.keep_history = Some(choice);
        self.invariant.frozen.retain(|it| *it != at);
        self.restart(at);
    }

    /// The option stays set. One voter may be down meanwhile, and return without the option.
    fn choose(&mut self, choice: Choice, running: usize, old: usize) {
        let kept = choice.node.0 as usize - 1;
        let history = self.invariant.histories[&kept];
        let logs = Vec::from_iter((0..running).map(|at| self.position(at)));
        let is_holder = |at: usize| (at < old) == (kept < old);
        let first = self.rng.below(running as u64) as usize;
        let late = Some(first).filter(|at| *at != kept && self.rng.below(2) == 0);
        late.into_iter().for_each(|at| self.kill(at));
        // The others must wait for the chosen voter, also for longer than a survey does.
        let is_away = self.rng.below(4) == 0;
        let order = (0..running).map(|step| (first + step) % running);
        for at in order.filter(|at| Some(*at) != late) {
            self.restart_with(at, choice);
            histories_apart::choice_applied(
                is_holder(at),
                logs[kept].0,
                logs[at],
                self.position(at),
            );
            if is_away && at == kept {
                self.kill(at);
            }
            self.wait_a_little();
        }
        if is_away {
            self.wait(9_000);
            self.restart(kept);
        }
        for _ in 0..2 {
            self.restart_some(running);
            self.until_all_commit("commits after the choice");
        }
        for at in late.into_iter().chain(running..self.hosts.len()) {
            self.restart(at);
            self.wait(3_000);
            self.kill(at);
            self.until_all_commit("commits after an old voter has returned");
        }
        if let Some(at) = late {
            self.restart_with(at, choice);
            // The quorum may have gone on without the last commits of this voter, which then keeps
            // them.
            if is_holder(at) && logs[at] > logs[kept] {
                self.excused
                    .push("excused a late voter with more of the chosen history");
                self.wait(3_000);
                self.kill(at);
                self.hosts[at].disk.memory = formatted(self.hosts[at].key, &self.config);
                self.restart(at);
            }
        }
        self.until_all_commit("commits on the late voter");
        let has_it = (0..running).all(|at| self.invariant.histories[&at] == history);
        invariant!(
            has_it,
            "{choice} was chosen, but the logs are {:?}",
            self.invariant.histories
        );
    }
}
