//! Loss of durable data at any time; see `disk/damage.rs`.
//!
//! In some runs the sound voters stay a majority. In the others any number of voters loses data,
//! and the operator sets the options on any of them; `losses.rs` says what must hold then.

use kraftd::raft::{Loss, RecoveryOptions};
use kraftd::types::Offset;

use super::{Event, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    Rot,
    LostVote,
    /// The node knows that it had metadata.
    Deleted,
    /// The node looks like one of a new cluster.
    Formatted,
    /// From any of its backups.
    Restored,
    /// To another volume.
    Moved,
}

impl World {
    pub(super) fn random_damage(&mut self) {
        use Damage::{Deleted, Formatted, LostVote, Moved, Restored, Rot};
        let at = self.any_host();
        let all = [Rot, LostVote, Deleted, Formatted, Moved, Restored, Restored];
        let choice = self.rng.faults.below(12) as usize;
        if self.hosts[at].setup.is_java {
            return;
        }
        match all.get(choice) {
            Some(damage) => {
                self.kill(at);
                if self.is_tolerated(at, *damage) {
                    self.damage(at, *damage);
                }
            }
            None if choice == all.len() && self.config.damages_majority => self.set_options(at),
            None if choice == all.len() + 1 && self.config.damages_majority => {
                self.count("voter down for long");
                let is_down = self.hosts[at].stays_down;
                (0..self.hosts.len()).for_each(|other| self.start_again(other));
                if !is_down {
                    self.keep_down(at);
                }
            }
            None => self.back_up(at),
        }
    }

    /// On this node, or on all: pods share one command line.
    fn set_options(&mut self, at: usize) {
        let choice = self.rng.faults.below(8);
        let options = RecoveryOptions {
            accept_lost_vote: choice & 1 > 0,
            accept_lost_log: choice & 2 > 0,
            is_restored: choice == 4,
        };
        let is_for_all = self.rng.faults.below(2) == 0;
        for (other, host) in self.hosts.iter_mut().enumerate() {
            if !host.setup.is_java && (is_for_all || other == at) {
                host.options = options;
            }
        }
    }

    /// A copy of an empty directory is a formatted one.
    pub(super) fn back_up(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if host.disk.durable().end() > Offset::ZERO && host.disk.loss() != Some(Loss::Empty) {
            host.backups.push(host.disk.copy());
            self.count("backup of a directory");
        }
    }

    fn is_tolerated(&self, at: usize, damage: Damage) -> bool {
        let voters = self.config.voters;
        let others = (0..voters).filter(|other| *other != at);
        let mut others = others.map(|other| &self.hosts[other]);
        let has_new_voter = others.any(|host| match host.loss() {
            None => host.disk.durable().end() == Offset::ZERO,
            Some(loss) => loss == Loss::Empty,
        });
        match damage {
            // A majority of empty voters starts a new cluster.
            _ if has_new_voter || self.hosts[at].loss() == Some(Loss::Empty) => false,
            // A node that joined later would get a new directory id.
            Damage::Formatted if voters == 1 || (voters..self.config.listed).contains(&at) => false,
            _ => self.config.damages_majority || self.has_sound_majority(Some(at)),
        }
    }

    /// Kills the process and damages its disk.
    pub(super) fn damage(&mut self, at: usize, damage: Damage) {
        self.kill(at);
        let host = &mut self.hosts[at];
        // Java would not recover, so the operator replaces it.
        (host.setup.is_java, host.setup.pre_vote) = (false, true);
        let backup = self.rng.faults.below(host.backups.len() as u64) as usize;
        let what = match (damage, host.backups.get(backup)) {
            (Damage::Rot, _) => {
                host.disk.rot(&mut self.rng.faults);
                "bit rot"
            }
            (Damage::LostVote, _) => {
                host.disk.lose_vote();
                "quorum-state lost"
            }
            (Damage::Deleted, _) => {
                host.disk.wipe(Loss::VoteAndRecords);
                "directory deleted"
            }
            (Damage::Formatted, _) => {
                host.disk.wipe(Loss::Empty);
                "directory formatted again"
            }
            (Damage::Restored, Some(old)) => {
                host.disk = old.clone();
                "old directory restored"
            }
            (Damage::Restored, None) => return,
            (Damage::Moved, _) => {
                host.disk = host.disk.copy();
                "directory moved"
            }
        };
        if damage != Damage::Rot {
            self.laws.votes.data_lost(at);
        }
        self.damaged = true;
        self.count(what);
        self.log(at, format_args!("{what}"));
        self.note_voters(at);
        self.at(0, Event::Settle);
    }
}
