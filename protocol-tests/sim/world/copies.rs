//! Copies and options: situations in which a weaker rule of recovery loses committed records,
//! repeats an epoch, hides a loss or waits for ever.

use super::World;
use super::damage::Damage;
use super::recovery::WAIT_MS;
use crate::config::WALL_ERRORS_MS;
use crate::invariants::liveness;
use crate::scenarios::Story;

impl World {
    pub(crate) fn restore(&mut self, story: Story) {
        let (leader, voters) = (self.leader_now(), self.config.voters);
        let followers: Vec<usize> = (1..voters).map(|step| (leader + step) % voters).collect();
        let all = 0..voters;
        all.clone().for_each(|at| self.back_up(at));
        match story {
            Story::OptionOnEmptyVoters => {
                self.kill(leader);
                for at in followers {
                    self.hosts[at].options.accept_lost_log = true;
                    self.restart(at, Damage::Deleted);
                }
            }
            Story::OldVoterSet => self.restore_before_a_voter_joined(leader, followers[0]),
            Story::RestoredOptionOnAll => {
                all.for_each(|at| self.hosts[at].options.is_restored = true);
                self.kill_all();
            }
            Story::SameBackupTwice => {
                for _ in 0..2 {
                    self.until_progress("before a restore", 10);
                    self.until_recovered();
                    all.clone()
                        .for_each(|at| self.restart(at, Damage::Restored));
                }
            }
            Story::BarFalls => self.restore_the_longest_log(leader, &followers),
            Story::DoubtSurvivesLeader => {
                let (stale, fresh) = followers.split_at((voters - 1) / 2);
                stale.iter().for_each(|at| self.keep_down(*at));
                self.until_progress("without the stale voters", 10);
                for at in fresh.iter().chain([&leader]) {
                    self.restart(*at, Damage::Restored);
                }
                stale.iter().for_each(|at| self.start_again(*at));
                self.kill_next_leader();
            }
            Story::RemovedVoter => self.lose_vote_beside_removed_leader(leader, &followers),
            Story::WrongClocks => {
                for host in &mut self.hosts {
                    let choice = self.rng.faults.below(WALL_ERRORS_MS.len() as u64);
                    host.setup.wall_error_ms = WALL_ERRORS_MS[choice as usize];
                }
                self.move_all();
            }
        }
        self.clear_cuts();
        self.until_progress("after the restore", 10);
    }

    /// All directories are replaced by their copies at once.
    pub(crate) fn move_all(&mut self) {
        (0..self.hosts.len()).for_each(|at| self.damage(at, Damage::Moved));
    }

    /// The leader and a new voter commit records; no log of the two others names the new voter.
    fn restore_before_a_voter_joined(&mut self, leader: usize, follower: usize) {
        let joining = self.config.voters;
        self.wait(1_000);
        self.keep_down(follower);
        self.change_voter(leader, joining);
        self.until_progress("with the new voter", 10);
        self.keep_down(joining);
        self.restart(leader, Damage::Restored);
        self.start_again(follower);
        self.wait(WAIT_MS);
        self.start_again(joining);
    }

    /// The moved followers take their bar from records that only the leader has.
    fn restore_the_longest_log(&mut self, leader: usize, followers: &[usize]) {
        self.isolate(leader);
        self.write_to(leader);
        self.wait(10);
        self.kill(leader);
        self.clear_cuts();
        followers
            .iter()
            .for_each(|at| self.restart(*at, Damage::Moved));
        let has_survey = |world: &Self, at: &usize| {
            let raft = world.hosts[*at].raft();
            raft.is_some_and(|raft| raft.recovery_evidence().is_some())
        };
        // A majority may elect the old leader before the last follower has its survey.
        let is_done = |world: &Self| {
            followers.iter().all(|at| has_survey(world, at)) || world.leaders().next().is_some()
        };
        let is_surveyed = self.run_until(self.now + WAIT_MS, is_done);
        liveness::in_time("the followers have a bar", is_surveyed, String::new);
        self.restart(leader, Damage::Restored);
    }

    /// It dies before it can have written a gap.
    fn kill_next_leader(&mut self) {
        self.until_leader("a leader after the restore", None);
        let leader = self.leader_now();
        let is_unproven = self.hosts[leader]
            .raft()
            .is_some_and(|it| it.leads_unproven());
        invariant!(is_unproven, "{leader} has no proof, but does not say so");
        self.kill_all();
    }

    /// Only the leader and one follower have the leader's removal; that follower lacks its vote.
    fn lose_vote_beside_removed_leader(&mut self, leader: usize, followers: &[usize]) {
        followers[1..].iter().for_each(|at| self.isolate(*at));
        self.change_voter(leader, leader);
        self.wait(50);
        self.resign(leader);
        self.restart(followers[0], Damage::LostVote);
    }
}
