//! Situations in which a weaker rule of recovery gives an epoch two leaders or loses committed
//! records; see `src/core/raft/extensions/recovery/`. Each must break an invariant if the nodes
//! ignore their losses.

use kraftd_core::raft::RoleName;

use super::World;
use super::damage::Damage;
use crate::invariants::liveness;
use crate::scenarios::Counterexample;

/// Enough for several elections.
pub(super) const WAIT_MS: u64 = 10_000;

impl World {
    pub(crate) fn counterexample(&mut self, example: Counterexample) {
        let leader = self.leader_now();
        let [second, third] = [1, 2].map(|step| (leader + step) % self.config.voters);
        match example {
            Counterexample::SecondVote | Counterexample::SecondVoteOfFive => {
                let majority = self.config.voters / 2 + 1;
                self.resign(leader);
                for step in majority..self.config.voters {
                    self.isolate((leader + step) % self.config.voters);
                }
                self.lose_vote_for_paused_winner();
            }
            Counterexample::AcknowledgesOldLeader => {
                self.isolate(leader);
                self.lose_vote_for_paused_winner();
            }
            Counterexample::OldLeaderCommitsLate => {
                self.pause_before_commit(leader, second);
                self.isolate(leader);
                self.lose_vote_for_paused_winner();
                self.resume(leader);
            }
            Counterexample::LostAcknowledgement | Counterexample::WipedAcknowledgement => {
                self.isolate(third);
                self.pause_before_commit(leader, second);
                match example {
                    Counterexample::LostAcknowledgement => self.restart(second, Damage::Rot),
                    _ => self.restart(second, Damage::Deleted),
                }
            }
            Counterexample::EpochOfWipedVoter => {
                self.isolate(third);
                self.resign(leader);
                let (winner, voter) = self.pause_winner();
                self.hosts[voter].stays_down = true;
                self.kill(voter);
                self.resume(winner);
                self.wait(100);
                self.restart(voter, Damage::LostVote);
                self.restart(winner, Damage::Deleted);
            }
            Counterexample::EmptyMajority => {
                for at in [second, third] {
                    self.hosts[at].stays_down = true;
                    self.kill(at);
                }
                self.wait(WAIT_MS);
                self.restart(second, Damage::Formatted);
                self.restart(third, Damage::Formatted);
            }
        }
        self.clear_cuts();
        self.wait(WAIT_MS);
    }

    pub(super) fn wait(&mut self, ms: u64) {
        self.run_until(self.now + ms, |_| false);
    }

    pub(super) fn restart(&mut self, at: usize, damage: Damage) {
        self.damage(at, damage);
        self.start_again(at);
    }

    /// Pauses the leader while the follower's acknowledgement of a new record is on its way.
    fn pause_before_commit(&mut self, leader: usize, follower: usize) {
        self.write_to(leader);
        let end = self.hosts[leader].disk.view.end();
        let has_all = |world: &Self| world.hosts[follower].disk.durable.end() >= end;
        let is_fetched = self.run_until(self.now + WAIT_MS, has_all);
        liveness::in_time("the follower fetches", is_fetched, String::new);
        self.hosts[leader].paused = Some(Vec::new());
        self.wait(10);
    }

    fn lose_vote_for_paused_winner(&mut self) {
        let (_, voter) = self.pause_winner();
        self.restart(voter, Damage::LostVote);
    }

    /// Pauses the next candidate while votes for it are on their way. Returns it and a voter.
    fn pause_winner(&mut self) -> (usize, usize) {
        let pair = |world: &Self| {
            world.hosts.iter().enumerate().find_map(|(voter, host)| {
                let state = host.disk.state.as_ref()?;
                let winner = state.voted?.id.0 as usize - 1;
                let raft = world.hosts[winner].raft()?;
                let is_open =
                    raft.epoch() == state.epoch && raft.role_name() == RoleName::Candidate;
                (is_open && winner != voter).then_some((winner, voter))
            })
        };
        self.run_until(self.now + 3 * WAIT_MS, |world| pair(world).is_some());
        let (winner, voter) = pair(self).expect("a candidate gets a vote");
        self.hosts[winner].paused = Some(Vec::new());
        self.wait(10);
        (winner, voter)
    }
}
